package migrate

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A push ends after pushElements, so that a transaction of batchCommands pushes is within its budget, or before pushBytes.
const (
	pushElements = 32
	pushBytes    = 64 << 10
)

// listType handles lists.
type listType struct{ noHooks }

func (listType) holds(k *rdb.Key) bool              { return k.Elements != nil }
func (listType) encode(k *rdb.Key) []byte           { return rdb.EncodeList(k.List) }
func (listType) build(b *builder, k *fileKey)       { addPushes(b, k.Elements) }
func (listType) checkLine(r *record) (string, bool) { return "a value", r.Value != nil }

func (listType) readLine(k *fileKey, r *record) error {
	if k.count++; k.count == 1 {
		k.Elements = elementsOf(k, &k.List, func(r *record) []byte { return r.Value })
	}
	if k.charge(k.budget.ListElement(len(r.Value))); !k.large {
		k.List = append(k.List, r.Value)
	}
	return nil
}

func (listType) writeLines(j *lineWriter, k *rdb.Key) {
	for e := range k.Elements {
		j.line("element", object{"value": admin.Text(e)})
	}
}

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

// addPushes adds the commands that append elements to a list.
func addPushes[E ~string | ~[]byte](b *builder, elements iter.Seq[E]) {
	for group := range pushes(elements) {
		if b.add(append([]string{"RPUSH", b.key}, group...)...); b.err != nil {
			return
		}
	}
}

// walkList visits the pages of a list from left to right. admin.NextCount chooses their sizes.
func (p *pool) walkList(key string, visit func(page []resp.Value) error) error {
	for from, next := 0, firstRows; ; {
		page, count, err := p.page(next, func(count int) []string {
			return []string{"LRANGE", key, strconv.Itoa(from), strconv.Itoa(from + count - 1)}
		})
		if err == nil {
			err = visit(page.Elems)
		}
		if err != nil || len(page.Elems) < count {
			return err
		}
		from, next = from+count, admin.NextCount(count, page)
	}
}

func (listType) fetch(c *comparer, t *Tally, kind string, k *rdb.Key) error {
	return c.fetchDumpOrPages(t, kind, k, func(b *builder) error {
		return c.source.walkList(string(k.Name), func(page []resp.Value) error {
			addPushes(b, slices.Values(texts(page)))
			return b.err
		})
	})
}

// readFacts notes the elements in their order.
func (listType) readFacts(f *facts, server *pool, key string, _ depth) error {
	return server.walkList(key, func(page []resp.Value) error {
		for _, e := range page {
			f.noteElement(e.Str)
		}
		return nil
	})
}

func (f *facts) noteElement(e []byte) { f.sum = xxh3.HashSeed(e, f.sum+1) }

func (l listType) compare(im *Import, k *fileKey) error {
	var want, got facts
	for e := range k.Elements {
		want.noteElement(e)
	}
	err := l.readFacts(&got, im.target, string(k.Name), exact)
	if err == nil && got.sum != want.sum {
		return errOtherValue
	}
	return err
}

func (listType) translate(r *round, name string, args []string, _ []int) error {
	if name == "LMOVE" || name == "RPOPLPUSH" {
		return r.moveElement(name, args)
	}
	for group := range pushes(slices.Values(args[2:])) { // a push may be too large for one transaction
		r.step(args[1], slices.Concat(args[:2], group)...)
	}
	return nil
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
