package streams_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/state"
	"millrace/kv"
	"millrace/kv/pebblekv"
	"millrace/resp"
)

// evalCalls are the commands of random scripts. K stands for a key, N for a small number, and V for the previous reply.
var evalCalls = strings.FieldsFunc(`SET K V;SET K V PX N;GET K;INCR K;APPEND K V;DEL K;RENAME K K;COPY K K REPLACE;PEXPIRE K N;PTTL K;TYPE K
HSET K N V;HGETALL K;HDEL K N;HSCAN K 0;ZADD K N V;ZRANGE K 0 -1 WITHSCORES;ZPOPMIN K;ZREMRANGEBYSCORE K 0 N
XADD K * f V;XADD K MAXLEN N * f V;XADD K PX N * f V;XRANGE K - +;XTRIM K MAXLEN N;XGROUP CREATE K g 0 MKSTREAM;XREADGROUP GROUP g c COUNT N STREAMS K >
XAUTOCLAIM K g d 0 0;XPENDING K g;XINFO STREAM K FULL;XINFO GROUPS K;XINFO CONSUMERS K g;XGROUP DELCONSUMER K g c
MEMORY USAGE K;OBJECT ENCODING K;OBJECT IDLETIME K;DUMP K;KEYS *;SCAN 0 COUNT N;DBSIZE;TIME
RPUSH K V N;LPOP K;LREM K 0 N;LRANGE K 0 -1;LMOVE K K LEFT RIGHT;BLPOP K 0;BZPOPMIN K 0;SADD K N V;SPOP K;SRANDMEMBER K;SMEMBERS K;PUBLISH news V`,
	func(r rune) bool { return r == ';' || r == '\n' })

// randomScript returns a script in which each reply goes into later writes, so that any difference reaches the state.
func randomScript(rng *rand.Rand) string {
	var b strings.Builder
	b.WriteString(`local function flat(v) if type(v) ~= 'table' then return tostring(v) end
		local s = '' for k, x in pairs(v) do s = s .. k .. flat(x) end return s end
		local v = tostring(math.random(100))` + "\n")
	fmt.Fprintf(&b, "for round = 1, %d do\n", max(1, 80*(rng.IntN(20)-18))) // many rounds leave tombstones that cost units
	for range 1 + rng.IntN(12) {
		var words []string
		for word := range strings.FieldsSeq(evalCalls[rng.IntN(len(evalCalls))]) {
			switch word {
			case "K":
				word = fmt.Sprintf("'k%d'", rng.IntN(6))
			case "N":
				word = fmt.Sprint(1 + rng.IntN(9))
			case "V":
				word = "v"
			default:
				word = "'" + word + "'"
			}
			words = append(words, word)
		}
		fmt.Fprintf(&b, "v = redis.sha1hex(v .. flat(redis.pcall(%s)))\n", strings.Join(words, ", "))
	}
	b.WriteString("end\n")
	switch rng.IntN(40) {
	case 0:
		b.WriteString("string.rep('x', 1e9)\n")
	case 1:
		b.WriteString("error(v)\n")
	}
	return b.String() + "return v"
}

// FuzzEvalReplicas runs random scripts on two replicas. One keeps its caches and commits seldom. The other is restarted before each
// script, and is sometimes rebuilt from a snapshot, or is the child of a split. Replies, costs and records must be the same.
func FuzzEvalReplicas(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(seed)
	}
	const db = database.Number(1)
	f.Fuzz(func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		warm, cold := newSession(t, batchWhole), half{newRig(t), 0, kv.Slots - 1}
		var sent []string
		for step := range 200 {
			script := randomScript(rng)
			if sent = append(sent, script); rng.IntN(3) == 0 {
				script = sha(sent[rng.IntN(len(sent))])
			}
			words := caller{db: db}.words(script, "0")
			cold.nowMS += rng.Int64N(3)
			replies, refusal, err := warm.rig.state.Apply(pebblekv.NewBatch(warm.batch), cold.nowMS, [][][]byte{words})
			if err != nil {
				t.Fatalf("%s: %v", script, err)
			}
			if refusal != nil {
				replies = []resp.Value{*refusal}
			}
			cold.state = state.New(cold.first, cold.last)
			got, want := cold.apply(words)[0].String(), replies[0].String()
			if got != want || cold.state.Spent() != warm.rig.state.Spent() {
				t.Fatalf("step %d:\n%s\nanswers %s for %d units, and %s for %d", step, script, got, cold.state.Spent(), want, warm.rig.state.Spent())
			}
			switch rng.IntN(30) {
			case 0:
				warm.check(t)
			case 1:
				cold.rig = cold.fromSnapshot(t)
			}
			if step == 150 {
				if a, b := cold.storedRecords(), warm.records(); a != b {
					t.Fatalf("the replicas have\n%s\nand\n%s", a, b)
				}
				left, right := cold.split(kv.Slots / 2)
				if cold = left; db.Slot() >= right.first {
					cold = right
				}
			}
		}
		cold.check()
		warm.end()
	})
}

// fromSnapshot returns a new rig with the records of r.
func (r *rig) fromSnapshot(t *testing.T) *rig {
	fresh := newRig(t)
	fresh.nowMS = r.nowMS
	it, err := r.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := fresh.db.Set(it.Key(), it.Value(), nil); err != nil {
			t.Fatal(err)
		}
	}
	return fresh
}
