package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// bytesBatch counts the bytes of the values that a command reads.
type bytesBatch struct {
	pebblekv.Batch
	bytes int
}

func (c *bytesBatch) Get(key []byte) ([]byte, bool, error) {
	v, ok, err := c.Batch.Get(key)
	c.bytes += len(v)
	return v, ok, err
}

func (c *bytesBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := c.Batch.Iter(lo, hi)
	return bytesIter{it, c}, err
}

type bytesIter struct {
	kv.Iterator
	c *bytesBatch
}

func (i bytesIter) Value() []byte {
	v := i.Iterator.Value()
	i.c.bytes += len(v)
	return v
}

// readsOn runs a call on a state without caches, and returns the bytes that it reads and its units. It commits nothing.
func readsOn(r *statetest.Rig, lines ...string) (bytes, units int) {
	r.T.Helper()
	var cmds [][][]byte
	for _, line := range lines {
		cmds = append(cmds, statetest.Argv(strings.Fields(line)...))
	}
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	c, s := &bytesBatch{Batch: pebblekv.NewBatch(b)}, state.New(0, kv.Slots-1)
	replies, refusal, err := s.Apply(c, r.NowMS, cmds)
	if err != nil || refusal != nil || replies[0].IsErr() {
		r.T.Fatalf("%.60s: %v, %v, %v", lines[0], replies, refusal, err)
	}
	return c.bytes, s.Spent()
}

const (
	scatteredBlocks = 1500 // 46 MiB
	perBlock        = 100
	blockBytes      = 32 << 10
	walkBytes       = 33 << 20 // the bound of a walk, with room for the records of the group
)

// scatteredRig returns a stream s of full blocks, and the ID of one entry in each. These entries are pending for consumer c in three groups:
// g has no policy, they are due for a retry in again, and they are due for dead letters in spent.
func scatteredRig(t *testing.T) (r *statetest.Rig, ids string) {
	r = statetest.NewRig(t)
	pad := strings.Repeat("v", 310)
	for b := range scatteredBlocks {
		addBlock(r, b*perBlock+1, (b+1)*perBlock, pad)
	}
	ids = statetest.IDList(perBlock/2, scatteredBlocks, perBlock)
	for _, line := range []string{
		"XGROUP CREATE s g $", "XGROUP CREATE s again $", "XGROUP CREATE s spent $",
		"XGROUP CFGSET s again ACK-TIMEOUT 1s", "XGROUP CFGSET s spent ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}dead",
		"XCLAIM s g c 0 " + ids + " FORCE JUSTID", "XCLAIM s again c 0 " + ids + " FORCE JUSTID", "XCLAIM s spent c 0 " + ids + " FORCE JUSTID",
	} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%.60s: %v", line, v)
		}
	}
	r.NowMS += 60_000
	return r, ids
}

// TestBytesOfARecord checks how many bytes a command reads when each of its entries lies in another block.
func TestBytesOfARecord(t *testing.T) {
	r, ids := scatteredRig(t)
	counted := fmt.Sprint("IDS ", scatteredBlocks, " ", ids)
	var between strings.Builder
	for seq := range 1000 {
		fmt.Fprintf(&between, " %d-%d", perBlock, seq+1)
	}
	const named = scatteredBlocks * blockBytes
	for line, most := range map[string]int{
		"XDEL s " + ids:                                       named,
		"XDELEX s DELREF " + counted:                          named,
		"XACKDEL s g " + counted:                              named,
		"XCLAIM s g d 0 " + ids:                               named,
		"XNACK s g FAIL " + counted + " FORCE":                named,
		"XDEL s " + statetest.IDList(perBlock+1, perBlock, 1): 2 * blockBytes,
		"XDEL s" + between.String():                           2 * blockBytes,
		"XAUTOCLAIM s g d 0 0 COUNT 10000 JUSTID":             walkBytes,
		"XAUTOCLAIM s g d 999999999 0 COUNT 10000":            walkBytes,
		"XREADGROUP GROUP g c STREAMS s 0":                    walkBytes,
		"XREADGROUP GROUP g d CLAIM 0 STREAMS s >":            walkBytes,
		"XREADGROUP GROUP again d COUNT 10000 STREAMS s >":    walkBytes,
		"_DUE": walkBytes,
	} {
		bytes, units := readsOn(r, line)
		t.Logf("%9d bytes, %6d units: %.50s", bytes, units, line)
		if bytes > most {
			t.Errorf("%.50s reads %d bytes, and the bound is %d", line, bytes, most)
		}
		if units < bytes/4096*9/10 {
			t.Errorf("%.50s reads %d bytes for %d units", line, bytes, units)
		}
	}
	const walk = "XAUTOCLAIM s g d 999999999 0 COUNT 10000"
	if bytes, _ := readsOn(r, walk, walk, walk); bytes > walkBytes {
		t.Errorf("an EXEC of three walks reads %d bytes", bytes)
	}
	t.Run("the next call gets the rest", func(t *testing.T) { checkWalksGoOn(t, r) })
}

// checkWalksGoOn checks that two calls of each walk deliver all pending entries of a scatteredRig, each of them once.
func checkWalksGoOn(t *testing.T, r *statetest.Rig) {
	read := func(v resp.Value) []resp.Value { return v.Elems[1].Elems }
	whole := func(what string, first, second []resp.Value) {
		t.Helper()
		all := append(first, second...)
		if len(second) == 0 || len(all) != scatteredBlocks {
			t.Fatalf("%s: %d and %d entries", what, len(first), len(second))
		}
		for i, v := range all {
			if got, want := string(v.Elems[0].Str), fmt.Sprint(i*perBlock+perBlock/2, "-0"); got != want {
				t.Fatalf("%s: entry %d is %s, want %s", what, i, got, want)
			}
		}
	}
	first := read(r.Do("XREADGROUP GROUP g c STREAMS s 0"))
	whole("history", first, read(r.Do("XREADGROUP GROUP g c STREAMS s "+string(first[len(first)-1].Elems[0].Str))))

	view := r.Do("_XHISTORY GROUP g c STREAMS s 0")
	if v := r.Do(fmt.Sprintf("_XREVIEWED %s %s GROUP g c STREAMS s 0", view.Elems[0].Str, view.Elems[1].Str)); v.IsNull() {
		t.Error("the seal of a history that has ended early does not fit")
	}
	for _, line := range []string{"XREADGROUP GROUP g d CLAIM 500 STREAMS s >", "XREADGROUP GROUP again d STREAMS s >"} {
		r.NowMS += 60_000
		whole(line, read(r.Do(line)), read(r.Do(line)))
	}
	v := r.Do("XAUTOCLAIM s g e 0 0 COUNT 10000")
	whole("XAUTOCLAIM", read(v), read(r.Do(fmt.Sprintf("XAUTOCLAIM s g e 0 %s COUNT 10000", v.Elems[0].Str))))
}
