package feed

import "testing"

// A small message does not displace a large one, which goes by its age instead.
func TestRingKeepsLargeRecords(t *testing.T) {
	r := Ring{MaxBytes: 1000, LargeBytes: 5000}
	add := func(index uint64, bytes int) {
		r.Add(index, []Record{{Index: index, Messages: make([]byte, bytes), AddedNS: int64(index)}})
	}
	wantFloor := func(floor uint64) {
		t.Helper()
		if r.floor != floor {
			t.Errorf("the ring begins after %d, want %d", r.floor, floor)
		}
	}
	add(1, 2000)
	add(2, 2000)
	add(3, 10)
	wantFloor(0)
	add(4, 2000)
	add(5, 10)
	wantFloor(1)
	r.ExpireLarge(4)
	wantFloor(2) // record 3 stays as long as the large one behind it
	r.ExpireLarge(100)
	wantFloor(4)
}
