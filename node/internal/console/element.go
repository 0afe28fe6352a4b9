package console

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"millrace/admin"
)

const (
	// maxElements and maxElementBytes bound the elements that one request reads. A page then links to the rest.
	maxElements, maxElementBytes = 5000, 32 << 20
	// A reply should have batchBytes or batchElements, whichever comes first.
	batchBytes, batchElements = 1 << 20, 200
	// scanElements is the COUNT of HSCAN and SSCAN. A page can end only between two of their replies.
	scanElements = 25
)

// element is an element of a list, a member of a set or a sorted set, a field of a hash, or a whole string.
type element struct {
	data   []byte
	field  []byte // in a hash
	score  string // in a sorted set
	place  place  // in a list or a sorted set
	cursor string // in a hash or a set: that of the scan which has returned it
}

// place is a position in a list or a sorted set.
type place struct {
	fromRight bool // the right end of a sorted set has the greatest score
	offset    int64
}

// index returns the place as Redis counts it: 0 is the left end, and -1 the right one.
func (p place) index() int64 {
	if p.fromRight {
		return -1 - p.offset
	}
	return p.offset
}

// placeAt is the inverse of index.
func placeAt(index int64) place {
	if index < 0 {
		return place{true, -1 - index}
	}
	return place{false, index}
}

// digest names e in an address, whatever its size. A field keeps its digest when its value changes.
func (e *element) digest() string {
	name := e.data
	if e.field != nil {
		name = e.field
	}
	sum := sha256.Sum256(name)
	return fmt.Sprintf("%x", sum[:16])
}

// address returns the parameters with which locate finds e again.
func (k *key) address(e *element) args {
	if !k.ordered {
		return k.args("digest", e.digest(), "cursor", e.cursor)
	}
	return k.args("digest", e.digest(), "index", fmt.Sprint(e.place.index()), "length", fmt.Sprint(k.count))
}

// exhausted reports whether the request has read as much as it may, after it has looked at so many elements.
func (k *key) exhausted(seen int) bool {
	return seen >= maxElements || seen > 0 && k.readBytes > maxElementBytes
}

// walk yields the elements of a list or a sorted set from a place to the far end. It ends after an error.
//
// An element may have 16 MiB, so the size of the last ones decides how many the next reply gets. The very first element is read
// only for its size, and then again with its neighbours: a page that comes from one reply is right even while the list moves.
func (k *key) walk(from place, most int64) iter.Seq2[*element, error] {
	return func(yield func(*element, error) bool) {
		for count, probing := int64(1), true; ; probing = false {
			batch, err := k.readRange(from, count)
			if err != nil && count > 1 && k.reconnect(err) == nil {
				count, most = 1, 1 // large elements have followed small ones
				continue
			}
			if err != nil {
				yield(nil, err)
				return
			}
			largest := 1
			for _, e := range batch {
				largest = max(largest, len(e.data))
			}
			asked := count
			if count = min(max(int64(batchBytes/largest), 1), most); probing && count > 1 {
				continue
			}
			for _, e := range batch {
				if k.readBytes += len(e.data); !yield(e, nil) {
					return
				}
			}
			if from.offset += asked; int64(len(batch)) < asked {
				return
			}
		}
	}
}

// reconnect replaces the connection if err has ended it, as a reply above maxReplyBytes does.
func (k *key) reconnect(err error) error {
	if !errors.Is(err, admin.ErrNoReply) {
		return nil
	}
	if err := k.v.connect(k.v.r.Context()); err != nil {
		return err
	}
	return k.v.use(k.db)
}

// readRange reads count elements from a place on.
func (k *key) readRange(from place, count int64) (batch []*element, err error) {
	first, last := from.index(), place{from.fromRight, from.offset + count - 1}.index()
	words, width := []string{"LRANGE", k.name, fmt.Sprint(min(first, last)), fmt.Sprint(max(first, last))}, 1
	if k.kind == admin.SortedQueue {
		words, width = append(words, "WITHSCORES"), 2
		words[0] = "ZRANGE"
	}
	reply, err := k.v.conn.Do(words...)
	for values := range slices.Chunk(reply.Elems, width) {
		e := &element{data: values[0].Str}
		if width == 2 {
			e.score = string(values[1].Str)
		}
		batch = append(batch, e)
	}
	if from.fromRight {
		slices.Reverse(batch)
	}
	for i, e := range batch {
		e.place = place{from.fromRight, from.offset + int64(i)}
	}
	return batch, err
}

// scan yields the elements of a hash or a set from a cursor on. It ends after an error. The node bounds each reply.
func (k *key) scan(cursor string) iter.Seq2[*element, error] {
	command, width := "SSCAN", 1
	if k.kind == "hash" {
		command, width = "HSCAN", 2
	}
	return func(yield func(*element, error) bool) {
		for {
			reply, err := k.v.conn.Do(command, k.name, cursor, "COUNT", strconv.Itoa(scanElements))
			if err != nil {
				yield(nil, err)
				return
			}
			for values := range slices.Chunk(reply.Elems[1].Elems, width) {
				e := &element{data: values[width-1].Str, cursor: cursor}
				if width == 2 {
					e.field = append([]byte{}, values[0].Str...) // not nil, even if it is empty
				}
				if k.readBytes += len(e.field) + len(e.data); !yield(e, nil) {
					return
				}
			}
			if cursor = string(reply.Elems[0].Str); cursor == "0" {
				return
			}
		}
	}
}

var errGone = admin.Refusal("ERR no such element: it was taken or deleted, or it has moved far from where it was shown")

// locate finds the element with an address again. In a queue that has moved since, it looks around the former place.
func (k *key) locate(a args) (*element, error) {
	switch {
	case k.count == 0 || k.kind == "stream":
		return nil, errGone
	case k.kind == "string":
		reply, err := k.v.conn.Do("GET", k.name)
		return &element{data: reply.Str}, err
	case !k.ordered:
		e, err := k.find(a["digest"], k.scan(cmp.Or(a["cursor"], "0")), maxElements)
		return e, cmp.Or(err, gone(e))
	}
	index, _ := strconv.ParseInt(a["index"], 10, 48) // a wrong number only makes the search fail
	length, _ := strconv.ParseInt(a["length"], 10, 48)
	shown := placeAt(index)
	opposite := place{!shown.fromRight, max(length-1-shown.offset, 0)} // this one holds if only the shown end has moved
	for _, reach := range []int64{0, pageRows, maxElements / 2} {
		for _, p := range []place{shown, opposite} {
			from := place{p.fromRight, max(p.offset-reach, 0)}
			count := p.offset + reach + 1 - from.offset
			if e, err := k.find(a["digest"], k.walk(from, min(count, batchElements)), int(count)); e != nil || err != nil {
				return e, err
			}
			if k.readBytes > maxElementBytes {
				return nil, errGone
			}
		}
	}
	return nil, errGone
}

func gone(e *element) error {
	if e == nil {
		return errGone
	}
	return nil
}

// find returns the element with a digest among the first count ones, or nil.
func (k *key) find(digest string, elements iter.Seq2[*element, error], count int) (*element, error) {
	for e, err := range elements {
		if err != nil || e.digest() == digest {
			return e, err
		}
		if count--; count == 0 || k.readBytes > maxElementBytes {
			break
		}
	}
	return nil, nil
}
