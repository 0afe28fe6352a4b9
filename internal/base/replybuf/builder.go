package replybuf

import (
	"slices"

	"millrace/resp"
)

const (
	// FrameBytes are free before each reply in a Buffer, for the head of the frame that takes it to another node.
	FrameBytes = 64
	// headBytes are free before a list, for that and for the start of its reply, such as the key in that of an XREAD.
	headBytes = 384
	// leastTaken is the size of the smallest reply that is handed on in a Buffer. Smaller ones are cheaper to allocate.
	leastTaken = 4 << 10
)

// A Limit bounds the memory of a Builder.
type Limit interface {
	// Allow reports whether the Builder may take a further Buffer of so many bytes, beside those that it has lent.
	Allow(bytes, lent int) bool
}

// A Builder makes one reply at a time in reused memory. One goroutine owns it, and the zero value is ready.
type Builder struct {
	// Most is the number of bytes that the lists of one reply may have. Whoever fills them ends or refuses the reply there.
	Most int
	// Limit may refuse memory below Most. Nil allows all.
	Limit Limit

	lent  []*Buffer // the newest last; those that a list has outgrown stay until the reply is made
	bytes int       // of the lists' buffers
}

// Grow returns list with room for need more bytes, and for up to likely bytes if the Limit allows them. list is nil, or has
// come from Grow for the same reply. ok is false if the Limit does not allow need. A nil Builder allocates as append does.
func (b *Builder) Grow(list []byte, need, likely int) (_ []byte, ok bool) {
	likely = max(likely, need)
	if b == nil {
		return slices.Grow(list, likely), true
	}
	kept := headBytes + len(list)
	for more := likely; ; more = max(more/2, need) {
		if b.Limit == nil || b.Limit.Allow(kept+more, b.bytes) {
			return append(b.lend(kept + more)[headBytes:headBytes], list...), true
		}
		// Smaller steps would copy the list so often that its time grew with the square of its length.
		if more <= max(need, len(list)/4) {
			return list, false
		}
	}
}

// lend returns the memory of a new Buffer, which b holds.
func (b *Builder) lend(n int) []byte {
	if last := len(b.lent) - 1; last >= 0 && len(b.lent[last].bytes) > MostBytes {
		b.lent = slices.Delete(b.lent, last, last+1) // it is not reused, so the collector may have it once its list has moved
	}
	buf := Get(n)
	b.lent = append(b.lent, buf)
	b.bytes += len(buf.bytes)
	return buf.bytes
}

// Lent returns the bytes that Grow has given out for the present reply.
func (b *Builder) Lent() int { return b.bytes }

// Reset drops the present reply. Nobody may use its lists any more.
func (b *Builder) Reset() {
	for _, buf := range b.lent {
		buf.Release()
	}
	clear(b.lent)
	b.lent, b.bytes = b.lent[:0], 0
}

// Encode is resp.Encode for the call with that tag, and then resets b. If v ends with the list that has grown last, that
// list is not copied. tag may be nil.
func (b *Builder) Encode(tag any, v resp.Value, proto int) []byte {
	defer b.Reset()
	if v.Kind == resp.KindRaw && len(b.lent) == 0 {
		return v.Str
	}
	n := resp.EncodedSize(&v)
	if n < leastTaken {
		return resp.AppendValue(make([]byte, 0, n), v, proto)
	}
	reply, buf := b.inPlace(&v, n, proto)
	taker, wantsBuffer := tag.(Taker)
	switch {
	case buf != nil:
	case wantsBuffer:
		buf = Get(FrameBytes + n)
		reply = resp.AppendValue(buf.bytes[FrameBytes:FrameBytes], v, proto)
	default:
		reply = resp.AppendValue(make([]byte, 0, n), v, proto)
	}
	if wantsBuffer {
		taker.Take(buf)
	}
	return reply
}

// inPlace writes the start of v, whose encoding has at most n bytes, before the list with which it ends. It gives the hold
// on that list's Buffer to its caller. It returns nil if v has another form, or would leave much of the Buffer unused.
func (b *Builder) inPlace(v *resp.Value, n, proto int) ([]byte, *Buffer) {
	end := v
	for len(end.Elems) > 0 {
		end = &end.Elems[len(end.Elems)-1]
	}
	list := end.Str
	endsWithList := end.Kind == resp.KindEncoded || end.Kind == resp.KindRaw
	if !endsWithList || len(b.lent) == 0 || n-len(list) > headBytes-FrameBytes {
		return nil, nil
	}
	last := len(b.lent) - 1
	buf := b.lent[last]
	wide, isLast := buf.Widen(list, headBytes)
	if !isLast || len(wide) < len(buf.bytes)/4*3 {
		return nil, nil
	}
	end.Str = nil
	head := resp.AppendValue(wide[:0], *v, proto)
	end.Str = list
	reply := wide[headBytes-len(head):]
	copy(reply, head)
	b.lent = slices.Delete(b.lent, last, last+1)
	return reply, buf
}
