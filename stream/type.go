package stream

import (
	"slices"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/feed"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/inspect"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/rdb"
)

// Type is the data type of streams.
var Type = keyspace.DataType{
	Number:   keyspace.TypeStream,
	Name:     "stream",
	Commands: commands,
	Counted:  true,
	Kinds: string([]byte{
		store.KindEntry, store.KindHoles, store.KindGaps, store.KindChunk, store.KindEnd, store.KindNewest,
		store.KindLayout, store.KindScheduled, store.KindRepeating,
		store.KindGroup, store.KindName, store.KindConsumer, store.KindPending, store.KindOwned, store.KindDue, store.KindOrder, store.KindRetry,
		store.KindIID, store.KindIIDOrder, store.KindIIDAge, store.KindProducer,
	}),
	Knows:       store.KnownHead,
	Decode:      store.DecodeHead,
	Content:     func(k *keyspace.Key) keyspace.Content { return content{store.HeadOf(k)} },
	PrintKey:    store.PrintValueKey,
	PrintRecord: inspect.PrintValueRecord,
	CheckRecord: inspect.CheckValueRecord,
	Restorer: &keyspace.Restorer{
		Holds: func(v *rdb.Value) bool { return v.Stream != nil },
		Check: func(v *rdb.Value, _ int) *resp.Value { return dump.CheckRestored(v.Stream) },
		Admit: func(tx *keyspace.Tx, name []byte, v *rdb.Value, checked *resp.Value) (*resp.Value, error) {
			return dump.AdmitRestored(store.TxOf(tx), name, v.Stream, checked)
		},
		Create: func(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
			return dump.RestoreStream(store.TxOf(tx), name, v.Stream, expireAtMS)
		},
	},
}

// commands lists the commands of all packages of the stack.
var commands = slices.Concat(
	retention.Commands, entries.Commands, groups.Commands, dump.Commands, tier.Commands, partitions.Commands, inspect.Commands, feed.Commands,
	[]*keyspace.Command{&dueCmd, &remainsCmd, &purgeCmd, &purgeRestCmd},
)

// content implements keyspace.Content for a stream.
type content struct{ h *store.Head }

// Size returns the bytes of the records in the shard. With samples above zero it estimates them.
func (c content) Size(tx *keyspace.Tx, samples int64) (uint64, error) {
	if samples > 0 {
		return inspect.SampleRecords(store.TxOf(tx), c.h, samples)
	}
	return inspect.MeasureRecords(store.TxOf(tx), c.h)
}

// Dump returns the payload of DUMP. It refuses a stream with cold entries.
func (c content) Dump(tx *keyspace.Tx) ([]byte, *resp.Value, error) {
	if c.h.HasCold() {
		return nil, entries.RefuseWithCold("DUMP"), nil
	}
	s, err := dump.Stream(store.TxOf(tx), c.h)
	if err != nil {
		return nil, nil, err
	}
	return rdb.EncodeStream(s), nil, nil
}

// Export fills in out. The entries are read only when the caller ranges over out.Chunks.
func (c content) Export(tx *keyspace.Tx, out *rdb.Key, walkErr *error) error {
	return dump.Export(store.TxOf(tx), c.h, out, walkErr)
}

// NewChecker returns the consistency check of the stream.
func (c content) NewChecker() keyspace.Checker { return inspect.NewValueCheck(c.h) }
