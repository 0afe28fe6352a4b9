package str

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Type is the data type of strings.
var Type = keyspace.DataType{
	Number: keyspace.TypeString,
	Name:   "string",
	Commands: []*keyspace.Command{
		&appendCmd, &bitfield, &bitfieldRO, &decr, &decrby, &delex, &digest, &get, &getdel, &getex, &getrange, &getset, &incr, &incrby, &incrbyfloat,
		&lcs, &mget, &mset, &msetex, &msetnx, &pfadd, &pfcount, &pfmerge, &psetex, &set, &setex, &setnx, &setrange, &strlen, &substr,
	},
	Kinds:       string(kindValue),
	Decode:      func(_ byte, b []byte) (*keyspace.Key, bool) { return newKey(), len(b) == 0 },
	Content:     func(k *keyspace.Key) keyspace.Content { return k.Value.(*meta) },
	PrintKey:    func(_ byte, at string, rest []byte) (string, bool) { return "value " + at, len(rest) == 0 },
	PrintRecord: func(_ byte, _, value []byte) (string, error) { return fmt.Sprintf("%q", value), nil },
	CheckRecord: func(byte, []byte, []byte) error { return nil },
	Restorer: &keyspace.Restorer{
		Holds: func(v *rdb.Value) bool {
			return v.Stream == nil && v.List == nil && v.Hash == nil && v.Set == nil && v.ZSet == nil
		},
		Check: func(v *rdb.Value, maxString int) *resp.Value {
			if len(v.String) > maxString {
				return &keyspace.ErrStringTooLong
			}
			return nil
		},
		Create: func(tx *keyspace.Tx, key []byte, v *rdb.Value, expireAtMS int64) error {
			return Put(tx, key, nil, v.String, expireAtMS)
		},
	},
}

// meta is the metadata of a string, which has only the common fields. It implements keyspace.Value and keyspace.Content.
type meta struct{ keyspace.Key }

func newKey() *keyspace.Key {
	m := new(meta)
	m.Value = m
	return &m.Key
}

func (*meta) AppendMeta(b []byte) ([]byte, byte) { return b, keyspace.MetaVersion }
func (*meta) PrintMeta() string                  { return "" }
func (*meta) RecordCount() uint64                { return 2 }

func (m *meta) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: tx, Visit: f}
	return w.One(append(slices.Clip(m.Prefix), kindValue))
}

func (m *meta) FewRecords(tx *keyspace.Tx) ([][]byte, error) {
	return [][]byte{slices.Clone(valueKey(tx, &m.Key))}, nil
}

// RecordBytes implements keyspace.Sized.
func (m *meta) RecordBytes() uint64 { return keyspace.ValuePrefixLen + 1 + m.Length }

func (m *meta) Size(tx *keyspace.Tx, _ int64) (uint64, error) { return tx.Measure(m) }

// Redis's bounds of the encodings of strings: the length of the longest integer ("int"), and
// the length of a key and its string together that fit into one cache line ("embstr"). The
// rule is that of kvobjSet in redis src/object.c.
const (
	intEncodedMax    = 20
	embstrEncodedMax = 41
)

// Encoding returns the encoding that the string has in Redis right after SET. There, the encoding also depends
// on the command that made a string: after APPEND it is "raw".
func (m *meta) Encoding(tx *keyspace.Tx) (string, error) {
	if m.Length <= intEncodedMax {
		value, err := readValue(tx, &m.Key)
		if _, ok := command.ParseInt(value); err != nil || ok {
			return "int", err
		}
	}
	if uint64(len(m.Name))+m.Length <= embstrEncodedMax {
		return "embstr", nil
	}
	return "raw", nil
}

func (m *meta) Dump(tx *keyspace.Tx) ([]byte, *resp.Value, error) {
	value, err := readValue(tx, &m.Key)
	if err != nil {
		return nil, nil, err
	}
	return rdb.EncodeString(value), nil, nil
}

func (m *meta) Export(tx *keyspace.Tx, out *rdb.Key, _ *error) (err error) {
	out.String, err = readValue(tx, &m.Key)
	return err
}

func (m *meta) NewChecker() keyspace.Checker { return &checker{want: m.Length} }

// checker compares the length of a string with its metadata.
type checker struct {
	want, length uint64
	found        bool
}

func (c *checker) Add(_ byte, _, value []byte) error {
	c.length, c.found = uint64(len(value)), true
	return nil
}

func (c *checker) Finish() error {
	var f keyspace.Findings
	f.That(c.found, "there is no value")
	f.Count("bytes", c.want, c.length)
	return f.First
}
