package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/state/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Hash is the data type of hashes.
var Hash = dataType(keyspace.DataType{
	Number: keyspace.TypeHash,
	Name:   "hash",
	Commands: []*keyspace.Command{
		&hdel, &hexists, &hget, &hgetall, &hincrby, &hincrbyfloat, &hkeys, &hlen, &hmget, &hmset, &hscan, &hset, &hsetnx, &hstrlen, &hvals,
	},
	Kinds:    string(kindField),
	Restorer: &keyspace.Restorer{Holds: func(v *rdb.Value) bool { return v.Hash != nil }, Check: checkRestored, Create: restoreHash},
})

// Set is the data type of sets. It stores a member as a field without a value.
var Set = dataType(keyspace.DataType{
	Number: keyspace.TypeSet,
	Name:   "set",
	Commands: []*keyspace.Command{
		&sadd, &scard, &sismember, &smembers, &smismember, &spop, &srandmember, &srem, &sscan,
	},
	Kinds:    string(kindField),
	Restorer: &keyspace.Restorer{Holds: func(v *rdb.Value) bool { return v.Set != nil }, Check: checkRestored, Create: restoreSet},
})

// SortedSet is the data type of sorted sets.
var SortedSet = dataType(keyspace.DataType{
	Number: keyspace.TypeZSet,
	Name:   "zset",
	Commands: []*keyspace.Command{
		&zadd, &zcard, &zcount, &zincrby, &zmscore, &zpopmax, &zpopmin, &zrange, &zrangebylex, &zrangebyscore, &zrank, &zrem,
		&zremRanks, &zremScores, &zremrangebyrank, &zremrangebyscore, &zrevrange, &zrevrangebylex, &zrevrangebyscore, &zrevrank, &zscan, &zscore,
	},
	Kinds:    string([]byte{kindMember, kindScore}),
	Restorer: &keyspace.Restorer{Holds: func(v *rdb.Value) bool { return v.ZSet != nil }, Check: checkRestored, Create: restoreZSet},
})

// dataType completes t with the parts that all three types share.
func dataType(t keyspace.DataType) keyspace.DataType {
	t.MeteredKinds, t.PrintKey, t.PrintRecord = t.Kinds, printElementKey, printElement
	t.Decode = func(_ byte, b []byte) (*keyspace.Key, bool) {
		h, r := newMeta(), keyspace.NewReader(b)
		h.added = r.Uvarint()
		h.Elements = readElements(&r, t.Number)
		return &h.Key, r.Done()
	}
	return t
}

// meta is the metadata of a hash, a set or a sorted set. It implements keyspace.Value.
//
//	+---------------+--------------+
//	| added uvarint | elementsHead |
//	+---------------+--------------+
type meta struct {
	keyspace.Key
	added    uint64 // elements ever added
	Elements elementsHead
	ahead    lookahead // of the command that runs; nil: none
}

func newMeta() *meta {
	h := new(meta)
	h.Value = h
	return h
}

// create creates an empty value of type t at name, which must be missing. The caller adds its first elements.
func create(tx *keyspace.Tx, name []byte, t keyspace.Type) (*meta, error) {
	h := newMeta()
	h.Name, h.Type = bytes.Clone(name), t
	err := tx.Register(&h.Key)
	if t == keyspace.TypeZSet { // pops wait only while there is none
		tx.TouchKey(&h.Key)
	}
	return h, err
}

// lookup returns the value of type t at name, or nil if there is none. It returns a refusal if the key holds another type.
func lookup(tx *keyspace.Tx, name []byte, t keyspace.Type) (*meta, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(name, t)
	if k == nil {
		return nil, refusal, err
	}
	return k.Value.(*meta), nil, nil
}

func (h *meta) AppendMeta(b []byte) ([]byte, byte) {
	return h.Elements.append(binary.AppendUvarint(b, h.added), h.Type), keyspace.MetaVersion
}

func (h *meta) PrintMeta() string {
	return fmt.Sprintf(" added=%d %s", h.added, h.Elements.print(h.Type))
}

func (h *meta) RecordCount() uint64 {
	if h.Type == keyspace.TypeZSet {
		return 1 + 2*h.Length
	}
	return 1 + h.Length
}

func (h *meta) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: tx, Visit: f}
	return h.elementRecords(w.Span)
}

func (h *meta) FewRecords(tx *keyspace.Tx) ([][]byte, error) {
	switch {
	case h.Length == 0:
		return nil, nil
	case tx.TooManyToDelete(&h.Key) || h.added > keyspace.FewAdded:
		return nil, keyspace.ErrManyRecords
	}
	var c keyspace.Collector
	err := h.EachRecord(tx, c.Add)
	return c.Keys, err
}

func (h *meta) NewChecker() keyspace.Checker { return &elementCheck{h: h} }

func (h *meta) Encoding(*keyspace.Tx) (string, error) {
	switch {
	case h.isIntset():
		return "intset", nil
	case !h.Elements.Large:
		return "listpack", nil
	case h.Type == keyspace.TypeZSet:
		return "skiplist", nil
	}
	return "hashtable", nil
}

// elementRecords calls span for the keys of all elements of h.
func (h *meta) elementRecords(span func(lo, hi []byte) error) error {
	lo := append(slices.Clip(h.Prefix), h.elementKind())
	if err := span(lo, keyspace.After(lo)); err != nil || h.Type != keyspace.TypeZSet {
		return err
	}
	return span(h.scoreBounds(nil, nil))
}

func (h *meta) Size(tx *keyspace.Tx, n int64) (size uint64, err error) {
	if n == 0 {
		return tx.Measure(h)
	}
	err = h.elementRecords(func(lo, hi []byte) error {
		part, err := tx.Sample(lo, hi, h.Length, n)
		size += part
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("sample %q: %w", h.Name, err)
	}
	return size, nil
}
