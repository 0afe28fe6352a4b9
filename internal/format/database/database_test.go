package database

import (
	"bytes"
	"slices"
	"testing"

	"millrace/internal/kv"
)

// The slots are part of the stored format, and a section counts the names of only one database.
func TestSlots(t *testing.T) {
	want := []uint16{12134, 7941, 3876, 16323, 12258, 8065, 4000, 15951, 11886, 7314, 3251, 15568, 11505, 7190, 3127}
	sections := make(map[uint16]bool)
	for n := Number(1); n < Count; n++ {
		if got := kv.Slot(n.Key([]byte("{tag}k"))); got != want[n-1] || got != n.Slot() {
			t.Errorf("database %d has the slot %d, and its key %d; want %d", n, n.Slot(), got, want[n-1])
		}
		sections[n.Slot()/kv.SectionSlots] = true
	}
	if len(sections) != Count-1 {
		t.Errorf("the databases have only %d sections", len(sections))
	}
}

func TestOf(t *testing.T) {
	for key, want := range map[string]Number{
		"k": 0, "{millrace-db-1}": 1, "{millrace-db-15}k": 15, "{millrace-db-3}{millrace-db-4}k": 3,
		"{millrace-db-0}k": 0, "{millrace-db-16}k": 0, "{millrace-db-03}k": 0, "{millrace-db-3": 0, "x{millrace-db-3}": 0,
	} {
		if got := Of([]byte(key)); got != want {
			t.Errorf("Of(%s) = %d, want %d", key, got, want)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	f.Add(uint8(3), []byte("{millrace-db-3}k"))
	f.Add(uint8(0), []byte("_DB 16 GET k"))
	f.Add(uint8(15), []byte("_DB 1"))
	f.Fuzz(func(t *testing.T, number uint8, text []byte) {
		n, argv := Number(number%Count), bytes.Split(text, []byte(" "))
		if got := n.Name(n.Key(text)); !bytes.Equal(got, text) {
			t.Errorf("the key %q comes back as %q", text, got)
		}
		if inner, db := Unwrap(argv); !slices.EqualFunc(db.Wrap(inner), argv, bytes.Equal) {
			t.Errorf("%q is read as %q in database %d", argv, inner, db)
		}
		if inner, db := Unwrap(n.Wrap(argv)); n != 0 && (db != n || !slices.EqualFunc(inner, argv, bytes.Equal)) {
			t.Errorf("%q in database %d comes back as %q in %d", argv, n, inner, db)
		}
	})
}
