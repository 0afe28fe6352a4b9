package state_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"millrace/internal/kv/pebblekv"
	"millrace/state/statetest"
	"millrace/stream/rdb"
)

// TestValuesCost checks that commands of a few words spend units for the large values that they read
// and write, so that a record ends before its batch takes all memory.
func TestValuesCost(t *testing.T) {
	const mib = 1 << 20
	r := statetest.NewRig(t)
	r.Do("SET k " + strings.Repeat("x", mib))
	r.Do("HSET h f " + strings.Repeat("x", mib))
	r.Do("XADD s 1-0 f " + strings.Repeat("x", mib-100))
	r.Do("XGROUP CREATE s g 0")
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	r.NowMS += 1000
	r.Apply(statetest.Commands(repeated("XADD many * f v", 1000)...)...)
	for _, tc := range []struct {
		argv  [][]byte
		least int
	}{
		{statetest.Argv("SETRANGE", "k2", "4194303", "x"), 4 * mib / 128},
		{statetest.Argv("APPEND", "k", "x"), mib / 128},
		{statetest.Argv("COPY", "k", "k3"), mib / 128},
		{statetest.Argv("COPY", "h", "h2"), mib / 128},
		{statetest.Argv("COPY", "s", "s2"), mib / 128},
		{statetest.Argv("RESTORE", "k4", "0", string(rdb.EncodeString(make([]byte, mib)))), mib / 128},
		{statetest.Argv("RESTORE", "s4", "0", string(r.Do("DUMP many").Str)), 1000},
		{statetest.Argv("INCR", "k"), mib / 4096},
		{statetest.Argv("HINCRBY", "h", "f", "1"), mib / 4096},
		{statetest.Argv("HEXISTS", "h", "f"), mib / 4096},
		{statetest.Argv("HKEYS", "h"), mib / 4096},
		{statetest.Argv("XCLAIM", "s", "g", "d", "0", "1-0", "JUSTID"), (mib - 100) / 4096},
		{statetest.Argv("XAUTOCLAIM", "s", "g", "d", "0", "0", "JUSTID"), (mib - 100) / 4096},
		{statetest.Argv("XNACK", "s", "g", "SILENT", "IDS", "1", "1-0"), (mib - 100) / 4096},
	} {
		r.Apply(tc.argv)
		if got := r.State.Spent(); got < tc.least {
			t.Errorf("%.60q has spent %d units, not %d", tc.argv, got, tc.least)
		}
	}
}

// TestSmallWritesOfLargeValues applies an EXEC of 20 KB that would write 4 GiB. It is refused after the
// budget of a call, and leaves nothing behind.
func TestSmallWritesOfLargeValues(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SET k " + strings.Repeat("x", 1<<20))
	r.State.LowerBudgets(0, 8<<20)
	for _, line := range []string{"SETRANGE new 4194303 x", "APPEND k x", "COPY k new REPLACE"} {
		b := r.DB.NewIndexedBatch()
		most := 0
		_, refusal, err := r.State.Apply(measured{pebblekv.NewBatch(b), &most}, r.NowMS, statetest.Commands(repeated(line, 1100)...))
		if err != nil || refusal == nil {
			t.Fatalf("%s: refusal %v, error %v", line, refusal, err)
		}
		if most > 9<<20 {
			t.Errorf("%s: the batch had %d bytes", line, most)
		}
		if b.Len() > 1000 {
			t.Errorf("%s: the refused EXEC has left %d bytes", line, b.Len())
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// measured notes the greatest size of a batch. It fails beyond 64 MiB, so that a test without the
// bound does not take all memory.
type measured struct {
	pebblekv.Batch
	most *int
}

func (m measured) Set(key, value []byte) error {
	if *m.most = max(*m.most, m.B.Len()+len(value)); *m.most > 64<<20 {
		return fmt.Errorf("the batch has %d bytes", *m.most)
	}
	return m.Batch.Set(key, value)
}

// crowdRig is a rig with a stream s of 2,000 entries and 50 groups, of which g0 has 2,000 consumers, and
// with a hash h of 600 long fields.
func crowdRig(t *testing.T) *statetest.Rig {
	r := statetest.NewRig(t)
	r.Apply(statetest.Commands(repeated("XADD s * f "+strings.Repeat("v", 200), 2000)...)...)
	var lines []string
	for i := range 50 {
		lines = append(lines, fmt.Sprintf("XGROUP CREATE s g%d 0", i))
	}
	lines = append(lines, "XREADGROUP GROUP g0 c COUNT 1 STREAMS s >")
	for i := range 1999 {
		lines = append(lines, fmt.Sprintf("XGROUP CREATECONSUMER s g0 c%d", i))
	}
	r.Apply(statetest.Commands(lines...)...)
	fields := "HSET h"
	for i := range 600 {
		fields += fmt.Sprintf(" %s%d v", strings.Repeat("a", 600), i)
	}
	r.Do(fields)
	return r
}

// TestReadsCost checks that reading commands spend units for the records that they look at. In a MULTI
// with a write, all replicas run them while the shard waits.
func TestReadsCost(t *testing.T) {
	r := crowdRig(t)
	var reads []string
	for i := range 1999 {
		reads = append(reads, fmt.Sprintf("XREADGROUP GROUP g0 c%d COUNT 1 STREAMS s >", i))
	}
	r.Apply(statetest.Commands(reads...)...)
	for _, tc := range []struct {
		line  string
		least int
	}{
		{"XPENDING s g0", 2000},
		{"XINFO CONSUMERS s g0", 2000},
		{"XINFO STREAM s", 50}, // a unit for each chunk
		{"MEMORY USAGE s SAMPLES 1000", 1000},
		{"MEMORY USAGE h SAMPLES 500", 500},
		{"HSCAN h 0 COUNT 500 MATCH *a*b", 500 + 500*600/256},
		{"SCAN 0 MATCH *", 2},
	} {
		r.Apply(statetest.Argv(strings.Fields(tc.line)...))
		if got := r.State.Spent(); got < tc.least {
			t.Errorf("%s has spent %d units, not %d", tc.line, got, tc.least)
		}
	}
}

// TestManyRows checks that replies with a row for each group or consumer end at the bound of the read.
func TestManyRows(t *testing.T) {
	r := crowdRig(t)
	for _, tc := range []struct {
		line   string
		within int
	}{
		{"XINFO CONSUMERS s g0", 1 << 20},
		{"XINFO STREAM s FULL COUNT 1", 1 << 20},
		{"XINFO GROUPS s", 50_000},
	} {
		for _, room := range []int{tc.within, 16 << 20} {
			_, refusal, taken, err := r.State.ReadWithin(r.Reader(), r.NowMS, statetest.Commands(tc.line), room, nil)
			if err != nil || refusal != nil {
				t.Fatalf("%s: refusal %v, error %v", tc.line, refusal, err)
			}
			if tooLarge := taken == math.MaxInt; tooLarge != (room == tc.within) {
				t.Errorf("%s within %d bytes: %d bytes taken", tc.line, room, taken)
			}
		}
	}
}

// A read that has reached its own bound names it, also on a node that allows larger replies.
func TestReadNamesItsOwnBound(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SETRANGE k 1048575 x")
	replies, _, taken, err := r.State.ReadWithin(r.Reader(), r.NowMS, statetest.Commands("MGET"+strings.Repeat(" k", 65)), 128<<20, nil)
	if err != nil || taken == math.MaxInt || !strings.Contains(string(replies[0].Str), "more than 64 MiB") {
		t.Errorf("%d bytes taken, error %v", taken, err)
	}
}

// TestXReadWithoutRoom checks that an XREAD answers an entry although the commands before it have left no
// room. A null reply would say that there is none.
func TestXReadWithoutRoom(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SET k " + strings.Repeat("x", 1000))
	r.Do("XADD s 1-0 f v")
	replies, _, taken, err := r.State.ReadWithin(r.Reader(), r.NowMS, statetest.Commands("GET k", "XREAD STREAMS s 0"), 1050, nil)
	if err != nil || taken == math.MaxInt {
		t.Fatalf("%d bytes taken, error %v", taken, err)
	}
	if replies[1].IsNull() {
		t.Error("XREAD has answered null")
	}
}
