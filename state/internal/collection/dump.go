package collection

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/keyspace"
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

// maxRestoreAtLevel4 bounds the elements of one RESTORE below level.LargeMembers. From then on, it takes as many as for a list.
const maxRestoreAtLevel4 = keyspace.MaxRestoreRecords / 2

const textRestoreElements = "ERR the value has more than %d elements, too many for one RESTORE"

var (
	errRestoreElements = resp.Err(fmt.Sprintf(textRestoreElements, keyspace.MaxRestoreRecords))
	errRestoreAtLevel4 = resp.Err(fmt.Sprintf(textRestoreElements, maxRestoreAtLevel4))
)

// checkRestored refuses hashes, sets and sorted sets that commands could not have made, or that
// are too many records for one step.
func checkRestored(featureLevel uint8, v *rdb.Value) *resp.Value {
	most, tooMany := keyspace.MaxRestoreRecords, &errRestoreElements
	if featureLevel < level.LargeMembers {
		most, tooMany = maxRestoreAtLevel4, &errRestoreAtLevel4
	}
	if len(v.Hash)+len(v.Set)+len(v.ZSet) > most {
		return tooMany
	}
	for _, f := range v.Hash {
		if refusal := checkName(featureLevel, f.Name); refusal != nil {
			return refusal
		}
		if len(f.Value) > limit.At(featureLevel).ValueBytes {
			return &keyspace.ErrStringTooLong
		}
	}
	for _, member := range v.Set {
		if refusal := checkName(featureLevel, member); refusal != nil {
			return ofSet(refusal)
		}
	}
	for _, member := range v.ZSet {
		if refusal := checkName(featureLevel, member.Name); refusal != nil {
			return refusal
		}
	}
	return nil
}

// admitRestored implements keyspace.Restorer.Admit. The payload was checked by the rules of the newest level.
func admitRestored(tx *keyspace.Tx, _ []byte, v *rdb.Value, checked *resp.Value) (*resp.Value, error) {
	if tx.Level < level.LargeMembers {
		return checkRestored(tx.Level, v), nil
	}
	return checked, nil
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
		if err := writeField(tx, m, f.Name, m.added, f.Value, true); err != nil {
			return fmt.Errorf("put the field %.64q: %w", f.Name, err)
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
