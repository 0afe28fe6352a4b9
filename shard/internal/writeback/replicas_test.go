package writeback

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state/statetest"
)

// jobCommands are like those of job frameworks. Each # stands for a small number, each % for a large one, and $ for an EVALSHA of jobScript.
var jobCommands = []string{
	"HSET job# data % state #", "HGETALL job#", "HDEL job# state", "DEL job#", "SET lock# % PX 2#", "DEL lock#", "PEXPIRE job# 5#",
	"LPUSH {q}wait # # #", "RPOPLPUSH {q}wait {q}active", "RPOPLPUSH {q}wait {q}active", "LREM {q}active -1 #", "LREM {q}active 1 #", "LTRIM {q}active 0 4#", "LRANGE {q}active 0 -1",
	"ZADD {q}queue 9% a% 9% b% 9% c%", "ZADD {q}queue # u%", "ZPOPMIN {q}queue", "ZPOPMIN {q}queue #", "ZPOPMAX {q}queue", "ZRANGEBYSCORE {q}queue 0 9% LIMIT 0 3",
	"ZREMRANGEBYSCORE {q}queue 0 #", "ZCOUNT {q}queue 0 9%", "SADD set % % #", "SPOP set", "SREM set #", "SMEMBERS set", "RENAME {q}active {q}wait",
	"XADD events MAXLEN ~ 1# * job %", "XADD events MAXLEN 9# * job %", "XGROUP CREATE events g 0 MKSTREAM", "XREADGROUP GROUP g c COUNT # STREAMS events >",
	"XAUTOCLAIM events g d 0 0 COUNT 2", "$ 2 {q}wait {q}queue %", "$ 2 {q}wait {q}queue #", "_EXPIRE", "_DUE",
}

// rareCommands empty a cache, or make it forget.
var rareCommands = []string{"_SCRIPTFLUSH", "DEL {q}queue", "DEL events", "DEL {q}wait set", "$ 2 {q}wait {q}queue spin"}

// jobScript has a long source, so that its price shows whether it was pinned. With "spin" it is undone.
var jobScript = "--" + strings.Repeat("x", 9000) + `
redis.call('LPUSH', KEYS[1], ARGV[1])
while ARGV[1] == 'spin' do string.rep('x', 1e7) end
return redis.call('ZPOPMIN', KEYS[2])`

func drawCommand(rnd *rand.Rand, sha string) [][]byte {
	line := jobCommands[rnd.IntN(len(jobCommands))]
	switch rnd.IntN(400) {
	case 0:
		line = rareCommands[rnd.IntN(len(rareCommands))]
	case 1, 2, 3, 4:
		return statetest.Argv("_SCRIPTLOAD", jobScript)
	}
	for mark, below := range [...]int{10, 100_000} {
		for text := "#%"[mark : mark+1]; strings.Contains(line, text); {
			line = strings.Replace(line, text, fmt.Sprint(rnd.IntN(below)), 1)
		}
	}
	if rest, isScript := strings.CutPrefix(line, "$"); isScript {
		return statetest.Caller{}.Words(sha, rest)
	}
	return statetest.Argv(strings.Fields(line)...)
}

// applyRecord returns the reply and the units of each call.
func applyRecord(t *testing.T, r *statetest.Rig, b kv.Batch, nowMS int64, calls [][][]byte) (shown []string) {
	r.State.BeginRecord()
	for _, argv := range calls {
		replies, refusal, err := r.State.Apply(b, nowMS, [][][]byte{argv})
		if must(t, err); refusal != nil {
			replies = []resp.Value{*refusal}
		}
		shown = append(shown, fmt.Sprintf("%.40s: %q for %d units", bytes.Join(argv, []byte(" ")), resp.Encode(replies[0], 2), r.State.Spent()))
	}
	must(t, r.State.EndRecord(b), r.State.Flush(b))
	return shown
}

// One replica keeps all its caches, and the other has none: it writes to Pebble, and forgets all else after each record.
func TestReplicasWithAndWithoutCaches(t *testing.T) {
	cached, plain := statetest.NewRig(t), statetest.NewRig(t)
	load := statetest.Argv("_SCRIPTLOAD", jobScript)
	cached.Apply(load)
	sha, rnd := string(plain.Apply(load)[0].Str), rand.New(rand.NewPCG(77, 1))
	c, small, scripts := newCache(cached.DB, time.Hour, func(time.Duration) {}), 0, 0
	const records = 1500
	for n := range records {
		calls := make([][][]byte, 1+rnd.IntN(20))
		for i := range calls {
			calls[i] = drawCommand(rnd, sha)
		}
		var got []string
		nowMS := plain.NowMS + 3*int64(n)
		commit(t, c, func(b *Batch) error {
			if got = applyRecord(t, cached, b, nowMS, calls); !b.isLarge() {
				small++
			}
			return nil
		})
		cached.State.Committed()
		b := plain.DB.NewIndexedBatch()
		for i, want := range applyRecord(t, plain, pebblekv.NewBatch(b), nowMS, calls) {
			if got[i] != want {
				t.Fatalf("record %d with caches: %s\nwithout: %s", n, got[i], want)
			}
			if strings.HasPrefix(want, "_EVALSHA") && strings.Contains(want, `: "*`) {
				scripts++
			}
		}
		must(t, b.Commit(pebble.NoSync), b.Close())
		plain.State.Committed()
		plain.State.Reset()
		switch rnd.IntN(100) {
		case 0:
			must(t, c.Release())
		case 1, 2, 3, 4:
			must(t, c.WriteBack())
			statetest.SameRecords(t, cached, plain)
		}
	}
	must(t, c.Release())
	statetest.SameRecords(t, cached, plain)
	if small < records*9/10 || scripts < records/4 {
		t.Errorf("only %d batches have used the cache, and %d scripts have run", small, scripts)
	}
}
