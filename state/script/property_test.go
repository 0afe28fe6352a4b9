package script_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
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
		warm, cold := statetest.NewSession(t, statetest.BatchWhole), statetest.Shard{Rig: statetest.NewRig(t), First: 0, Last: kv.Slots - 1}
		var sent []string
		for step := range 200 {
			script := randomScript(rng)
			if sent = append(sent, script); rng.IntN(3) == 0 {
				script = sha(sent[rng.IntN(len(sent))])
			}
			words := statetest.Caller{DB: db}.Words(script, "0")
			cold.NowMS += rng.Int64N(3)
			replies, refusal, err := warm.Rig.State.Apply(pebblekv.NewBatch(warm.Batch), cold.NowMS, [][][]byte{words})
			if err != nil {
				t.Fatalf("%s: %v", script, err)
			}
			if refusal != nil {
				replies = []resp.Value{*refusal}
			}
			cold.State = state.New(cold.First, cold.Last)
			got, want := cold.Apply(words)[0].String(), replies[0].String()
			if got != want || cold.State.Spent() != warm.Rig.State.Spent() {
				t.Fatalf("step %d:\n%s\nanswers %s for %d units, and %s for %d", step, script, got, cold.State.Spent(), want, warm.Rig.State.Spent())
			}
			switch rng.IntN(30) {
			case 0:
				warm.Check(t)
			case 1:
				cold.Rig = cold.FromSnapshot(t)
			}
			if step == 150 {
				if a, b := cold.Records(), warm.Records(); a != b {
					t.Fatalf("the replicas have\n%s\nand\n%s", a, b)
				}
				left, right := cold.Split(kv.Slots / 2)
				if cold = left; db.Slot() >= right.First {
					cold = right
				}
			}
		}
		cold.Check()
		warm.End()
	})
}
