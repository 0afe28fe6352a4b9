package keyspace

import (
	"strings"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Type is the number of a data type.
type Type byte

// The numbers of all data types. They are stored, so none is ever changed or used again.
const (
	TypeStream Type = 1
	TypeString Type = 2
	TypeHash   Type = 3
	TypeZSet   Type = 4
	TypeList   Type = 5
	TypeSet    Type = 6
)

// DataType describes a data type to the code that works on keys of any type.
type DataType struct {
	Number Type
	// Name is the answer of TYPE.
	Name string
	// Commands are the commands on values of the type.
	Commands []*Command
	// Counted says that the census shows keys of the type. Their values implement [Counted].
	Counted bool

	// Kinds has a byte for each kind of record that a value may have (layout.go). The dump tool prints a record
	// without knowing its key, so the kinds must differ from those of other types. Digits are free; a test of package state checks that.
	Kinds string
	// MeteredKinds are the kinds whose reads step over the tombstones of earlier deletions. A script pays for these steps.
	// A type that scans a range in which it also deletes lists its kinds here, unless it keeps its tombstones out of the way.
	MeteredKinds string

	// Knows reports whether Decode reads a version of the metadata. If it is nil, the only version is [MetaVersion].
	Knows func(version byte) bool
	// Decode reads the bytes that [Value.AppendMeta] has written. It returns the Key that is embedded in a new value, and sets only
	// its field Value. ok is false if the bytes are damaged. The result must not share memory with meta.
	Decode func(version byte, meta []byte) (k *Key, ok bool)

	// Content returns the content of a key of this type. A small type returns its Value.
	Content func(k *Key) Content

	// PrintKey describes the key of a record for the dump tool.
	PrintKey RecordPrinter
	// PrintRecord describes the value of a record, or returns an error if it is damaged. rest is its key after the kind.
	PrintRecord func(kind byte, rest, value []byte) (string, error)
	// CheckRecord returns the error of PrintRecord, without the cost of quoting the bytes of clients.
	CheckRecord func(kind byte, rest, value []byte) error

	// Restorer is nil if the RDB format has no such type.
	Restorer *Restorer
}

func (t *DataType) knows(version byte) bool {
	if t.Knows == nil {
		return version == MetaVersion
	}
	return t.Knows(version)
}

// Restorer creates values of one type for RESTORE.
type Restorer struct {
	// Holds reports whether a decoded payload is of this type.
	Holds func(v *rdb.Value) bool
	// Check returns the refusal of a payload that commands could not have made, or that is too much work for one call.
	// maxString is Tx.MaxStringBytes.
	Check func(v *rdb.Value, maxString int) *resp.Value
	// Admit may be nil. It pays for the work of Check, and returns the refusal of RESTORE: checked, which is the result of
	// Check, or one that depends on the state.
	Admit func(tx *Tx, name []byte, v *rdb.Value, checked *resp.Value) (*resp.Value, error)
	// Create creates the key name, which is missing. A zero expireAtMS means no deadline.
	Create func(tx *Tx, name []byte, v *rdb.Value, expireAtMS int64) error
}

// Types is a table of data types.
type Types []*DataType

// Content returns the content of k, whose type must be in ts.
func (ts Types) Content(k *Key) Content { return ts.Of(k.Type).Content(k) }

// Of returns the type with a number, or nil.
func (ts Types) Of(n Type) *DataType {
	for _, t := range ts {
		if t.Number == n {
			return t
		}
	}
	return nil
}

// OfKind returns a type that has records of a kind, or nil.
func (ts Types) OfKind(kind byte) *DataType {
	for _, t := range ts {
		if strings.IndexByte(t.Kinds, kind) >= 0 {
			return t
		}
	}
	return nil
}

// Value is the part of a key that only its type understands. A method that takes a Tx pays for its work, and must pay the
// same on every replica.
type Value interface {
	// AppendMeta appends the type's own part of the metadata to b, and returns its version.
	AppendMeta(b []byte) (_ []byte, version byte)
	// PrintMeta describes that part for the dump tool. The text is empty, or begins with a blank.
	PrintMeta() string

	// RecordCount estimates the number of records from the metadata, whose own record counts too.
	RecordCount() uint64
	// EachRecord calls f on all records of the value, in any order, until f returns false or an error. key and value are valid
	// only during the call. COPY writes these records again under another prefix. See [RecordWalk].
	EachRecord(tx *Tx, f func(key, value []byte) (bool, error)) error
	// FewRecords returns the keys of all records of a value that is being removed, so that they can be deleted one by one.
	// It returns [ErrManyRecords] if a range tombstone is cheaper; see remove.go and [Collector].
	FewRecords(tx *Tx) ([][]byte, error)

	// Encoding returns the answer of OBJECT ENCODING.
	Encoding(tx *Tx) (string, error)
}

// Content is a value as a whole: its size, its form in the RDB format, and its consistency. That needs all that a data type
// knows, so a large type implements it above the package that stores its [Value].
type Content interface {
	// Size returns the bytes of all records, for MEMORY USAGE. It may estimate them from so many samples of each kind; zero
	// asks for the exact sum. See [Tx.Measure].
	Size(tx *Tx, samples int64) (uint64, error)

	// Dump returns the payload of DUMP, or a refusal. The error wraps rdb.ErrTooLarge if the value exceeds [Tx.DumpBudget].
	// A type that the RDB format lacks returns a refusal.
	Dump(tx *Tx) (payload []byte, refusal *resp.Value, err error)
	// Export fills in the value of out, whatever its size. Parts that are read lazily note their first error in walkErr.
	// A type that the RDB format lacks returns an error, so that no export is incomplete unnoticed.
	Export(tx *Tx, out *rdb.Key, walkErr *error) error

	// NewChecker returns the consistency check of the value.
	NewChecker() Checker
}

// Composite is a Value that caches decoded parts of itself, as a stream caches its consumer groups.
type Composite interface {
	// Parts returns the number of these parts. RecordCount need not include them.
	Parts() uint64
	// FlushParts writes the changed parts into b. It may use buf, and returns it for the next call.
	FlushParts(b kv.Batch, buf []byte) ([]byte, error)
}

// Sized is a Value whose metadata tell its size, so that a search for large keys need not look at its records.
type Sized interface {
	// RecordBytes returns the bytes of all records.
	RecordBytes() uint64
}

// Checker compares the records of one value with each other and with its metadata.
type Checker interface {
	// Add takes a record of one of the type's kinds. rest is its key after the kind. Records come in the order of their keys.
	Add(kind byte, rest, value []byte) error
	// Finish returns the first inconsistency, or nil.
	Finish() error
}
