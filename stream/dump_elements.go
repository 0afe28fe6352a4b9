package stream

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

var (
	errFieldTTL        = resp.Err("ERR a field of the hash has a time to live, which Millrace does not keep")
	errRestoreElements = resp.Err(fmt.Sprintf("ERR the value has more than %d elements, too many for one RESTORE", maxRestoreElements))
	errRestoreRecords  = resp.Err(fmt.Sprintf("ERR the stream has more than %d entries and pending entries, too many for one RESTORE", maxRestoreRecords))
)

// The bounds of the work of one RESTORE, whose payload may be far smaller than the records that it
// becomes. A member of a sorted set has two records, and a pending entry three.
const (
	maxRestoreRecords  = 100_000
	maxRestoreElements = maxRestoreRecords / 2
)

// restoredRecords returns the number of records that s becomes.
func restoredRecords(s *rdb.Stream) int {
	n := len(s.Chunks) + 2*len(s.Scheduled)
	for i := range s.Chunks {
		n += len(s.Chunks[i].Entries)
	}
	for i := range s.Groups {
		n += 1 + 2*len(s.Groups[i].Consumers) + 3*len(s.Groups[i].Pending)
		if o := s.Groups[i].Order; o != nil {
			n += 2*len(s.Groups[i].Pending) + 3*len(o.Parked)
		}
	}
	if s.IDMP != nil {
		for i := range s.IDMP.Producers {
			n += 1 + 3*len(s.IDMP.Producers[i].IIDs)
		}
	}
	return n
}

// dumpElements returns the reply of DUMP for a hash, a set or a sorted set.
func (tx *Tx) dumpElements(h *Head) (v resp.Value, err error) {
	budget := tx.dumpBudget(h.Name)
	var fields []rdb.Field
	var members []rdb.Member
	var refusal *resp.Value
	var set []byte
	switch h.Type {
	case TypeSet:
		set, refusal, err = tx.dumpSet(h, budget)
	case TypeHash:
		refusal, err = tx.inOrder(h, func(name, record []byte) (bool, error) {
			_, value, err := decodeField(record)
			fields = append(fields, rdb.Field{Name: bytes.Clone(name), Value: bytes.Clone(value)})
			return true, firstError(err, budget.Element(name, len(value)))
		})
	default:
		refusal, err = tx.eachMember(h, scoreRange{}, false, func(score float64, member []byte) (bool, error) {
			members = append(members, rdb.Member{Name: bytes.Clone(member), Score: score, Text: resp.AppendDouble(nil, score)})
			return true, budget.Element(member, 0)
		})
	}
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return refused(tx.tooLarge(&errDumpTooLarge))
	case err != nil || refusal != nil:
		return refused(refusal, err)
	case h.Type == TypeSet:
		return resp.Bulk(set), nil
	case h.Type == TypeHash:
		return resp.Bulk(rdb.EncodeHash(fields, !h.Elements.Large)), nil
	}
	return resp.Bulk(rdb.EncodeZSet(members, !h.Elements.Large)), nil
}

// checkRestored refuses hashes, sets and sorted sets that commands could not have made, or that
// are too many records for one step.
func checkRestored(v *rdb.Value) *resp.Value {
	if v.Stream != nil {
		return checkRestoredStream(v.Stream)
	}
	if v.List != nil {
		return checkNewElements(v.List)
	}
	if len(v.Hash)+len(v.Set)+len(v.ZSet) > maxRestoreElements {
		return &errRestoreElements
	}
	for _, f := range v.Hash {
		if len(f.Name) > maxElementBytes {
			return &errElementTooLong
		}
		if len(f.Value) > maxStringBytes {
			return &errStringTooLong
		}
	}
	for _, member := range v.Set {
		if len(member) > maxElementBytes {
			return &errSetMemberTooLong
		}
	}
	for _, m := range v.ZSet {
		if len(m.Name) > maxElementBytes {
			return &errElementTooLong
		}
	}
	return nil
}

// checkRestoredStream is checkRestored for a stream.
func checkRestoredStream(s *rdb.Stream) *resp.Value {
	if restoredRecords(s) > maxRestoreRecords {
		return &errRestoreRecords
	}
	if len(s.Groups) > maxGroups {
		return &errManyGroups
	}
	for i := range s.Chunks {
		for _, e := range s.Chunks[i].Entries {
			if len(ownWords(e.Words)) > 2*maxEntryFields {
				return &errEntryFields
			}
		}
	}
	for i := range s.Groups {
		refusal := command.CheckGroupNames(s.Groups[i].Name)
		for _, c := range s.Groups[i].Consumers {
			if refusal == nil {
				refusal = command.CheckGroupNames(c.Name)
			}
		}
		if refusal != nil {
			return refusal
		}
	}
	return nil
}

// restoreHash makes a hash at name, where there is nothing, which goes away at expireAtMS;
// zero is never.
func (tx *Tx) restoreHash(name []byte, fields []rdb.Field, expireAtMS int64) error {
	h := newElementsHead(name, TypeHash)
	if err := tx.register(h); err != nil {
		return err
	}
	for _, f := range fields { // no two have one name
		h.Added++
		h.Length++
		h.grew(max(len(f.Name), len(f.Value)))
		tx.valueBuf = appendField(tx.valueBuf[:0], h.Added, f.Value)
		if err := tx.batch.Set(tx.elementKey(h, f.Name), tx.valueBuf); err != nil {
			return fmt.Errorf("put the field %q: %w", f.Name, err)
		}
	}
	return tx.setDeadline(h, expireAtMS)
}

// restoreZSet is restoreHash for a sorted set.
func (tx *Tx) restoreZSet(name []byte, members []rdb.Member, expireAtMS int64) error {
	h := newElementsHead(name, TypeZSet)
	if err := tx.register(h); err != nil {
		return err
	}
	for _, m := range members {
		if err := tx.putMember(h, m.Name, m.Score, 0, false); err != nil {
			return err
		}
	}
	return tx.setDeadline(h, expireAtMS)
}
