package migrate

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A push ends after pushElements, so that a transaction of batchCommands pushes is within its budget, or before pushBytes.
const (
	pushElements = 32
	pushBytes    = 64 << 10
)

// pushes groups elements into the arguments of pushes.
func pushes[E ~string | ~[]byte](elements iter.Seq[E]) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		var group []string
		size := 0
		for e := range elements {
			if len(group) == pushElements || len(group) > 0 && size+len(e) > pushBytes {
				if !yield(group) {
					return
				}
				group, size = nil, 0
			}
			group, size = append(group, string(e)), size+len(e)
		}
		if len(group) > 0 {
			yield(group)
		}
	}
}

// list adds the commands that append elements to a list.
func (b *builder) list(elements iter.Seq[[]byte]) {
	for group := range pushes(elements) {
		if b.add(append([]string{"RPUSH", b.key}, group...)...); b.err != nil {
			return
		}
	}
}

// walkList visits the pages of a list from left to right. A page has about pageBytes if its elements are as large as those before.
func (p *pool) walkList(key string, visit func(page []resp.Value) error) error {
	for from, count := 0, 16; ; {
		page, err := p.do("LRANGE", key, strconv.Itoa(from), strconv.Itoa(from+count-1))
		if err == nil {
			err = visit(page.Elems)
		}
		if err != nil || len(page.Elems) < count {
			return err
		}
		from, count = from+count, min(count*pageBytes/replyBytes(page)+1, 4*count, pageRows)
	}
}

// fetchList loads a list while it reads it in pages. If clients write meanwhile, the copy may differ from the source.
func (im *Import) fetchList(t *Tally, k *rdb.Key) error {
	return im.buildFromPages(t, "list", k, settings{}, func(b *builder) error {
		return im.source.walkList(string(k.Name), func(page []resp.Value) error {
			elements := make([][]byte, len(page))
			for i := range page {
				elements[i] = page[i].Str
			}
			b.list(slices.Values(elements))
			return b.err
		})
	})
}

// list notes the elements of a list, in their order.
func (f *facts) list(server *pool, key string) error {
	return server.walkList(key, func(page []resp.Value) error {
		for _, e := range page {
			f.noteElement(e.Str)
		}
		return nil
	})
}

func (f *facts) noteElement(e []byte) { f.sum = xxh3.HashSeed(e, f.sum+1) }

// compareList returns a mismatch unless the target has a list with the elements of k.
func (im *Import) compareList(k *rdb.Key) error {
	var want, got facts
	for e := range k.Elements {
		want.noteElement(e)
	}
	err := got.list(im.target, string(k.Name))
	if err == nil && got.sum != want.sum {
		return mismatch("its value is")
	}
	return err
}

// push makes the steps for a push of the source, which may be too large for one transaction.
func (r *round) push(words []string) {
	for group := range pushes(slices.Values(words[2:])) {
		r.step(words[1], slices.Concat(words[:2], group)...)
	}
}

// moveElement makes the steps for LMOVE or RPOPLPUSH. Redis sends the blocking moves in these forms too.
func (r *round) moveElement(name string, words []string) error {
	from, to, pop, push, index := words[1], words[2], "RPOP", "LPUSH", "-1"
	if name == "LMOVE" && strings.EqualFold(words[3], "LEFT") {
		pop, index = "LPOP", "0"
	}
	if name == "LMOVE" && strings.EqualFold(words[4], "RIGHT") {
		push = "RPUSH"
	}
	switch {
	case !r.Match.has(to):
	case !r.Match.has(from):
		return r.leaveOut(&r.Tally, name+" from a key that does not match", to)
	case kv.Slot([]byte(from)) == kv.Slot([]byte(to)):
		r.step(to, words...)
		return nil
	default:
		if err := r.pushAcrossSlots(from, index, push, to); err != nil {
			return err
		}
	}
	r.step(from, pop, from)
	return nil
}

// pushAcrossSlots reads an element after all earlier commands, and pushes it before all later ones. A run that resumes
// behind the push reads some other element, but the position of the slot then keeps that step out.
func (r *round) pushAcrossSlots(from, index, push, to string) error {
	if err := r.flush(); err != nil {
		return err
	}
	element, err := r.target.do("LINDEX", from, index)
	switch {
	case err != nil && !admin.Refused(err, "ERR", "WRONGTYPE"):
		return fmt.Errorf("read %v: %w", admin.Text(from), err)
	case r.DryRun || err == nil && !element.IsNull():
		r.step(to, push, to, string(element.Str))
	default:
		// The source list lacks the element. The target refuses a push without one, so the import counts a refusal.
		// If the import has resumed behind the real push, the position of the slot skips this step.
		r.step(to, push, to)
	}
	return r.flush()
}

// listElement takes a line with an element of a list.
func (k *keyBuilder) listElement(r *record) {
	k.count++
	if k.charge(k.budget.ListElement(len(r.Value))); !k.large {
		k.List = append(k.List, r.Value)
	}
}

// listElements yields the elements of a list of an export.
func (f *exportFile) listElements(k *fileKey) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, e := range k.List {
			if !yield(e) {
				return
			}
		}
		for rec := range f.again(k, k.kind, uint64(k.count)) {
			if !yield(rec.Value) {
				return
			}
		}
	}
}
