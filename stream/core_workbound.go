package stream

// Work bounds the operations of one call of a writing command on the key space. Each command
// states its bound, because nothing else runs in the shard while the call does. An operation is a
// look-up, a step of an iterator or a write, and takes a microsecond or two.
//
// A call with w words on a stream with g groups makes at most Fixed + Word*w + WordGroup*w*g
// operations, however much its keys hold. For example, an XACK of 100 IDs with {Fixed: 100, Word: 10}
// makes 1,130 at most.
type Work struct {
	Fixed     int
	Word      int
	WordGroup int
}

// Bounds that several commands share. Any of them may meet one old value, or one that has expired,
// and removes it: at most pointDeleteMax records are read and deleted one by one.
var (
	// valueWork is the bound of a command on one value that does not depend on its words.
	valueWork = Work{Fixed: 50 + 2*pointDeleteMax}
	// elementsWork is the bound of a command that changes the elements that its words name.
	elementsWork = Work{Fixed: 50 + 2*pointDeleteMax, Word: 5}
	// rangeWork is the bound of a command that removes a range of members.
	rangeWork = Work{Fixed: 50 + 2*pointDeleteMax + 6*maxElements}
	// namesWork is the bound of a command that removes or replaces the values of many names.
	namesWork = Work{Fixed: 50 + 2*(pointDeletesOfCall+pointDeleteMax), Word: 10}
)

// Most returns the greatest number of operations of a call with this many words on a stream with
// this many groups.
func (w Work) Most(words, groups int) int {
	return w.Fixed + w.Word*words + w.WordGroup*words*groups
}
