package state_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
	"millrace/state/statetest"
)

// batchRig is a rig that commits many commands at once, as a replica does that is behind.
type batchRig struct {
	*statetest.Rig
	batch *pebble.Batch
}

// spend runs a call in the open batch, and returns the units that it has spent.
func (r *batchRig) spend(lines ...string) int {
	r.T.Helper()
	if r.batch == nil {
		r.batch = r.DB.NewIndexedBatch()
	}
	if _, _, err := r.State.Apply(pebblekv.NewBatch(r.batch), r.NowMS, statetest.Commands(lines...)); err != nil {
		r.T.Fatalf("%s: %v", lines, err)
	}
	return r.State.Spent()
}

// commit ends the open batch.
func (r *batchRig) commit() {
	r.T.Helper()
	if r.batch == nil {
		return
	}
	err := r.State.Flush(pebblekv.NewBatch(r.batch))
	if err == nil {
		err = r.batch.Commit(pebble.NoSync)
	}
	if err != nil {
		r.T.Fatal(err)
	}
	r.Committed()
	r.batch = nil
}

// TestRemovalOfNewConsumers removes a stream whose consumers are not yet stored on one of two replicas.
// Its number of keys is near the bound below which they are deleted one by one.
func TestRemovalOfNewConsumers(t *testing.T) {
	one, many := statetest.NewRig(t), batchRig{Rig: statetest.NewRig(t)}
	lines := append(repeated("XADD s * f v", 300), "XGROUP CREATE s g 0")
	for i := range 100 {
		lines = append(lines, fmt.Sprintf("XREADGROUP GROUP g c%d COUNT 1 STREAMS s >", i))
	}
	for _, line := range append(lines, "DEL s") {
		one.Do(line)
		if a, b := one.State.Spent(), many.spend(line); a != b {
			t.Fatalf("%s has spent %d units in a batch of its own, and %d with others", line, a, b)
		}
	}
	many.commit()
}

// TestBatchesCostNothing applies random commands and transactions to two replicas. One of them commits each command, and
// the other many at once. Both must count the same units, because a record ends after a number of them.
func TestBatchesCostNothing(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	one, many := statetest.NewRig(t), batchRig{Rig: statetest.NewRig(t)}
	lines := []string{
		"XADD s * f v", "XADD s * f v", "XADD s * f v", "XADD s IDMP p{n} i{m} * f v", "XADD s MAXLEN 200 * f v",
		"XGROUP CREATE s g{n} 0 MKSTREAM", "XGROUP CREATECONSUMER s g{n} c{m}", "XGROUP DELCONSUMER s g{n} c{m}", "XGROUP DESTROY s g{n}",
		"XREADGROUP GROUP g{n} c{m} COUNT 3 STREAMS s >", "XREADGROUP GROUP g{n} c{m} COUNT 1 STREAMS s >", "XREADGROUP GROUP g{n} c{m} STREAMS s 0",
		"XAUTOCLAIM s g{n} c{m} 0 0 COUNT 5", "XPENDING s g{n}", "XPENDING s g{n} - + 10", "XPENDING s g{n} IDLE 1 - + 10",
		"XTRIM s MAXLEN 100 DELREF", "XTRIM s MAXLEN 100 ACKED", "XINFO STREAM s FULL", "XINFO CONSUMERS s g{n}", "XINFO GROUPS s",
		"MEMORY USAGE s", "MEMORY USAGE s SAMPLES 0", "DUMP s", "COPY s t REPLACE", "COPY t s REPLACE", "RENAME s {s}u", "RENAME {s}u s", "DEL t", "DEL s",
		"HSET h f{m} v", "HDEL h f{m}", "HSCAN h 0 MATCH f1*", "ZADD z {m} m{m}", "ZPOPMIN z 3", "COPY h z REPLACE", "DEL h z",
		"XSETID s 999999999-0", "XSETID s 1000000-0", "XDEL s 1000{m}-0", "XACK s g{n} 1000{m}-0", "EXPIRE s 1", "XADD s PX 50 * f v", "XADD s DELAY 20 * f v",
		"RPUSH l a{n} b", "LPOP l", "LREM l 1 a{n}", "SET k{n} v PX 30", "SADD m {m}", "SPOP m", "_KEYS {s}* 100",
	}
	for i := range 4000 {
		line := make([]string, max(1, rng.IntN(12)-7))
		for j := range line {
			words := strings.NewReplacer("{n}", fmt.Sprint(rng.IntN(4)), "{m}", fmt.Sprint(rng.IntN(200)))
			line[j] = words.Replace(lines[min(rng.IntN(len(lines)), rng.IntN(2*len(lines)))])
		}
		if rng.IntN(4) == 0 {
			one.State.Reset() // as after a restart
		}
		one.Apply(statetest.Commands(line...)...)
		if a, b := one.State.Spent(), many.spend(line...); a != b {
			t.Fatalf("command %d, %s: %d units in a batch of its own, and %d with others", i, line, a, b)
		}
		if a, b := one.State.LastCall().Memory, many.State.LastCall().Memory; a != b {
			t.Fatalf("command %d, %s: the memory is %+v in a batch of its own, and %+v with others", i, line, a, b)
		}
		one.NowMS, many.NowMS = one.NowMS+5, many.NowMS+5
		if rng.IntN(100) == 0 {
			many.commit()
			if a, b := dumpState(t, one.DB), dumpState(t, many.DB); a != b {
				t.Fatalf("command %d, %s: the stored states differ:\n%s", i, line, firstDifference(a, b))
			}
		}
	}
	many.commit()
}
