package streams

import (
	"slices"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Type is the data type of streams.
var Type = keyspace.DataType{
	Number:   keyspace.TypeStream,
	Name:     "stream",
	Commands: commands,
	Counted:  true,
	Kinds: string([]byte{
		kindEntry, kindHoles, kindGaps, kindChunk, kindEnd, kindNewest, kindLayout, kindScheduled, kindRepeating,
		kindGroup, kindName, kindConsumer, kindPending, kindOwned, kindDue, kindOrder, kindRetry,
		kindIID, kindIIDOrder, kindIIDAge, kindProducer,
	}),
	Knows:       knownHead,
	Decode:      decodeHead,
	Content:     func(k *keyspace.Key) keyspace.Content { return content{headOf(k)} },
	PrintKey:    printValueKey,
	PrintRecord: printValueRecord,
	CheckRecord: checkValueRecord,
	Restorer: &keyspace.Restorer{
		Holds: func(v *rdb.Value) bool { return v.Stream != nil },
		Check: func(v *rdb.Value, _ int) *resp.Value { return checkRestoredStream(v.Stream) },
		Admit: func(tx *keyspace.Tx, name []byte, v *rdb.Value, checked *resp.Value) (*resp.Value, error) {
			return txOf(tx).admitRestored(name, v.Stream, checked)
		},
		Create: func(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
			return txOf(tx).restoreStream(name, v.Stream, expireAtMS)
		},
	},
}

var commands = slices.Concat(
	retentionCommandList, entriesCommandList, groupsCommandList, dumpCommandList, tierCommandList, partitionsCommandList, inspectCommandList, feedCommandList,
	[]*keyspace.Command{&dueCmd},
)

// RecordCount estimates the number of records. It takes all runs of pending entries for full ones.
func (h *Head) RecordCount() uint64 {
	return 1 + h.Length + h.ends.count + h.sched.count + h.sched.repeating + h.compaction.keys + h.trimmed.count + 3*(h.Pending/maxRun) + 2*h.IDMP.IIDs
}

// EachRecord calls f on all records but the head, and leaves out trimmed entries.
func (h *Head) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	return txOf(tx).eachRecord(h, f)
}

// FewRecords returns the keys of all records but the head, or keyspace.ErrManyRecords.
func (h *Head) FewRecords(tx *keyspace.Tx) ([][]byte, error) { return txOf(tx).fewRecords(h) }

// Encoding returns the answer of OBJECT ENCODING.
func (*Head) Encoding(*keyspace.Tx) (string, error) { return "stream", nil }

// content implements keyspace.Content for a stream.
type content struct{ h *Head }

// Size returns the bytes of the records in the shard. With samples above zero it estimates them.
func (c content) Size(tx *keyspace.Tx, samples int64) (uint64, error) {
	if samples > 0 {
		return txOf(tx).sampleRecords(c.h, samples)
	}
	return txOf(tx).measureRecords(c.h)
}

// Dump returns the payload of DUMP. It refuses a stream with cold entries.
func (c content) Dump(tx *keyspace.Tx) ([]byte, *resp.Value, error) {
	if c.h.hasCold() {
		return nil, notWithCold("DUMP"), nil
	}
	s, err := txOf(tx).dumpStream(c.h)
	if err != nil {
		return nil, nil, err
	}
	return rdb.EncodeStream(s), nil, nil
}

// Export fills in out. The entries are read only when the caller ranges over out.Chunks.
func (c content) Export(tx *keyspace.Tx, out *rdb.Key, walkErr *error) error {
	return txOf(tx).export(c.h, out, walkErr)
}

// NewChecker returns the consistency check of the stream.
func (c content) NewChecker() keyspace.Checker { return newValueCheck(c.h) }
