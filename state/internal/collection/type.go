package collection

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Hash is the data type of hashes.
var Hash = dataType(keyspace.DataType{
	Number: keyspace.TypeHash,
	Name:   "hash",
	Commands: []*keyspace.Command{
		&hdel, &hexists, &hget, &hgetall, &hincrby, &hincrbyfloat, &hkeys, &hlen, &hmget, &hmset, &hscan, &hset, &hsetnx, &hstrlen, &hvals,
		&hexpiretime, &hpersist, &hpexpiretime, &hpttl, &httl,
	},
	Kinds: string(kindField),
}, func(v *rdb.Value) bool { return v.Hash != nil })

// Set is the data type of sets. It stores a member as a field without a value.
var Set = dataType(keyspace.DataType{
	Number: keyspace.TypeSet,
	Name:   "set",
	Commands: []*keyspace.Command{
		&sadd, &scard, &sdiff, &sinter, &sismember, &smembers, &smismember, &spop, &srandmember, &srem, &sscan, &sunion,
		&sdiffstore, &sinterstore, &sunionstore,
	},
	Kinds: string(kindField),
}, func(v *rdb.Value) bool { return v.Set != nil })

// SortedSet is the data type of sorted sets.
var SortedSet = dataType(keyspace.DataType{
	Number: keyspace.TypeZSet,
	Name:   "zset",
	Commands: []*keyspace.Command{
		&zadd, &zcard, &zcount, &zincrby, &zmscore, &zpopmax, &zpopmin, &zrange, &zrangebylex, &zrangebyscore, &zrank, &zrem,
		&zremRanks, &zremScores, &zremrangebyrank, &zremrangebyscore, &zrevrange, &zrevrangebylex, &zrevrangebyscore, &zrevrank, &zscan, &zscore,
		&zinterstore, &zunionstore,
	},
	Counted: true,
	Kinds:   string([]byte{kindMember, kindScore}),
}, func(v *rdb.Value) bool { return v.ZSet != nil })

// dataType completes t with the parts that all three types share. holds reports whether a payload of RESTORE is of this type.
func dataType(t keyspace.DataType, holds func(v *rdb.Value) bool) keyspace.DataType {
	t.MeteredKinds, t.PrintKey, t.PrintRecord, t.CheckRecord = t.Kinds, printKey, printRecord, checkRecord
	t.Kinds += string(chunkKind(t.Number)) // not metered: no read crosses the chunks of a removed name
	t.Knows = func(version byte) bool { return keyspace.MetaVersion <= version && version <= countedMetaVersion }
	t.Decode = func(version byte, b []byte) (*keyspace.Key, bool) { return decodeMeta(t.Number, version, b) }
	t.Content = func(k *keyspace.Key) keyspace.Content { return k.Value.(*meta) }
	for _, c := range t.Commands {
		if c.CheckAt != nil {
			c.Check = func(argv [][]byte) *resp.Value { return c.CheckAt(level.LargeMembers, argv) }
		}
	}
	t.Restorer = &keyspace.Restorer{
		Holds: holds,
		Check: func(v *rdb.Value, _ int) *resp.Value { return checkRestored(level.LargeMembers, v) },
		Admit: admitRestored,
		Create: func(tx *keyspace.Tx, key []byte, v *rdb.Value, expireAtMS int64) error {
			return restore(tx, key, t.Number, v, expireAtMS)
		},
	}
	return t
}

// create creates an empty value of type t at key, which must be missing. The caller adds its first elements.
func create(tx *keyspace.Tx, key []byte, t keyspace.Type) (*meta, error) {
	m := newMeta()
	m.Name, m.Type = bytes.Clone(key), t
	err := tx.Register(&m.Key)
	if t == keyspace.TypeZSet { // pops wait only while there is none
		tx.TouchKey(&m.Key)
	}
	return m, err
}

// lookup returns the value of type t at key, or nil if there is none. It returns a refusal if the key holds another type.
func lookup(tx *keyspace.Tx, key []byte, t keyspace.Type) (*meta, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(key, t)
	if k == nil {
		return nil, refusal, err
	}
	return k.Value.(*meta), nil, nil
}

func (m *meta) RecordCount() uint64 {
	n := 1 + m.Length + m.longBytes/maxInlineBytes
	if m.Type == keyspace.TypeZSet {
		n += m.Length
	}
	return n
}

func (m *meta) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: tx, Visit: f}
	if m.longBytes > 0 {
		lo := append(slices.Clip(m.Prefix), chunkKind(m.Type))
		if err := w.Span(lo, keyspace.After(lo)); err != nil {
			return err
		}
	}
	return m.elementRecords(w.Span)
}

func (m *meta) FewRecords(tx *keyspace.Tx) ([][]byte, error) {
	switch {
	case m.Length == 0:
		return nil, nil
	case tx.TooManyToDelete(&m.Key) || m.added > keyspace.FewAdded:
		return nil, keyspace.ErrManyRecords
	}
	var c keyspace.Collector
	err := m.EachRecord(tx, c.Add)
	return c.Keys, err
}

func (m *meta) NewChecker() keyspace.Checker { return &checker{m: m} }

func (m *meta) Encoding(*keyspace.Tx) (string, error) {
	switch {
	case m.isIntset():
		return "intset", nil
	case !m.large:
		return "listpack", nil
	case m.Type == keyspace.TypeZSet:
		return "skiplist", nil
	}
	return "hashtable", nil
}

// elementRecords calls span for the keys of all elements of m, without the chunks of long names.
func (m *meta) elementRecords(span func(lo, hi []byte) error) error {
	lo := append(slices.Clip(m.Prefix), m.elementKind())
	if err := span(lo, keyspace.After(lo)); err != nil || m.Type != keyspace.TypeZSet {
		return err
	}
	return span(m.scoreBounds(nil, nil))
}

func (m *meta) Size(tx *keyspace.Tx, n int64) (size uint64, err error) {
	if n == 0 {
		return tx.Measure(m)
	}
	err = m.elementRecords(func(lo, hi []byte) error {
		part, err := tx.Sample(lo, hi, m.Length, n)
		size += part
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("sample %q: %w", m.Name, err)
	}
	return size + m.longBytes, nil
}
