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

func (m *meta) Dump(tx *keyspace.Tx) (payload []byte, refusal *resp.Value, err error) {
	budget := tx.DumpBudget(m.Name)
	var fields []rdb.Field
	var members []rdb.Member
	var names [][]byte
	switch m.Type {
	case keyspace.TypeSet:
		refusal, err = inOrder(tx, m, func(member, _ []byte) (bool, error) {
			names = append(names, bytes.Clone(member))
			return true, budget.Element(member, 0)
		})
	case keyspace.TypeHash:
		refusal, err = inOrder(tx, m, func(name, record []byte) (bool, error) {
			_, value, err := decodeField(record)
			fields = append(fields, rdb.Field{Name: bytes.Clone(name), Value: bytes.Clone(value)})
			return true, keyspace.FirstError(err, budget.Element(name, len(value)))
		})
	default:
		refusal, err = eachMember(tx, m, scoreRange{}, false, func(score float64, member []byte) (bool, error) {
			members = append(members, rdb.Member{Name: bytes.Clone(member), Score: score, Text: resp.AppendDouble(nil, score)})
			return true, budget.Element(member, 0)
		})
	}
	switch {
	case err != nil || refusal != nil:
		return nil, refusal, err
	case m.Type == keyspace.TypeSet:
		return rdb.EncodeSet(names, m.isIntset()), nil, nil
	case m.Type == keyspace.TypeHash:
		return rdb.EncodeHash(fields, !m.large), nil, nil
	}
	return rdb.EncodeZSet(members, !m.large), nil, nil
}

// Export reads a hash or a sorted set with the command that has no bound on its size.
func (m *meta) Export(tx *keyspace.Tx, k *rdb.Key, _ *error) error {
	argv := [][]byte{nil, m.Name, []byte("0"), []byte("COUNT"), []byte("100")}
	if m.Type == keyspace.TypeSet {
		_, err := inOrder(tx, m, func(member, _ []byte) (bool, error) { // only a record can be refused
			k.Set = append(k.Set, bytes.Clone(member))
			return true, nil
		})
		return err
	}
	for {
		v, err := scanElements(tx, argv, m.Type)
		if err != nil || v.IsErr() {
			return keyspace.FirstError(err, fmt.Errorf("export %q: %s", m.Name, v.Str))
		}
		v, _, _ = resp.ParseValue(resp.Encode(v, 2)) // plain strings, in memory of their own
		for pair := range slices.Chunk(v.Elems[1].Elems, 2) {
			if m.Type == keyspace.TypeHash {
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

// maxRestoreElements bounds the work of one RESTORE, whose payload may be far smaller than the records that it
// becomes. A member of a sorted set has two records.
const maxRestoreElements = keyspace.MaxRestoreRecords / 2

var errRestoreElements = resp.Err(fmt.Sprintf("ERR the value has more than %d elements, too many for one RESTORE", maxRestoreElements))

// checkRestored refuses hashes, sets and sorted sets that commands could not have made, or that
// are too many records for one step.
func checkRestored(v *rdb.Value, maxString int) *resp.Value {
	if len(v.Hash)+len(v.Set)+len(v.ZSet) > maxRestoreElements {
		return &errRestoreElements
	}
	for _, f := range v.Hash {
		if len(f.Name) > maxElementBytes {
			return &errElementTooLong
		}
		if len(f.Value) > maxString {
			return &keyspace.ErrStringTooLong
		}
	}
	for _, member := range v.Set {
		if len(member) > maxElementBytes {
			return &errSetMemberTooLong
		}
	}
	for _, member := range v.ZSet {
		if len(member.Name) > maxElementBytes {
			return &errElementTooLong
		}
	}
	return nil
}

// restore creates a collection of type t from a payload of RESTORE, in which no element occurs twice.
func restore(tx *keyspace.Tx, key []byte, t keyspace.Type, v *rdb.Value, expireAtMS int64) error {
	m, err := create(tx, key, t)
	if err != nil {
		return err
	}
	for _, f := range v.Hash {
		m.added++
		m.Length++
		m.grew(max(len(f.Name), len(f.Value)))
		tx.ValueBuf = appendField(tx.ValueBuf[:0], m.added, f.Value)
		if err := putElement(tx, m, f.Name, tx.ValueBuf); err != nil {
			return fmt.Errorf("put the field %q: %w", f.Name, err)
		}
	}
	for _, member := range v.Set {
		if err := addToSet(tx, m, member); err != nil {
			return err
		}
	}
	for _, member := range v.ZSet {
		if err := putMember(tx, m, member.Name, member.Score, 0, false); err != nil {
			return err
		}
	}
	return tx.SetDeadline(&m.Key, expireAtMS)
}
