package stream

import (
	"encoding/hex"
	"math"
	"reflect"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// recordCase is a value of one kind of stored record, with its bytes.
type recordCase struct {
	name   string
	value  any
	encode func(v any) []byte
	decode func(b []byte) (any, error)
	hex    string
}

// headRecord returns the case for h as the metadata of the stream s.
func headRecord(name string, h *store.Head, hex string) recordCase {
	key := []byte("s")
	h.Name, h.Type, h.Value, h.Prefix = key, keyspace.TypeStream, h, keyspace.ValuePrefix(kv.Slot(key), h.Number)
	encode := func(v any) []byte { return v.(*store.Head).Key.Append(nil) }
	decode := func(b []byte) (any, error) {
		k, err := keyspace.Types{&Type}.DecodeKey(key, b)
		if err != nil {
			return nil, err
		}
		return k.Value, nil
	}
	return recordCase{name, h, encode, decode, hex}
}

// records holds one value of each kind of stored record, with its bytes. A change of the
// bytes needs a new version, and its reason in docs/design.
var records = []recordCase{
	headRecord("head", &store.Head{
		ExpireAtMS: 1 << 41, Modified: 77, Number: 70, Length: 3,
		Added: 200, Last: streamid.ID{MS: 1 << 40, Seq: 7}, MaxDeleted: streamid.ID{MS: 5, Seq: 0},
		First: streamid.ID{MS: 6, Seq: 1}, LastEntry: streamid.ID{MS: 1 << 40, Seq: 6}, GroupCount: 2, NextGID: 9, Pending: 4, Chunks: 2,
		Tail: store.Chunk{First: streamid.ID{MS: 6, Seq: 2}, Last: streamid.ID{MS: 1 << 40, Seq: 6}, Total: 5, Live: 2, Bytes: 300, Fields: 0x0102030405060708},
		IDMP: store.IDMPHead{Seconds: 100, MaxSize: 101, PIDs: 2, IIDs: 3, Added: 4, Duplicates: 5, NextSeq: 6, OldestSeq: 1, NewestMS: 77}, Held: store.HeldHead{UpTo: streamid.ID{MS: 7, Seq: 0}, LiveN: 3, Free: []store.Span{{From: streamid.ID{MS: 6, Seq: 1}, To: streamid.ID{MS: 6, Seq: 2}}}},
		Trimmed: store.TrimmedHead{Count: 300, From: streamid.ID{MS: 3, Seq: 1}},
	},
		"0103808080808080014d4603c80180808080802007050006018080808080200602090402060202808080808020060502ac02010203040506070864650203040506014d02"+
			"00000000000000070000000000000000030000000000000006000000000000000100000000000000060000000000000002ac020301"),
	headRecord("head with a fence", &store.Head{Fence: 300},
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000ac020000000000000000000000000000000000000000"),
	headRecord("head with a policy", &store.Head{AgendaMS: 1 << 41, Policy: &store.Policy{
		MaxLen: 2, MaxBytes: protocol.LimitOff, MaxAgeMS: 1002, FullBytes: 2000, Refs: 3,
		Own: protocol.RuleSet{MaxLen: 2, MaxBytes: protocol.LimitOff, Refs: 3}, Given: protocol.RuleSet{MaxLen: 7, MaxAgeMS: 1002, FullBytes: 2000, Refs: 1}, Trimmed: 300, TrimmedPending: 3,
		Sizes: store.SizesHead{Bytes: 5000, UpTo: streamid.Max}, Ages: store.AgesHead{On: true, Marks: []store.AgeMark{{First: streamid.ID{MS: 4, Seq: 1}, Last: streamid.ID{MS: 5, Seq: 1}, AtMS: 1 << 41}}},
	}},
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000808080808040010201000003010700ea07d00f01ac02038827ffffffffffffffffff01ffffffffffffffffff010204010501808080808040000000000000000000000000000000000000"),
	headRecord("head with deadlines of entries", &store.Head{
		Ends: store.EndsHead{Count: 300, First: store.EntryEnd{AtMS: 1000, ID: streamid.ID{MS: 5, Seq: 1}}, Sweep: store.EntryEnd{AtMS: 2000, ID: streamid.ID{MS: 6, Seq: 2}}, Again: true},
	},
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000000000ac02e8070501d00f0602010000000000000000000000000000000000"),
	headRecord("head with scheduled entries", &store.Head{
		Sched: store.SchedHead{Last: 5, Count: 4, Repeating: 3, Bytes: 2, StuckUntilMS: 1000, First: streamid.ID{MS: 6, Seq: 1}},
	},
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000000000000005040302e80706010000000000000000"),
	headRecord("empty head", &store.Head{},
		"01030000000000000000000000000000000000000002000000000000000000000000000000000000000000000000"),
	{"chunk", store.Chunk{First: streamid.ID{MS: 1, Seq: 2}, Last: streamid.ID{MS: 3, Seq: 4}, Total: 128, Live: 100, Bytes: 4000, Fields: math.MaxUint64},
		func(v any) []byte { c := v.(store.Chunk); return c.Append(nil) },
		func(b []byte) (any, error) { return store.DecodeChunk(streamid.ID{MS: 1, Seq: 2}, b) }, "020304800164a01fffffffffffffffff"},
	{"entry", [][]byte{[]byte("f"), []byte("v"), {}, []byte(strings.Repeat("x", 130))},
		func(v any) []byte { return protocol.AppendEntry(nil, v.([][]byte)) },
		func(b []byte) (any, error) { return protocol.EntryWords(b) },
		"020166017600820178787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878"},
	{"run", store.Run{CID: 1, Time: 1 << 40, Deliveries: 3, Start: streamid.ID{MS: 5, Seq: 1}, IDs: []streamid.ID{{MS: 5, Seq: 1}, {MS: 5, Seq: 300}, {MS: 7, Seq: 2}}},
		func(v any) []byte { r := v.(store.Run); return r.Append(nil) },
		func(b []byte) (any, error) {
			var r store.Run
			err := r.Decode(streamid.ID{MS: 5, Seq: 1}, b)
			return r, err
		}, "02018080808080200303000000ab020202"},
	{"group", store.Group{Name: []byte("g"), GID: 1, Delivered: streamid.ID{MS: 2, Seq: 3}, EntriesRead: -1, Pending: 4, Consumers: 5, NextCID: 6, Released: 7,
		MinPending: streamid.ID{MS: 8, Seq: 9}, MaxPending: streamid.ID{MS: 10, Seq: 11}, MinDue: 1 << 41, MinDueID: streamid.ID{MS: 10, Seq: 3}, Loose: 12, ClaimFrom: store.ClaimPlace{Due: 1 << 41, ID: streamid.ID{MS: 10, Seq: 4}},
		Leftovers: []store.Leftover{{CID: 2, Count: 300, From: streamid.ID{MS: 8, Seq: 9}}}},
		func(v any) []byte { g := v.(store.Group); return g.Encode() },
		func(b []byte) (any, error) {
			g, err := store.DecodeGroup([]byte("g"), b)
			if err != nil {
				return nil, err
			}
			return *g, nil
		},
		"030100000000000000020000000000000003010405060700000000000000080000000000000009000000000000000a000000000000000b8080808080" +
			"40000000000000000a00000000000000030c808080808040000000000000000a00000000000000040102ac0200000000000000080000000000000009"},
	{"consumer", store.Consumer{Name: []byte("c"), CID: 1, SeenMS: 1 << 40, ActiveMS: -1, Pending: 2, MinOwned: streamid.ID{MS: 3, Seq: 4}, Loose: 5},
		func(v any) []byte { c := v.(store.Consumer); return c.Encode() },
		func(b []byte) (any, error) {
			c, err := store.DecodeConsumer(b)
			if err != nil {
				return nil, err
			}
			return *c, nil
		}, "0101808080808040010200000000000000030000000000000004050163"},
	{"idempotent ID", store.IIDRecord{ID: streamid.ID{MS: 1, Seq: 2}, Seq: 3, RecordedMS: 1 << 40, LongPID: []byte("p")},
		func(v any) []byte { return v.(store.IIDRecord).Encode() },
		func(b []byte) (any, error) { return store.DecodeIID(&store.Head{}, b) }, "00000000000000010000000000000002038080808080400170"},
	{"producer", store.Producer{Count: 3, Oldest: 200},
		func(v any) []byte { return v.(store.Producer).Encode() },
		func(b []byte) (any, error) { return store.DecodeProducer(&store.Head{}, b) }, "03c801"},
}

func TestRecordBytes(t *testing.T) {
	for _, r := range records {
		b := r.encode(r.value)
		if got := hex.EncodeToString(b); got != r.hex {
			t.Errorf("%s is\n%s, not\n%s", r.name, got, r.hex)
		}
		v, err := r.decode(b)
		if err != nil || !reflect.DeepEqual(v, r.value) {
			t.Errorf("%s read back is %+v, %v", r.name, v, err)
		}
		for n := range b {
			if _, err := r.decode(b[:n]); err == nil {
				t.Errorf("%s cut to %d bytes is read without an error", r.name, n)
			}
		}
		if _, err := r.decode(append(b, 0)); err == nil {
			t.Errorf("%s with a byte too many is read without an error", r.name)
		}
		if _, versioned := r.value.([][]byte); versioned || r.name == "idempotent ID" || r.name == "producer" {
			continue
		}
		at := 0
		if strings.Contains(r.name, "head") {
			at = 1
		}
		newer := append([]byte(nil), b...)
		newer[at]++
		if r.name == "chunk" {
			newer[at] = store.CountedChunkVersion + 1
		}
		if _, err := r.decode(newer); err == nil {
			t.Errorf("%s of a newer version is read without an error", r.name)
		}
	}
}

// FuzzRecords reads arbitrary bytes as each kind of record. A value that can be read must be
// the same after it is written and read again.
func FuzzRecords(f *testing.F) {
	for _, r := range records {
		f.Add(r.encode(r.value))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, r := range records {
			v, err := r.decode(b)
			if err != nil {
				continue
			}
			again, err := r.decode(r.encode(v))
			if err != nil || !reflect.DeepEqual(v, again) {
				t.Errorf("%s: %+v is %+v, %v after it was written", r.name, v, again, err)
			}
		}
	})
}
