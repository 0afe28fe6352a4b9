package format

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/format/growth"
	"millrace/internal/protocol/call"
)

func words(s ...string) (argv [][]byte) {
	for _, w := range s {
		argv = append(argv, []byte(w))
	}
	return argv
}

// The bytes of a record are kept on disk and read by other versions, so they must not
// change by accident.
func TestRecordGolden(t *testing.T) {
	b := AppendHeader(nil, Record{Origin: 0x0102030405060708, Seq: 9, Term: 3, NowMS: 1_700_000_000_123}, 2)
	b = AppendCall(b, Call{Commands: [][][]byte{words("XADD", "s", "*", "a", "")}})
	b = AppendCall(b, Call{Multi: true, Commands: [][][]byte{words("SET", "x", strings.Repeat("y", 130)), words("GET", "x")}})
	const want = "01" + "0102030405060708" + "0000000000000009" + "0000000000000003" + "0000018bcfe5687b" + "00000002" +
		"00" + "01" + "05" + "0458414444" + "0173" + "012a" + "0161" + "00" +
		"01" + "02" + "03" + "03534554" + "0178" + "8201"
	got := hex.EncodeToString(b)
	if !strings.HasPrefix(got, want) || !strings.HasSuffix(got, "02"+"03474554"+"0178") {
		t.Fatalf("bytes\n%s\nwant\n%s…", got, want)
	}
	const line = `origin=0102030405060708 seq=9 term=3 now=1700000000123 ["XADD" "s" "*" "a" ""] multi ["SET" "x" "yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy"…130] ["GET" "x"]`
	if got := PrintRecord(b); got != line {
		t.Fatalf("printed\n%s\nwant\n%s", got, line)
	}
	b = AppendCall(nil, Call{Proto: 3, Sender: 1, Serial: 2, Commands: [][][]byte{words("A")}})
	if got := hex.EncodeToString(b); got != "04"+"03"+"0000000000000001"+"0000000000000002"+"01"+"01"+"0141" {
		t.Fatalf("a call with a request ID: %s", got)
	}
	first := AppendHeader(nil, Record{Origin: 1, Seq: 1, Term: 2, NowMS: 5}, 0)
	if got := PrintRecord(first); got != "origin=0000000000000001 seq=1 term=2 now=5 (new term)" {
		t.Fatalf("printed %s", got)
	}
}

func TestRecordWithGrowthLimit(t *testing.T) {
	c := &call.Call{Cmds: [][][]byte{words("A")}, Tag: &growth.Tag{Limit: growth.Limit{Bytes: 5, MoveBytes: 300}}}
	b := AppendCall(nil, CallOf(c))
	if got := hex.EncodeToString(b); got != "40"+"05"+"ac02"+"01"+"01"+"0141" || CallSize(c) != len(b) {
		t.Fatalf("bytes %s, size %d", got, CallSize(c))
	}
	if got := PrintRecord(append(AppendHeader(nil, Record{Level: level.GrowthLimits}, 1), b...)); !strings.HasSuffix(got, `growth=5/300 ["A"]`) {
		t.Errorf("printed %s", got)
	}
	if _, err := DecodeRecord(append(AppendHeader(nil, Record{Level: level.Five}, 1), b...)); !errors.Is(err, ErrRecord) {
		t.Errorf("at level 5: %v", err)
	}
}

func TestRecordRefused(t *testing.T) {
	good := AppendCall(AppendHeader(nil, Record{}, 1), Call{Commands: [][][]byte{words("A", "b")}})
	if _, err := DecodeRecord(good); err != nil {
		t.Fatal(err)
	}
	head := func(calls int) []byte { return AppendHeader(nil, Record{}, calls) }
	for name, b := range map[string][]byte{
		"empty":          {},
		"format":         append([]byte{99}, good[1:]...),
		"header":         good[:RecordHeaderLen-1],
		"no call":        head(1),
		"many calls":     head(1 << 30),
		"flags":          append(head(1), 0x80, 1, 1, 0),
		"request ID":     append(head(1), 4, 2, 1, 1, 0),
		"no commands":    append(head(1), 0, 0),
		"no words":       append(head(1), 0, 1, 0),
		"long word":      append(head(1), 0, 1, 1, 5, 'a'),
		"endless number": append(head(1), 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1),
		"huge number":    append(head(1), 0, 0xff, 0xff, 0xff, 0xff, 0x7f),
		"trailing":       append(bytes.Clone(good), 0),
		"cut":            good[:len(good)-1],
	} {
		if _, err := DecodeRecord(b); !errors.Is(err, ErrRecord) {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.HasPrefix(PrintRecord(b), "?") {
			t.Errorf("%s: printed %s", name, PrintRecord(b))
		}
	}
}

// Records that use the same memory one after another are read as if each had its own. The memory
// keeps no record's data, and that of a large record is given back.
func TestRecordMemory(t *testing.T) {
	var m Decoder
	for _, n := range []int{5, 1, 3, 0, keptArgs + 1, 2} {
		argv := words(slices.Repeat([]string{"w"}, n+1)...)
		b := AppendHeader(nil, Record{Seq: 1}, 2)
		b = AppendCall(b, Call{Multi: true, Commands: [][][]byte{argv, words("GET", "x")}})
		b = AppendCall(b, Call{Commands: [][][]byte{argv[:1]}})
		r, err := m.Decode(b)
		if err != nil || !bytes.Equal(encodeAgain(r), b) {
			t.Fatalf("%d words: %v", n, err)
		}
		m.Release()
		for _, w := range m.args[:cap(m.args)] {
			if w != nil {
				t.Fatalf("%d words: %q is still in memory", n, w)
			}
		}
		if cap(m.args) > keptArgs {
			t.Errorf("%d words: room for %d is kept", n, cap(m.args))
		}
	}
	b := benchRecord(nil, benchCalls())
	if n := testing.AllocsPerRun(20, func() { _, _ = m.Decode(b) }); n != 0 {
		t.Errorf("%v allocations for a record like the one before", n)
	}
}

// encodeAgain encodes the record that DecodeRecord has read.
func encodeAgain(r Record) []byte {
	b := AppendHeader(nil, r, len(r.Calls))
	for _, c := range r.Calls {
		b = AppendCall(b, c)
	}
	return b
}

func TestStampedAfter(t *testing.T) {
	for _, c := range []struct {
		name   string
		record Record
		want   bool
	}{
		{"at the time", Record{Term: 2, NowMS: 9000}, false},
		{"later", Record{Term: 2, NowMS: 9001}, true},
		{"of another term", Record{Term: 1, NowMS: 9001}, false},
		{"a jump is no stamp", Record{Level: 4, Term: 2, NowMS: 8000, JumpMS: 9001}, false},
		{"cut at the time", Record{Level: 4, Term: 2, NowMS: 8000, CutMS: 9000, JumpMS: 9001}, false},
		{"cut later", Record{Level: 4, Term: 2, NowMS: 8000, CutMS: 9001, JumpMS: 5}, true},
	} {
		data := AppendHeader(nil, c.record, 0)
		if got := StampedAfter(&raft.Log{Term: 2, Data: data}, 9000); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
		if r, err := DecodeRecord(data); err != nil || r.CutMS != c.record.CutMS || r.JumpMS != c.record.JumpMS {
			t.Errorf("%s: decoded as %+v, %v", c.name, r, err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(AppendHeader(nil, Record{Level: 6, NowMS: 9000, ResetsTime: true}, 0))
	f.Add(AppendHeader(nil, Record{Level: 7, NowMS: 9000, JumpMS: 4000, Unmeasured: true}, 0))
	f.Add(AppendHeader(nil, Record{Level: 4, NowMS: 9000, CutMS: 9500, JumpMS: 2000}, 0))
	f.Add(AppendHeader(nil, Record{}, 0))
	f.Add(AppendCall(AppendHeader(nil, Record{Level: 4, NowMS: 9000, JumpMS: 2000}, 1), Call{Commands: [][][]byte{words("A")}}))
	f.Add(AppendCall(AppendHeader(nil, Record{}, 1), Call{Proto: 3, Sender: 1, Serial: 2, Commands: [][][]byte{words("A")}}))
	f.Add(AppendCall(AppendHeader(nil, Record{Origin: 1, Seq: 2, Term: 3, NowMS: -4}, 1), Call{Multi: true, Commands: [][][]byte{words("XADD", "s", "*", "f", "v"), words("")}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRecord(b)
		_ = PrintRecord(b)
		if err != nil {
			if !errors.Is(err, ErrRecord) {
				t.Fatal(err)
			}
			return
		}
		again := encodeAgain(r)
		r2, err := DecodeRecord(again)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(again, encodeAgain(r2)) {
			t.Fatalf("%x became %x", again, encodeAgain(r2))
		}
		size := RecordHeaderLen
		if r.JumpMS != 0 {
			size += 8
		}
		if r.CutMS != 0 {
			size += 8
		}
		for _, c := range r.Calls {
			sent := call.Call{Cmds: c.Commands, Multi: c.Multi}
			if c.Proto != 0 {
				sent.RequestID = new(c.RequestID(r.Term))
			}
			size += CallSize(&sent)
		}
		if size != len(again) {
			t.Fatalf("size %d, counted %d", len(again), size)
		}
		if origin, seq, ok := RecordOrigin(b); !ok || origin != r.Origin || seq != r.Seq {
			t.Fatalf("origin %d %d %v", origin, seq, ok)
		}
	})
}

// Nodes of different versions send snapshots to each other.
func TestSnapHeaderGolden(t *testing.T) {
	h := SnapshotHeader{
		Level: 2, Shard: 7, FirstSlot: 1, LastSlot: 2, Applied: Position{Index: 3, Term: 4, ClockMS: 5, Shard: 7},
		Files: []SnapshotFile{{Size: 6, Sum: [32]byte{0xab}}},
	}
	want := "4d52534e" + "02" + "00000007" + "0001" + "0002" + "0000000000000003" + "0000000000000004" + "0000000000000005" + "00000001" +
		"0000000000000006" + "ab" + strings.Repeat("00", 31) + "336eae06"
	if got := hex.EncodeToString(h.Encode()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func FuzzSnapHeader(f *testing.F) {
	h := SnapshotHeader{Shard: 7, FirstSlot: 1, LastSlot: 2, Applied: Position{Index: 3, Term: 4, ClockMS: 5, Shard: 7}, Files: []SnapshotFile{{Size: 6}, {Size: 7}}}
	f.Add(h.Encode())
	f.Add((&SnapshotHeader{}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := SnapshotHeaderLen(b)
		if err != nil || n == 0 || n > len(b) {
			return
		}
		h, err := DecodeSnapshotHeader(b[:n])
		if err != nil {
			return
		}
		if got := h.Encode(); !bytes.Equal(got, b[:n]) {
			t.Fatalf("%x became %x", b[:n], got)
		}
	})
}

func TestAppliedGolden(t *testing.T) {
	a := Position{Index: 0x0102, Term: 3, ClockMS: 1_700_000_000_123, Shard: 7}
	if got := hex.EncodeToString(a.Encode()); got != "02"+"0000000000000102"+"0000000000000003"+"0000018bcfe5687b"+"00000007" {
		t.Fatal(got)
	}
	if back, err := DecodePosition(a.Encode()); err != nil || back != a {
		t.Fatal(back, err)
	}
	if _, err := DecodePosition([]byte{2}); err == nil {
		t.Fatal("no error")
	}
}

func TestTrialNeedsItsLevel(t *testing.T) {
	for recordLevel, readable := range map[uint8]bool{5: false, 6: true} {
		r, err := DecodeRecord(AppendCall(AppendHeader(nil, Record{Level: recordLevel}, 1), Call{Trial: true, Commands: [][][]byte{words("A")}}))
		if (err == nil && r.Calls[0].Trial) != readable {
			t.Errorf("level %d: %+v, %v", recordLevel, r, err)
		}
	}
}
