package cold

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// AheadBytes bounds the plain bytes of [Miss.Ahead].
const AheadBytes = 8 << 20

// The replies to a command that cannot get its blocks.
const (
	// TextAway is the reply if the bucket does not answer.
	TextAway = "TRYAGAIN The bucket did not give the cold entries in time. The command was not done."
	// WordLost comes before the text of a [Lost].
	WordLost = "TIERLOST "
)

// Source has the blocks that a read may use. The view of a read implements it.
type Source interface {
	// ColdBlock returns a block, or nil if it is not at hand. It never waits for the bucket in a node.
	ColdBlock(Ref) *Block
}

// Miss is the error of a command that needs blocks which are not at hand. It is no failure: the caller gets the
// blocks and runs the command again. That run may miss further blocks.
type Miss struct {
	Need  []Ref // at least one
	Ahead []Ref // the blocks that follow in the direction of a range; empty for look-ups of single entries
	// Behind is the number of blocks that the range has read before. It tells a long range from many short ones.
	Behind int
	// Likely is the number of blocks of Ahead that the range will probably reach; see [Miss.Expect].
	Likely int
	// Passed says that an XREADGROUP has passed over the entries, and found no others. It would answer a local entry that comes later.
	Passed bool
}

func (m *Miss) Error() string {
	return fmt.Sprintf("the cold entries from %v to %v are not at hand", m.Need[0].First, m.Need[0].Last)
}

// Expect sets m.Likely for a range that ends after so many more entries or bytes. A range that begins in the missed block may
// begin with its last entry, so that block counts for one entry, unless the whole range may fit into it.
func (m *Miss) Expect(entries, bytes int64) {
	m.Likely = 0
	first := m.Need[0]
	if entries <= int64(first.Count) || bytes <= int64(first.Plain) {
		return
	}
	if m.Behind == 0 {
		entries--
	} else {
		entries -= int64(first.Count)
		bytes -= int64(first.Plain)
	}
	for ; m.Likely < len(m.Ahead) && entries > 0 && bytes > 0; m.Likely++ {
		entries -= int64(m.Ahead[m.Likely].Count)
		bytes -= int64(m.Ahead[m.Likely].Plain)
	}
}

// LostIn reports whether an error reply says that one of the needed blocks is lost.
func (m *Miss) LostIn(reply string) bool {
	return slices.ContainsFunc(m.Need, func(ref Ref) bool {
		anyCause := Lost{Ref: ref, Cause: errors.New("")}
		return strings.HasPrefix(reply, WordLost+anyCause.Error())
	})
}

// ErrMissing is the cause of a [Lost] whose object is not in the bucket.
var ErrMissing = errors.New("the object is missing")

// LostForGood reports whether an error reply says that a block is missing or damaged. A block that is archived, or that no identity
// decrypts, may be read again after a repair.
func LostForGood(reply string) bool {
	return strings.HasPrefix(reply, WordLost) && (strings.HasSuffix(reply, ErrMissing.Error()) || strings.Contains(reply, ErrDamaged.Error()))
}

// Lost is the error for a block that the bucket cannot give although it answers: the object is missing or damaged,
// or no identity decrypts it.
type Lost struct {
	Ref   Ref
	Cause error
}

// Error returns the text of the reply, without its first word TIERLOST.
func (l *Lost) Error() string {
	return fmt.Sprintf("the entries from %v to %v in object %s cannot be read: %v", l.Ref.First, l.Ref.Last, l.Ref.Object, l.Cause)
}

// Unwrap returns the cause.
func (l *Lost) Unwrap() error { return l.Cause }
