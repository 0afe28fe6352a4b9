package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestShortLinkKeepsWindow shows that no record changes the window while the round trip is short or unknown.
func TestShortLinkKeepsWindow(t *testing.T) {
	lim := Limits{}.withDefaults()
	for _, trip := range []time.Duration{0, 50 * time.Microsecond, time.Millisecond, shortTrip} {
		w := newWindow(lim.fullRecord())
		for _, took := range []time.Duration{0, trip, 5 * time.Millisecond, 100 * time.Millisecond, time.Minute} {
			for _, bytes := range []int{0, 100, 128 << 10, 512 << 10, 512 << 10, 56 << 20} {
				w.sent(bytes, 0)
				w.applied(int64(took), trip)
				if w.size != 512<<10 {
					t.Fatalf("round trip %v, %d bytes in %v: the window has %d bytes", trip, bytes, took, w.size)
				}
			}
		}
	}
}

func TestWindow(t *testing.T) {
	const ms, full = time.Millisecond, 1 << 30
	for _, c := range []struct {
		what     string
		startKiB int
		trip     time.Duration
		rate     int // of the link, in MiB/s
		waiting  int // bytes for each record
		wantKiB  []int
	}{
		{"it doubles up to its bound", 512, 60 * ms, 100, full, []int{1024, 2048, 4096, 4096}},
		{"the round trip bounds it", 512, 12 * ms, 100, full, []int{1024, 1536, 1536}},
		{"a narrow link bounds it", 512, 50 * ms, 5, full, []int{1024, 1024}},
		{"a very narrow link keeps the least", 512, 50 * ms, 1, full, []int{512, 512}},
		{"a link becomes narrow", 4096, 50 * ms, 5, full, []int{1024, 1024}},
		{"a small record shows that too", 4096, 50 * ms, 1, 256 << 10, []int{512}},
		{"a link becomes short", 4096, ms, 100, 100, []int{512}},
		{"small records do not open it", 512, 60 * ms, 100, 100, []int{512, 512}},
		{"nor do they close it", 4096, 60 * ms, 1, 100, []int{4096, 4096}},
		{"it opens until records are a quarter of it", 512, 60 * ms, 100, 300 << 10, []int{1024, 2048, 2048}},
		{"the round trip alone takes too long", 512, 400 * ms, 100, full, []int{512, 512}},
	} {
		w := window{least: 512 << 10, size: c.startKiB << 10}
		var got []int
		for range c.wantKiB {
			bytes := min(c.waiting, w.size)
			w.sent(bytes, 0)
			w.applied(int64(c.trip)+int64(bytes)*int64(time.Second)/int64(c.rate<<20), c.trip)
			w.applied(int64(time.Hour), c.trip) // Raft's own records are applied too
			got = append(got, w.size>>10)
		}
		if !slices.Equal(got, c.wantKiB) {
			t.Errorf("%s: %v KiB, want %v", c.what, got, c.wantKiB)
		}
	}
}

// TestRecordsFillWindow shows that the proposer closes records at the size of its window.
func TestRecordsFillWindow(t *testing.T) {
	p, named := queueOf("A1 A2 A3 A4")
	p.window.size *= 3
	if got := recordsOf(p, named); got != "A1 A2 A3 | A4" {
		t.Error(got)
	}
}

// namedTrips takes the name of a node for its round trip.
type namedTrips struct{}

func (namedTrips) RoundTrip(node string) (time.Duration, bool) {
	d, err := time.ParseDuration(node)
	return d, err == nil
}

func TestMajorityTrip(t *testing.T) {
	for voters, want := range map[string]string{
		"self": "0s", "self 9ms": "9ms", "self 90ms 60ms": "60ms", "self down 60ms": "60ms", "self down down": "0s",
		"self 1ms 60ms": "1ms", "self 2ms 90ms 60ms 70ms": "60ms",
	} {
		servers := []raft.Server{{ID: "1us", Suffrage: raft.Nonvoter}}
		for name := range strings.FieldsSeq(voters) {
			servers = append(servers, raft.Server{ID: raft.ServerID(name)})
		}
		if got := fmt.Sprint(majorityTrip(servers, "self", namedTrips{})); got != want {
			t.Errorf("%s: %s, want %s", voters, got, want)
		}
	}
}
