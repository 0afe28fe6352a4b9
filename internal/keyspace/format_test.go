package keyspace

import (
	"encoding/hex"
	"reflect"
	"testing"
)

// systemRecords holds system records with their bytes. A change of the bytes needs a new version, and its reason in docs/design.
var systemRecords = []struct {
	name  string
	value System
	hex   string
}{
	{"system", System{Keys: 300, Modified: 5, Settings: Settings{100, 4096, 100, 200, 30}, Deadlines: TimeIndex{Count: 3, FirstMS: 1 << 41}, Cleanups: 2},
		"03000000000000012c000000000000000564802064c8010380808080804002"},
	{"system with an agenda", System{Keys: 300, Settings: Settings{100, 4096, 100, 200, 30}, Agenda: TimeIndex{Count: 3, FirstMS: 1 << 41}},
		"04000000000000012c000000000000000064802064c8010000000380808080804000"},
	{"system that counts jumps", System{Settings: Settings{100, 4096, 100, 200, 30}, Level: 4, CountsJumps: true, JumpedMS: 300},
		"850000000000000000000000000000000064802064c80100000000000004ac02"},
	{"system whose time was reset", System{Settings: Settings{100, 4096, 100, 200, 30}, Level: 6, Reset: TimeReset{PeakMS: 300, FromMS: 200, Leases: true, Cursor: "c"}},
		"0d0000000000000000000000000000000064802064c80100000000000006ac02c80101000163"},
}

func TestSystemBytes(t *testing.T) {
	for _, r := range systemRecords {
		b := r.value.Encode()
		if got := hex.EncodeToString(b); got != r.hex {
			t.Errorf("%s is\n%s, not\n%s", r.name, got, r.hex)
		}
		if s, err := decodeSystem(b); err != nil || !reflect.DeepEqual(*s, r.value) {
			t.Errorf("%s read back is %+v, %v", r.name, s, err)
		}
		for n := range b {
			if _, err := decodeSystem(b[:n]); err == nil {
				t.Errorf("%s cut to %d bytes is read without an error", r.name, n)
			}
		}
		if _, err := decodeSystem(append(b, 0)); err == nil {
			t.Errorf("%s with a byte too many is read without an error", r.name)
		}
		b[0]++
		if _, err := decodeSystem(b); err == nil {
			t.Errorf("%s of a newer version is read without an error", r.name)
		}
	}
}

// FuzzSystem reads arbitrary bytes as a system record. A value that can be read must be the same after it is written and read again.
func FuzzSystem(f *testing.F) {
	for _, r := range systemRecords {
		f.Add(r.value.Encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeSystem(b)
		if err != nil {
			return
		}
		if again, err := decodeSystem(s.Encode()); err != nil || !reflect.DeepEqual(s, again) {
			t.Errorf("%+v is %+v, %v after it was written", s, again, err)
		}
	})
}
