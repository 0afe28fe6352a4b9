package shard

import (
	"crypto/rand"
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/state"
)

const second = int64(1e9)

func testMeter(first, last uint16) *meter {
	return newMeter(&Config{FirstSlot: first, LastSlot: last, Machine: streamMachine{state.New(first, last)}})
}

// xadd returns an XADD to a stream.
func xadd(key string) [][]byte {
	return [][]byte{[]byte("XADD"), []byte(key), []byte("*"), []byte("f"), []byte("v")}
}

// TestLoad gives a leader 1,000 calls a second for ten minutes, of which 80 % are to one stream, and then
// nothing. The rates are those of the last five minutes, and the next leader begins anew.
func TestLoad(t *testing.T) {
	m := testMeter(0, kv.Slots-1)
	now := int64(0)
	pass := func(seconds, calls int) *call.Load {
		for range seconds {
			for i := range calls {
				if i%5 > 0 {
					m.call([][][]byte{xadd("hot")})
				} else {
					m.call([][][]byte{xadd(fmt.Sprint("other:", i))})
				}
			}
			m.bytes.Add(uint64(100 * calls))
			m.worked(second / 1000 * int64(calls) / 4)
			now += second
			m.tick(7, now)
		}
		return m.load.Load()
	}
	if l := pass(1, 1000); l != nil {
		t.Errorf("after a second: %+v", l)
	}
	for _, seconds := range []int{60, 600} {
		l := pass(seconds, 1000)
		if l.Seconds != float64(min(seconds, 300)) || l.Calls != 1000 || l.Bytes != 100_000 || math.Abs(l.Busy-0.25) > 0.001 {
			t.Errorf("after %d s: %+v", seconds, l)
		}
		if l.HotSlot != kv.Slot([]byte("hot")) || math.Abs(l.HotShare-0.8) > 0.03 {
			t.Errorf("the hot slot is %d: %+v", kv.Slot([]byte("hot")), l)
		}
		if l.Middle.Slot%kv.SectionSlots != 0 || l.Middle.Least > 0.2 {
			t.Errorf("a split leaves 80 %% of the calls together: %+v", l)
		}
	}
	if l := pass(150, 0); math.Abs(l.Calls-500) > 1 {
		t.Errorf("half of the time without calls: %+v", l)
	}
	m.tick(8, now)
	if l := m.load.Load(); l != nil {
		t.Errorf("a new term begins with %+v", l)
	}
}

// TestLoadMiddle finds the border between two busy streams.
func TestLoadMiddle(t *testing.T) {
	m := testMeter(100, 999)
	left, right := "", ""
	for i := 0; left == "" || right == ""; i++ {
		switch slot := kv.Slot(fmt.Append(nil, i)); {
		case slot >= 100 && slot < 128:
			left = fmt.Sprint(i)
		case slot >= 960 && slot < 999:
			right = fmt.Sprint(i)
		}
	}
	m.tick(1, 0)
	for range 50_000 {
		m.call([][][]byte{xadd(left)})
		m.call([][][]byte{xadd(right)})
		m.call([][][]byte{xadd("elsewhere")}) // such as a key of another shard in the words of an EXEC
	}
	m.tick(1, loadTick)
	if l := m.load.Load(); l.Middle.Slot < 128 || l.Middle.Slot > 960 || l.Middle.Slot%kv.SectionSlots != 0 || l.Middle.Least < 0.45 {
		t.Errorf("%+v", l)
	}
}

// TestLoadCosts shows that a call is measured without an allocation.
func TestLoadCosts(t *testing.T) {
	m, cmds := testMeter(0, kv.Slots-1), [][][]byte{xadd("s")}
	if n := testing.AllocsPerRun(1000, func() { m.call(cmds) }); n > 0 {
		t.Errorf("%v allocations for each call", n)
	}
}

func BenchmarkLoad(b *testing.B) {
	m, argv := testMeter(0, kv.Slots-1), xadd("orders:{17}")
	for b.Loop() {
		m.call([][][]byte{argv})
	}
}

// TestMiddle finds the border at which a split divides the bytes, although almost all of them are in few slots.
func TestMiddle(t *testing.T) { onFakeClock(t, testMiddle) }

func testMiddle(t *testing.T) {
	c := newStreamCluster(t, "a")
	c.startAll()
	sh := c.leader().shard
	if m := sh.middle(); m.Slot != 8192 || m.Least != 0.5 {
		t.Errorf("an empty shard is split at %+v", m)
	}
	value := make([]byte, 64<<10)
	for _, slot := range []uint16{640, 700, 705, 12000} { // 1 MiB each
		for i := range 16 {
			key := append(kv.SystemKey(slot, 'z'), byte(i)) // the machine knows no such key, and does not look
			_, _ = rand.Read(value)                         // does not compress
			if err := sh.cfg.State.Set(key, value, pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := sh.cfg.State.Flush(); err != nil {
		t.Fatal(err)
	}
	if m := sh.middle(); m.Slot != 704 || m.Least < 0.45 {
		t.Errorf("it is split at %+v, want slot 704", m)
	}
}
