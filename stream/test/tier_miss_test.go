package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state/statetest"
	"millrace/stream/internal/store"
)

// allCold returns a rig whose stream s has the cold entries 1-0 to n-0, in blocks of four. The group g has read the first
// pending ones. No block is loaded.
func allCold(t *testing.T, n, pending int) *coldRig {
	t.Helper()
	r := agedRig(t, n)
	r.wantReply("XGROUP CREATE s g 0", "OK")
	if pending > 0 {
		r.do(fmt.Sprint("XREADGROUP GROUP g c COUNT ", pending, " STREAMS s >"))
	}
	r.keep(0)
	t.Cleanup(func() { r.Check(t) })
	return r
}

// once applies a command without a load or a repetition.
func (r *coldRig) once(line string) resp.Value {
	r.T.Helper()
	return statetest.Opened(r.write(statetest.Argv(strings.Fields(line)...))[0])
}

// wantMiss applies a command that must miss so many blocks, and loads them.
func (r *coldRig) wantMiss(line string, blocks int) {
	r.T.Helper()
	v := r.once(line)
	if m := r.State.Missed(); m == nil || len(m.Need) != blocks || string(v.Str) != string(store.ErrCold.Str) {
		r.T.Fatalf("%s: %s and the miss %+v, want a miss of %d blocks", line, resp.Print(v, 2), m, blocks)
	}
	r.load(r.State.Missed().Need)
}

// wantEntries checks the IDs of the entries in a reply.
func (r *coldRig) wantEntries(entries []resp.Value, want string) {
	r.T.Helper()
	if got := strings.Join(idsIn(resp.Array(entries...)), " "); got != want {
		r.T.Fatalf("got the entries %q, want %q", got, want)
	}
}

func TestReadGroupEndsAtAnAbsentBlock(t *testing.T) {
	for _, tc := range []struct {
		pending     int
		first, next string
	}{
		{0, "COUNT 10 STREAMS s >", "COUNT 2 STREAMS s >"},
		{12, "COUNT 10 CLAIM 0 STREAMS s >", "COUNT 2 CLAIM 1 STREAMS s >"},
		{12, "COUNT 10 STREAMS s 0", "COUNT 2 STREAMS s 4-0"},
	} {
		r, read := allCold(t, 12, tc.pending), "XREADGROUP GROUP g c "
		r.NowMS++
		r.wantMiss(read+tc.first, 1)
		r.wantEntries(entriesOf(r.once(read+tc.first)), "1-0 2-0 3-0 4-0")
		r.load(r.State.Wishes())
		r.wantEntries(entriesOf(r.once(read+tc.next)), "5-0 6-0")
	}
}

func TestAutoClaimEndsAtAnAbsentBlock(t *testing.T) {
	r := allCold(t, 6, 6)
	r.wantMiss("XAUTOCLAIM s g d 0 0", 1)
	r.wantReply("XAUTOCLAIM s g d 0 0 JUSTID", `["5-0", ["1-0", "2-0", "3-0", "4-0"], []]`)
	r.wantReply("XPENDING s g", `[["c", "2"], ["d", "4"]]`)
	r.wantReply("XAUTOCLAIM s g d 0 5-0 JUSTID", `["0-0", ["5-0", "6-0"], []]`)
}

// Otherwise each block would cost a repetition, and a command with a hundred IDs would run out of time.
func TestCommandsWithIDsMissOnce(t *testing.T) {
	for _, line := range []string{
		"XDEL s", "XDELEX s IDS 3", "XACKDEL s g IDS 3", "XCLAIM s g d 0", "XNACK s g FAIL IDS 3", "_XRETAKE s g d CLAIM 0",
	} {
		t.Run(line, func(t *testing.T) {
			r, line := allCold(t, 20, 20), line+" 2-0 10-0 18-0"
			r.wantMiss(line, 3)
			if v := r.once(line); v.IsErr() {
				t.Fatal(string(v.Str))
			}
		})
	}
}

func TestDeadLettersWaitForTheirBlocks(t *testing.T) {
	r := allCold(t, 8, 8)
	r.wantReply("XGROUP CFGSET s g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}dead", "OK")
	r.do("XADD other 1-0 f v")
	r.wantReply("XCFGSET other TRIM-MAXAGE 1s", "OK")
	settle(r.Rig, 5000)
	r.wantReply("XLEN other", ":0") // the work of other streams goes on
	r.wantReply("XLEN {s}dead", ":0")
	r.wantReply("XPENDING s g", "[:8, ")

	r.load(r.State.Wishes())
	settle(r.Rig, 250)
	r.wantReply("XLEN {s}dead", ":8")
	r.wantReply("XREVRANGE {s}dead + - COUNT 1", `["f", "value-8.", "_dead-stream", "s", "_dead-id", "8-0"`)
	r.wantReply("XPENDING s g", "[:0, ")
}

// The stream has more blocks than one call may use.
func TestWalksOverTooManyBlocks(t *testing.T) {
	r := allCold(t, 2200, 2200)
	del := statetest.Argv("XDEL", "s")
	for i := 1; i <= 2200; i += 4 {
		del = append(del, fmt.Append(nil, i, "-0"))
	}
	if v := r.applyCold(statetest.Argv("XADD", "s", "3000-0", "f", "v"), del)[0]; string(v.Str) != "ERR the command needs too many cold entries: a write may load 512 blocks, of 32 MiB together" {
		t.Fatalf("EXEC: %s", resp.Print(v, 2))
	}
	r.wantReply("XLEN s", ":2200")

	// A walk that answers nothing is not refused. It ends early, and the next call goes on.
	r.wantReply("XGROUP CREATE s last 0", "OK")
	r.wantReply(`XGROUP CFGSET s last FILTER f.f=="value-2200."`, "OK")
	var got []resp.Value
	for calls := 0; len(got) == 0; calls++ {
		v := r.do("XREADGROUP GROUP last c STREAMS s >")
		if got = entriesOf(v); v.IsErr() || calls == 20 {
			t.Fatalf("call %d: %s", calls, resp.Print(v, 2))
		}
	}
	r.wantEntries(got, "2200-0")
}

func TestAbsentManifestIsAnError(t *testing.T) {
	r := agedRig(t, 8)
	r.keep(0)
	home := twinSlot - twinSlot%kv.SectionSlots
	if err := r.DB.DeleteRange(kv.SystemKey(home, kv.SystemSegment), kv.SystemKey(home, kv.SystemSegment+1), nil); err != nil {
		t.Fatal(err)
	}
	for _, argv := range [][][]byte{statetest.Argv("XRANGE", "s", "-", "+"), statetest.Argv("XREVRANGE", "s", "6", "-")} {
		if v, _, err := r.State.Read(r.Reader(), r.NowMS, [][][]byte{argv}); err == nil || !strings.Contains(err.Error(), "has none") {
			t.Errorf("%s: %v, %v", argv, v, err)
		}
	}
}
