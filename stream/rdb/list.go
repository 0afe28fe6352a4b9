package rdb

import "iter"

// A list, by its type. A string is as in reader.go.
//
//	1     length, elements × string
//	10    string: a ziplist
//	14    length, nodes × string: a ziplist
//	18    length, nodes × { 1, string: one element | 2, string: a listpack }
const (
	typeList          = 1
	typeListZiplist   = 10
	typeListQuicklist = 14 // 7, Redis 3.2
	typeListNodes     = 18 // 10, Redis 7.0

	nodePlain  = 1
	nodePacked = 2
)

// ListElement counts an element of a list.
func (b *Budget) ListElement(bytes int) error { return b.take(1, entryBytes+bytes) }

func isListType(kind byte) bool { return valueTypes[kind].name == "list" }

// IsList reports whether a payload has a type of lists.
func IsList(payload []byte) bool { return len(payload) > 0 && isListType(payload[0]) }

// eachNode calls read for each string of a list of a type, until it returns false. A packed string has several elements.
func (r *reader) eachNode(kind byte, read func(packed bool) bool) {
	nodes := uint64(1)
	if kind != typeListZiplist {
		nodes = r.length()
	}
	for more := true; more && nodes > 0 && r.err == nil; nodes-- {
		packed := kind != typeList
		if kind == typeListNodes {
			container := r.length()
			if packed = container == nodePacked; !packed && container != nodePlain {
				r.fail("a node of a list has the container %d", container)
			}
		}
		more = read(packed)
	}
}

// elements yields the elements of a list of a type. Like Redis, it passes over empty nodes.
func (r *reader) elements(kind byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		more := true
		r.eachNode(kind, func(packed bool) bool {
			if !packed {
				return yield(r.string())
			}
			r.row(kind != typeListNodes, 1, func(e []element) { more = more && yield(e[0].text()) })
			return more
		})
	}
}

// list reads a list of a type. Of one in a file it keeps only the first element, because a queue may be larger than the memory.
func (r *reader) list(kind byte) (out [][]byte) {
	for e := range r.elements(kind) {
		if r.stop(r.budget.ListElement(len(e))); out == nil || !r.inFile {
			out = append(out, e)
		}
	}
	if out == nil {
		r.fail("an empty list")
	}
	return out
}

// skipList passes over a list of a type without decompressing it, and returns about the size of its largest element.
func (r *reader) skipList(kind byte) (largest uint64) {
	const framing = 17 // at most, of a node with one large element
	r.eachNode(kind, func(bool) bool {
		largest = max(largest, max(r.skipString(), framing)-framing)
		return true
	})
	return largest
}

// EncodeList returns the payload of a list, in the type that every version of Redis reads.
func EncodeList(elements [][]byte) []byte {
	b := appendLength([]byte{typeList}, uint64(len(elements)))
	for _, e := range elements {
		b = appendString(b, e)
	}
	return seal(b, versionStream2)
}

// list writes a list, whose elements it reads twice so that it need not keep them.
func (f *FileWriter) list(k *Key) {
	n := uint64(0)
	for range k.Elements {
		n++
	}
	b := appendLength(appendString([]byte{typeList}, k.Name), n)
	f.put(b)
	for e := range k.Elements {
		b = appendString(b[:0], e)
		f.put(b)
	}
}
