package stream

import (
	"encoding/hex"
	"math"
	"reflect"
	"strings"
	"testing"

	"millrace/kv"
)

// records holds one value of each kind of stored record, with its bytes. A change of the
// bytes needs a new version, and its reason in docs/design.
var records = []struct {
	name   string
	value  any
	encode func(v any) []byte
	decode func(b []byte) (any, error)
	hex    string
}{
	{"head", Head{
		Name: []byte("s"), Type: TypeStream, ExpireAtMS: 1 << 41, Modified: 77, Number: 70, Length: 3, Added: 200, Last: ID{1 << 40, 7}, MaxDeleted: ID{5, 0},
		First: ID{6, 1}, LastEntry: ID{1 << 40, 6}, GroupCount: 2, NextGID: 9, Pending: 4, Chunks: 2,
		Tail: chunk{First: ID{6, 2}, Last: ID{1 << 40, 6}, Total: 5, Live: 2, Bytes: 300, Fields: 0x0102030405060708},
		IDMP: idmpHead{100, 101, 2, 3, 4, 5, 6, 1, 77}, held: heldHead{upTo: ID{7, 0}, liveN: 3, free: []span{{ID{6, 1}, ID{6, 2}}}},
		trimmed: trimmedHead{count: 300, from: ID{3, 1}},
		prefix:  valuePrefix(kv.Slot([]byte("s")), 70),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, func(b []byte) (any, error) {
		h, err := decodeHead([]byte("s"), b)
		if err != nil {
			return nil, err
		}
		return *h, nil
	},
		"0103808080808080014d4603c80180808080802007050006018080808080200602090402060202808080808020060502ac02010203040506070864650203040506014d02" +
			"00000000000000070000000000000000030000000000000006000000000000000100000000000000060000000000000002ac020301"},
	{"head with a fence", Head{Name: []byte("s"), Type: TypeStream, Fence: 300, prefix: valuePrefix(kv.Slot([]byte("s")), 0)},
		func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead,
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000ac020000000000000000000000000000000000000000"},
	{"head with a policy", Head{Name: []byte("s"), Type: TypeStream, AgendaMS: 1 << 41, policy: &policy{
		ruleSet: ruleSet{maxLen: 2, maxBytes: limitOff, maxAgeMS: 1002, fullBytes: 2000, refs: 3},
		own:     ruleSet{maxLen: 2, maxBytes: limitOff, refs: 3}, given: ruleSet{maxLen: 7, maxAgeMS: 1002, fullBytes: 2000, refs: 1}, trimmed: 300, trimmedPending: 3,
		sizes: sizesHead{bytes: 5000, upTo: MaxID}, ages: agesHead{on: true, marks: []ageMark{{ID{4, 1}, ID{5, 1}, 1 << 41}}},
	}, prefix: valuePrefix(kv.Slot([]byte("s")), 0)},
		func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead,
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000808080808040010201000003010700ea07d00f01ac02038827ffffffffffffffffff01ffffffffffffffffff010204010501808080808040000000000000000000000000000000000000"},
	{"head with deadlines of entries", Head{
		Name: []byte("s"), Type: TypeStream, ends: endsHead{count: 300, first: entryEnd{1000, ID{5, 1}}, sweep: entryEnd{2000, ID{6, 2}}, again: true},
		prefix: valuePrefix(kv.Slot([]byte("s")), 0),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead,
		"01040000000000000000000000000000000000000002000000000000000000000000000000000000000000000000000000ac02e8070501d00f0602010000000000000000000000000000000000"},
	{"head with scheduled entries", Head{
		Name: []byte("s"), Type: TypeStream, sched: schedHead{last: 5, count: 4, repeating: 3, bytes: 2, stuckUntilMS: 1000, first: ID{6, 1}},
		prefix: valuePrefix(kv.Slot([]byte("s")), 0),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead,
		"0104000000000000000000000000000000000000000200000000000000000000000000000000000000000000000000000000000005040302e80706010000000000000000"},
	{"head of a string", Head{
		Name: []byte("s"), Type: TypeString, ExpireAtMS: 1 << 41, Modified: 77, Number: 70, Length: 300, prefix: valuePrefix(kv.Slot([]byte("s")), 70),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, func(b []byte) (any, error) {
		h, err := decodeHead([]byte("s"), b)
		if err != nil {
			return nil, err
		}
		return *h, nil
	}, "0203808080808080014d46ac02"},
	{"head of a hash", Head{
		Name: []byte("s"), Type: TypeHash, ExpireAtMS: 1 << 41, Modified: 77, Number: 70, Length: 300, Added: 400, Elements: elementsHead{Large: true},
		prefix: valuePrefix(kv.Slot([]byte("s")), 70),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead, "0303808080808080014d46ac02900301"},
	{"head of a sorted set", Head{
		Name: []byte("s"), Type: TypeZSet, Modified: 77, Number: 70, Length: 2, Added: 3,
		Elements: elementsHead{Least: appendScored(nil, -1, []byte("a")), Greatest: appendScored(nil, 2.5, []byte("b")), Loose: 5},
		prefix:   valuePrefix(kv.Slot([]byte("s")), 70),
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead, "0403004d460203000509400fffffffffffff6109c00400000000000062"},
	{"head of a list", Head{
		Name: []byte("s"), Type: TypeList, Modified: 77, Number: 70, Length: 3, prefix: valuePrefix(kv.Slot([]byte("s")), 70),
		list: listHead{ends: [2]int64{-2, 5}, outer: [2]int64{1, 0}, gapped: [2]int64{-1, 5}},
	}, func(v any) []byte { h := v.(Head); return h.append(nil) }, decodeTestHead, "0503004d4603030a0200010a"},
	{"element of a list", listElement{position: -1, gaps: [2]int64{0, 300}, value: []byte("a")},
		func(v any) []byte { e := v.(listElement); return e.append(nil) }, func(b []byte) (any, error) { return decodeListElement(-1, b) }, "0100ac020161"},
	{"score", 2.5, func(v any) []byte { return appendScore(nil, v.(float64)) }, func(b []byte) (any, error) { return decodeScore(b) }, "01c004000000000000"},
	{"empty head", Head{Name: []byte("s"), Type: TypeStream, prefix: valuePrefix(kv.Slot([]byte("s")), 0)},
		func(v any) []byte { h := v.(Head); return h.append(nil) }, func(b []byte) (any, error) {
			h, err := decodeHead([]byte("s"), b)
			if err != nil {
				return nil, err
			}
			return *h, nil
		},
		"01030000000000000000000000000000000000000002000000000000000000000000000000000000000000000000"},
	{"chunk", chunk{First: ID{1, 2}, Last: ID{3, 4}, Total: 128, Live: 100, Bytes: 4000, Fields: math.MaxUint64},
		func(v any) []byte { c := v.(chunk); return c.append(nil) },
		func(b []byte) (any, error) { return decodeChunk(ID{1, 2}, b) }, "020304800164a01fffffffffffffffff"},
	{"entry", [][]byte{[]byte("f"), []byte("v"), {}, []byte(strings.Repeat("x", 130))},
		func(v any) []byte { return appendEntry(nil, v.([][]byte)) },
		func(b []byte) (any, error) { return entryWords(b) },
		"020166017600820178787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878" +
			"787878787878787878787878787878787878"},
	{"system", system{keys: 300, modified: 5, settings: settings{100, 4096, 100, 200, 30}, deadlines: timetable{count: 3, firstMS: 1 << 41}, cleanups: 2},
		func(v any) []byte { s := v.(system); return s.encode() },
		func(b []byte) (any, error) {
			s, err := decodeSystem(b)
			if err != nil {
				return nil, err
			}
			return *s, nil
		}, "03000000000000012c000000000000000564802064c8010380808080804002"},
	{"system with an agenda", system{keys: 300, settings: settings{100, 4096, 100, 200, 30}, agenda: timetable{count: 3, firstMS: 1 << 41}},
		func(v any) []byte { s := v.(system); return s.encode() },
		func(b []byte) (any, error) {
			s, err := decodeSystem(b)
			if err != nil {
				return nil, err
			}
			return *s, nil
		}, "04000000000000012c000000000000000064802064c8010000000380808080804000"},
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

func decodeTestHead(b []byte) (any, error) {
	h, err := decodeHead([]byte("s"), b)
	if err != nil {
		return nil, err
	}
	return *h, nil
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
		if _, err := r.decode(newer); err == nil {
			t.Errorf("%s of a newer version is read without an error", r.name)
		}
	}
}

// FuzzRecords reads arbitrary bytes as each kind of record. A value that can be read must be
// the same after it is written and read again. Printing must never panic.
func FuzzRecords(f *testing.F) {
	for _, r := range records {
		f.Add(r.encode(r.value), []byte{0, 1, 0, 1, 's'})
	}
	f.Fuzz(func(t *testing.T, b, key []byte) {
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
		if PrintRecord(key, b) == "" {
			t.Error("nothing printed")
		}
		for _, kind := range []byte("vexngicpqtdfwuhms") {
			PrintRecord(append(append(valuePrefix(1, 2), kind), key...), b)
		}
	})
}
