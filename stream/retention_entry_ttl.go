package streams

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// An entry can have a deadline, as a name can: XADD s PX 60000 * f v. The deadline is behind the fields in the record of
// the entry, and in a key that orders the deadlines of the stream. When it has passed, _DUE deletes the entry, and so does an
// XREADGROUP that would otherwise deliver it.
//
// An entry that goes before leaves its key, because a trim does not read the entries that it deletes. The key goes at its time, or
// when there are far more keys than entries. It does no harm if another entry has got the same ID since, because that has another
// deadline in its record, or none.
//
//	 0      2        4        12    13       21     29
//	+------+--------+--------+-----+--------+------+------+
//	| slot | 0xFFFD | number | 'l' | atMS   | ms   | seq  |
//	| u16  | u16    | u64    |     | u64    | u64  | u64  |
//	+------+--------+--------+-----+--------+------+------+

// endsHead is the part of a head about these keys.
//
//	+---------------+--------------------------------------------+
//	| count uvarint | only if that is not 0: first, sweep: each  |
//	|               | atMS uvarint, id: short ID; again u8       |
//	+---------------+--------------------------------------------+
type endsHead struct {
	count uint64
	first entryEnd // no key is before it
	sweep entryEnd // where sweepEnds goes on; zero: it is not under way
	again bool     // whether a new entry may have a key already, because XSETID has gone back
}

// entryEnd is the deadline of an entry.
type entryEnd struct {
	atMS int64
	id   ID
}

func (e *endsHead) append(b []byte) []byte {
	b = binary.AppendUvarint(b, e.count)
	if e.count == 0 {
		return b
	}
	for _, end := range [...]entryEnd{e.first, e.sweep} {
		b = end.id.appendShort(binary.AppendUvarint(b, uint64(end.atMS)))
	}
	if e.again {
		return append(b, 1)
	}
	return append(b, 0)
}

func readEnds(r *keyspace.Reader) (e endsHead) {
	if e.count = r.Uvarint(); e.count > 0 {
		e.first = entryEnd{int64(r.Uvarint()), readShortID(r)}
		e.sweep = entryEnd{int64(r.Uvarint()), readShortID(r)}
		e.again = r.U8() != 0
	}
	return e
}

// less reports whether the key of e is before that of o.
func (e entryEnd) less(o entryEnd) bool {
	return e.atMS < o.atMS || e.atMS == o.atMS && e.id.Less(o.id)
}

// key returns the key of e in the stream h.
func (e entryEnd) key(h *Head) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+9+idBytes), h.Prefix...), kindEnd)
	return e.id.appendBytes(binary.BigEndian.AppendUint64(k, uint64(e.atMS)))
}

// endOfKey returns the deadline in a key, of which rest is the part after the kind.
func endOfKey(rest []byte) (e entryEnd, ok bool) {
	if len(rest) != 8+idBytes {
		return e, false
	}
	return entryEnd{int64(binary.BigEndian.Uint64(rest)), idOfKey(rest)}, true
}

// endsFrom returns the range [lo, hi) of these keys of h from e on.
func (h *Head) endsFrom(e entryEnd) (lo, hi []byte) {
	return e.key(h), append(slices.Clone(h.Prefix), kindEnd+1)
}

// readEnds returns up to most deadlines of h from one on, as far as they are not after untilMS, and the one after them.
func (tx *Tx) readEnds(h *Head, from entryEnd, most int, untilMS int64) (ends []entryEnd, next entryEnd, err error) {
	lo, hi := h.endsFrom(from)
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		e, ok := endOfKey(key[keyspace.ValuePrefixLen+1:])
		if !ok {
			return false, fmt.Errorf("stream: %s is no deadline", printKey(key))
		}
		if e.atMS > untilMS || len(ends) >= most {
			next = e
			return false, nil
		}
		ends = append(ends, e)
		return true, nil
	})
	return ends, next, err
}

// parseDeadlineOption reads EX, PX, EXAT or PXAT of XADD at argv[i] and returns the index of its last word, or i-1 when there is none.
func parseDeadlineOption(a *keyspace.DeadlineArg, argv [][]byte, i int) (int, *resp.Value) {
	if i+1 >= len(argv) || len(argv[i]) > 4 {
		return i - 1, nil
	}
	for _, w := range keyspace.DeadlineOptions {
		if !command.IsWord(argv[i], w.Word) {
			continue
		}
		if a.Text != nil {
			e := resp.Err("ERR " + w.Word + " specified multiple times")
			if a.Seconds != w.Seconds || a.Relative != w.Relative {
				e = *detail.Unexpected(command.ErrSyntax, argv[i])
			}
			return i, &e
		}
		*a = keyspace.DeadlineArg{Command: "xadd", Text: argv[i+1], Seconds: w.Seconds, Relative: w.Relative}
		if _, refusal := a.At(0); refusal != nil {
			return i + 1, detail.Attach(*refusal, w.Word+" "+detail.Quote(a.Text))
		}
		return i + 1, nil
	}
	return i - 1, nil
}

// readEnd reads the deadline behind the words of an entry, or zero if there is none.
func readEnd(r *keyspace.Reader) int64 {
	if len(r.Rest) == 0 {
		return 0
	}
	atMS := r.Uvarint()
	if atMS == 0 {
		r.Bad = true
	}
	return int64(atMS)
}

// endOf returns the deadline in the record of an entry, or zero.
func endOf(raw []byte) int64 {
	r := keyspace.NewReader(raw)
	for range 2 * r.Uvarint() {
		if r.Bytes(); r.Bad {
			return 0
		}
	}
	return readEnd(&r)
}

// over reports whether an entry has a deadline that has passed.
func (e *endsHead) over(raw []byte, nowMS int64) bool {
	if e.count == 0 || e.first.atMS > nowMS {
		return false
	}
	atMS := endOf(raw)
	return atMS != 0 && atMS <= nowMS
}

// addEnd notes that the entry id of h, which is new, ends at atMS.
func (tx *Tx) addEnd(h *Head, id ID, atMS int64) error {
	h.noteExpiring()
	e := entryEnd{atMS, id}
	key, found := e.key(h), false
	var err error
	if h.ends.count == 0 {
		h.ends = endsHead{first: e}
	} else if h.ends.again {
		_, found, err = tx.KV.Get(key)
	}
	if err = keyspace.FirstError(err, tx.Batch.Set(key, nil)); err != nil {
		return fmt.Errorf("put the deadline of entry %v of %q: %w", id, h.Name, err)
	}
	if e.less(h.ends.first) {
		h.ends.first = e
	}
	if !found {
		h.ends.count++
	}
	if h.ends.piled(h) {
		atMS = tx.NowMS
	}
	return tx.wake(h, atMS)
}

// endWork is about how many operations it takes to delete an entry whose deadline has passed, if no group holds it.
const endWork = 4

// endEntries is the duty that deletes entries whose deadlines have passed. They leave the groups too. It deletes at least one.
func endEntries(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if tx.compactsOld(h) { // an entry must not end before it has replaced the older ones
		return 0, tx.NowMS, nil
	}
	if h.ends.count == 0 || h.ends.first.atMS > tx.NowMS {
		return 0, h.ends.first.atMS, nil
	}
	due, next, err := tx.readEnds(h, h.ends.first, most/endWork+1, tx.NowMS)
	if err != nil {
		return 0, 0, err
	}
	f := tx.finder(h, len(due))
	for i, e := range due { // before the sort, so that the keys that stay are behind those that go
		n, err := f.endUnits(e)
		if err != nil {
			return 0, 0, f.close(err)
		}
		if i > 0 && units+n > most {
			due, next = due[:i], e
			break
		}
		units += n
	}
	tx.dirty(h)
	h.ends.count, h.ends.first = h.ends.count-uint64(len(due)), next
	sortByID(due)
	for _, e := range due {
		if err = keyspace.FirstError(tx.Batch.Delete(e.key(h)), f.end(e)); err != nil {
			break
		}
	}
	if err := keyspace.FirstError(f.close(err), tx.settle(h)); err != nil {
		return 0, 0, err
	}
	tx.noteGaps(h)
	if next.atMS != 0 {
		next.atMS = max(next.atMS, tx.NowMS)
	}
	return units, next.atMS, nil
}

// endUnits returns about how many units end takes for e. Thousands of groups may hold the entry.
func (f *finder) endUnits(e entryEnd) (int, error) {
	if f.h.Length == 0 || e.id.Less(f.h.First) {
		return 1, nil // it was trimmed
	}
	if err := f.listHolders(); err != nil {
		return 0, err
	}
	n := endWork + len(f.holders.groups)/groupsUnit
	for _, g := range f.holders.groups {
		if g.mayHold(e.id) {
			n++
		}
		if g.mayBeParked(e.id) {
			n += parkUnits
		}
	}
	return n, nil
}

// end deletes the entry of e, unless it is gone or has another deadline.
func (f *finder) end(e entryEnd) error {
	raw, ok, err := f.entry(e.id)
	if err != nil || !ok || endOf(raw) != e.atMS {
		return err
	}
	return f.dropWithReferences(e.id, byLimit)
}

func sortByID(ends []entryEnd) {
	slices.SortFunc(ends, func(a, b entryEnd) int { return a.id.Compare(b.id) })
}

// spareEnds is the number of keys without an entry that a stream may have in any case.
const spareEnds = 1024

// piled reports whether at least half of the keys have no entry any more, and more than spareEnds.
func (e *endsHead) piled(h *Head) bool { return e.count > 2*h.Length+spareEnds }

// sweepEnds is the duty that deletes the keys of entries that went before their time. For example, XADD keeps 1,000 entries, each
// of which could stay for a month. Without this duty, the stream would have the keys of a month.
func sweepEnds(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	s := &h.ends
	if s.count == 0 || s.sweep.atMS == 0 && !s.piled(h) {
		return 0, 0, nil
	}
	if s.sweep.less(s.first) {
		s.sweep = s.first
	}
	ends, next, err := tx.readEnds(h, s.sweep, max(most, 1), math.MaxInt64)
	if err != nil {
		return 0, 0, err
	}
	tx.dirty(h)
	first := next // the first key that stays
	sortByID(ends)
	f := tx.finder(h, len(ends))
	for _, e := range ends {
		raw, ok, err := f.entry(e.id)
		switch {
		case err != nil:
		case !ok || endOf(raw) != e.atMS:
			s.count--
			err = tx.Batch.Delete(e.key(h))
		case first.atMS == 0 || e.less(first):
			first = e
		}
		if err != nil {
			return 0, 0, f.close(err)
		}
	}
	if s.sweep == s.first {
		s.first = first
	}
	s.sweep = next
	if next.atMS != 0 {
		nextMS = tx.NowMS
	}
	return len(ends), nextMS, f.close(nil)
}
