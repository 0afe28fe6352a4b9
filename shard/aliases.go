package shard

import "millrace/shard/internal/format"

// The parts of a shard's formats that other packages use.
type (
	// Record is a decoded record, for readers of a log. A replica skips it if Raft has stored it under another term.
	Record = format.Record
	// RecordCall is one call of a Record. Its arguments are parts of the data that was read.
	RecordCall = format.Call
	// End is the end of the log of a shard that was split.
	End = format.End
)

var (
	// ErrRecord is returned for bytes that are not a record this version knows.
	ErrRecord = format.ErrRecord
	// ErrSnapshot is returned for a snapshot that is damaged, cut short, of another shard, or of an unknown format.
	ErrSnapshot = format.ErrSnapshot
	// ErrForeignState says that another shard's state is in the slots of a replica. Opening the replica would destroy that state.
	ErrForeignState = format.ErrForeignState
)

// ReadRecord decodes the data of a log item that is a command. The error is ErrRecord.
func ReadRecord(data []byte) (Record, error) { return format.DecodeRecord(data) }

// PrintRecord describes a record on one line. It shows the start of each argument, payloads included.
func PrintRecord(data []byte) string { return format.PrintRecord(data) }

// PrintSystem describes the key under which a shard's state keeps its applied index. ok is false for every other key.
func PrintSystem(key, value []byte) (text string, ok bool) { return format.PrintSystem(key, value) }

// CheckSystem returns why the value of the key with the applied index cannot be decoded, or nil. ok is false for every other key.
func CheckSystem(key, value []byte) (err error, ok bool) {
	ok, err = format.CheckSystem(key, value)
	return err, ok
}
