package streams

import (
	"encoding/hex"
	"math"
	"reflect"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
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
func headRecord(name string, h *Head, hex string) recordCase {
	key := []byte("s")
	h.Name, h.Type, h.Value, h.Prefix = key, keyspace.TypeStream, h, keyspace.ValuePrefix(kv.Slot(key), h.Number)
	encode := func(v any) []byte { return v.(*Head).Key.Append(nil) }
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
	headRecord("head", &Head{
		Key:   keyspace.Key{ExpireAtMS: 1 << 41, Modified: 77, Number: 70, Length: 3},
		Added: 200, Last: ID{1 << 40, 7}, MaxDeleted: ID{5, 0},
		First: ID{6, 1}, LastEntry: ID{1 << 40, 6}, GroupCount: 2, NextGID: 9, Pending: 4, Chunks: 2,
		Tail: chunk{First: ID{6, 2}, Last: ID{1 << 40, 6}, Total: 5, Live: 2, Bytes: 300, Fields: 0x0102030405060708},
		IDMP: idmpHead{100, 101, 2, 3, 4, 5, 6, 1, 77}, held: heldHead{upTo: ID{7, 0}, liveN: 3, free: []span{{ID{6, 1}, ID{6, 2}}}},
		trimmed: trimmedHead{count: 300, from: ID{3, 1}},
	},
		"0103808080808080014d4603c80180808080802007050006018080808080200602090402060202808080808020060502ac02010203040506070864650203040506014d02"+
			"00000000000000070000000000000000030000000000000006000000000000000100000000000000060000000000000002ac020301"),
	headRecord("head with a fence", &Head{Fence: 300},
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000ac020000000000000000000000000000000000000000"),
	headRecord("head with a policy", &Head{AgendaMS: 1 << 41, policy: &policy{
		ruleSet: ruleSet{maxLen: 2, maxBytes: limitOff, maxAgeMS: 1002, fullBytes: 2000, refs: 3},
		own:     ruleSet{maxLen: 2, maxBytes: limitOff, refs: 3}, given: ruleSet{maxLen: 7, maxAgeMS: 1002, fullBytes: 2000, refs: 1}, trimmed: 300, trimmedPending: 3,
		sizes: sizesHead{bytes: 5000, upTo: MaxID}, ages: agesHead{on: true, marks: []ageMark{{ID{4, 1}, ID{5, 1}, 1 << 41}}},
	}},
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000808080808040010201000003010700ea07d00f01ac02038827ffffffffffffffffff01ffffffffffffffffff010204010501808080808040000000000000000000000000000000000000"),
	headRecord("head with deadlines of entries", &Head{
		ends: endsHead{count: 300, first: entryEnd{1000, ID{5, 1}}, sweep: entryEnd{2000, ID{6, 2}}, again: true},
	},
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000000000ac02e8070501d00f0602010000000000000000000000000000000000"),
	headRecord("head with scheduled entries", &Head{
		sched: schedHead{last: 5, count: 4, repeating: 3, bytes: 2, stuckUntilMS: 1000, first: ID{6, 1}},
	},
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000000000000005040302e80706010000000000000000"),
	headRecord("empty head", &Head{},
		"01030000000000000000000000000000000000000002000000000000000000000000000000000000000000000000"),
	{"chunk", chunk{First: ID{1, 2}, Last: ID{3, 4}, Total: 128, Live: 100, Bytes: 4000, Fields: math.MaxUint64},
		func(v any) []byte { c := v.(chunk); return c.append(nil) },
		func(b []byte) (any, error) { return decodeChunk(ID{1, 2}, b) }, "020304800164a01fffffffffffffffff"},
	{"entry", [][]byte{[]byte("f"), []byte("v"), {}, []byte(strings.Repeat("x", 130))},
		func(v any) []byte { return appendEntry(nil, v.([][]byte)) },
		func(b []byte) (any, error) { return entryWords(b) },
		"020166017600820178787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878"},
	{"run", run{pendingEntry: pendingEntry{cid: 1, time: 1 << 40, deliveries: 3}, start: ID{5, 1}, ids: []ID{{5, 1}, {5, 300}, {7, 2}}},
		func(v any) []byte { r := v.(run); return r.append(nil) },
		func(b []byte) (any, error) {
			var r run
			err := r.decode(ID{5, 1}, b)
			return r, err
		}, "02018080808080200303000000ab020202"},
	{"group", group{name: []byte("g"), gid: 1, delivered: ID{2, 3}, entriesRead: -1, pending: 4, consumers: 5, nextCID: 6, released: 7,
		minPending: ID{8, 9}, maxPending: ID{10, 11}, minDue: 1 << 41, minDueID: ID{10, 3}, loose: 12, claimFrom: claimPlace{1 << 41, ID{10, 4}},
		leftovers: []leftover{{cid: 2, count: 300, from: ID{8, 9}}}},
		func(v any) []byte { g := v.(group); return g.encode() },
		func(b []byte) (any, error) {
			g, err := decodeGroup([]byte("g"), b)
			if err != nil {
				return nil, err
			}
			return *g, nil
		},
		"030100000000000000020000000000000003010405060700000000000000080000000000000009000000000000000a000000000000000b8080808080" +
			"40000000000000000a00000000000000030c808080808040000000000000000a00000000000000040102ac0200000000000000080000000000000009"},
	{"consumer", consumer{name: []byte("c"), cid: 1, seenMS: 1 << 40, activeMS: -1, pending: 2, minOwned: ID{3, 4}, loose: 5},
		func(v any) []byte { c := v.(consumer); return c.encode() },
		func(b []byte) (any, error) {
			c, err := decodeConsumer(b)
			if err != nil {
				return nil, err
			}
			return *c, nil
		}, "0101808080808040010200000000000000030000000000000004050163"},
	{"idempotent ID", iidRecord{id: ID{1, 2}, seq: 3, recordedMS: 1 << 40, longPID: []byte("p")},
		func(v any) []byte { return v.(iidRecord).encode() },
		func(b []byte) (any, error) { return decodeIID(&Head{}, b) }, "00000000000000010000000000000002038080808080400170"},
	{"producer", producer{count: 3, oldest: 200},
		func(v any) []byte { return v.(producer).encode() },
		func(b []byte) (any, error) { return decodeProducer(&Head{}, b) }, "03c801"},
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
			newer[at] = countedChunkVersion + 1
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
