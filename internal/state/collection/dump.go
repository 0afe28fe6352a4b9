package collection

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/state/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

func (h *meta) Dump(tx *keyspace.Tx) (payload []byte, refusal *resp.Value, err error) {
	budget := tx.DumpBudget(h.Name)
	var fields []rdb.Field
	var members []rdb.Member
	switch h.Type {
	case keyspace.TypeSet:
		return dumpSet(tx, h, budget)
	case keyspace.TypeHash:
		refusal, err = inOrder(tx, h, func(name, record []byte) (bool, error) {
			_, value, err := decodeField(record)
			fields = append(fields, rdb.Field{Name: bytes.Clone(name), Value: bytes.Clone(value)})
			return true, keyspace.FirstError(err, budget.Element(name, len(value)))
		})
	default:
		refusal, err = eachMember(tx, h, scoreRange{}, false, func(score float64, member []byte) (bool, error) {
			members = append(members, rdb.Member{Name: bytes.Clone(member), Score: score, Text: resp.AppendDouble(nil, score)})
			return true, budget.Element(member, 0)
		})
	}
	switch {
	case err != nil || refusal != nil:
		return nil, refusal, err
	case h.Type == keyspace.TypeHash:
		return rdb.EncodeHash(fields, !h.Elements.Large), nil, nil
	}
	return rdb.EncodeZSet(members, !h.Elements.Large), nil, nil
}

// dumpSet returns the payload of the set h. The error is rdb.ErrTooLarge if it exceeds the budget.
func dumpSet(tx *keyspace.Tx, h *meta, budget rdb.Budget) (payload []byte, refusal *resp.Value, err error) {
	var members [][]byte
	refusal, err = inOrder(tx, h, func(member, _ []byte) (bool, error) {
		members = append(members, bytes.Clone(member))
		return true, budget.Element(member, 0)
	})
	if err != nil || refusal != nil {
		return nil, refusal, err
	}
	return rdb.EncodeSet(members, h.isIntset()), nil, nil
}

// Export reads a hash or a sorted set with the command that has no bound on its size.
func (h *meta) Export(tx *keyspace.Tx, k *rdb.Key, _ *error) error {
	argv := [][]byte{nil, h.Name, []byte("0"), []byte("COUNT"), []byte("100")}
	if h.Type == keyspace.TypeSet {
		_, err := inOrder(tx, h, func(member, _ []byte) (bool, error) { // only a record can be refused
			k.Set = append(k.Set, bytes.Clone(member))
			return true, nil
		})
		return err
	}
	for {
		v, err := scanElements(tx, argv, h.Type)
		if err != nil || v.IsErr() {
			return keyspace.FirstError(err, fmt.Errorf("export %q: %s", h.Name, v.Str))
		}
		v, _, _ = resp.ParseValue(resp.Encode(v, 2)) // plain strings, in memory of their own
		for pair := range slices.Chunk(v.Elems[1].Elems, 2) {
			if h.Type == keyspace.TypeHash {
				k.Hash = append(k.Hash, rdb.Field{Name: pair[0].Str, Value: pair[1].Str})
				continue
			}
			score, _ := strconv.ParseFloat(string(pair[1].Str), 64) // the command has printed it
			k.ZSet = append(k.ZSet, rdb.Member{Name: pair[0].Str, Score: score, Text: pair[1].Str})
		}
		if argv[2] = v.Elems[0].Str; string(argv[2]) == "0" {
			return nil
		}
	}
}

var (
	errRestoreElements = resp.Err(fmt.Sprintf("ERR the value has more than %d elements, too many for one RESTORE", maxRestoreElements))
)

// The bounds of the work of one RESTORE, whose payload may be far smaller than the records that it
// becomes. A member of a sorted set has two records, and a pending entry three.
const (
	maxRestoreElements = keyspace.MaxRestoreRecords / 2
)

// checkRestored refuses hashes, sets and sorted sets that commands could not have made, or that
// are too many records for one step.
func checkRestored(v *rdb.Value) *resp.Value {
	if len(v.Hash)+len(v.Set)+len(v.ZSet) > maxRestoreElements {
		return &errRestoreElements
	}
	for _, f := range v.Hash {
		if len(f.Name) > maxElementBytes {
			return &errElementTooLong
		}
		if len(f.Value) > keyspace.MaxStringBytes {
			return &keyspace.ErrStringTooLong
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

// restoreHash makes a hash at name, where there is nothing, which goes away at expireAtMS;
// zero is never.
func restoreHash(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
	h, err := create(tx, name, keyspace.TypeHash)
	if err != nil {
		return err
	}
	for _, f := range v.Hash { // no two have one name
		h.added++
		h.Length++
		h.grew(max(len(f.Name), len(f.Value)))
		tx.ValueBuf = appendField(tx.ValueBuf[:0], h.added, f.Value)
		if err := tx.Batch.Set(elementKey(tx, h, f.Name), tx.ValueBuf); err != nil {
			return fmt.Errorf("put the field %q: %w", f.Name, err)
		}
	}
	return tx.SetDeadline(&h.Key, expireAtMS)
}

// restoreZSet is restoreHash for a sorted set.
func restoreZSet(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
	h, err := create(tx, name, keyspace.TypeZSet)
	if err != nil {
		return err
	}
	for _, m := range v.ZSet {
		if err := putMember(tx, h, m.Name, m.Score, 0, false); err != nil {
			return err
		}
	}
	return tx.SetDeadline(&h.Key, expireAtMS)
}

// restoreSet is restoreHash for a set.
func restoreSet(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
	h, err := create(tx, name, keyspace.TypeSet)
	if err != nil {
		return err
	}
	for _, member := range v.Set { // no two are equal
		if err := addToSet(tx, h, member); err != nil {
			return err
		}
	}
	return tx.SetDeadline(&h.Key, expireAtMS)
}
