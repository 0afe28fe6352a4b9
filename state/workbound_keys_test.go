package state_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/script"
	"millrace/state/statetest"
)

// keyWorkLines are the calls that make a writing command on keys, strings, hashes or sorted sets
// work hardest, by its name. The state is that of keyWorkRig. "{many}" stands for 1,000 names of
// values with about as many records as are deleted one by one, and "{members}" for 1,000 elements.
var keyWorkLines = map[string][]string{
	"append":           {"APPEND k v", "APPEND new v"},
	"bitfield":         {"BITFIELD k SET u8 0 1 INCRBY u8 8 1", "BITFIELD new SET u8 0 1"},
	"blmove":           {"BLMOVE q due1 LEFT RIGHT 0"},
	"blmpop":           {"BLMPOP 0 1001 {members} l RIGHT COUNT 500"},
	"blpop":            {"BLPOP due0 due1 due2 q 0"},
	"brpop":            {"BRPOP {members} q 0"},
	"brpoplpush":       {"BRPOPLPUSH q q 0"},
	"publish":          {"PUBLISH news m"},
	"spublish":         {"SPUBLISH news m"},
	"_publish":         {"_PUBLISH news m 1"},
	"_spublish":        {"_SPUBLISH news m 1"},
	"bzmpop":           {"BZMPOP 0 1001 {members} z MAX COUNT 500"},
	"bzpopmax":         {"BZPOPMAX z 0"},
	"bzpopmin":         {"BZPOPMIN {members} z 0"},
	"_pop":             {"_POP 0123456789abcdef BZPOPMIN {members} z 0", "_POP 0123456789abcdef BLMOVE q new LEFT LEFT 0", "_POP 0123456789abcdeg BZMPOP 0 1 z MIN COUNT 10000"},
	"_confirm":         {"_CONFIRM {receipt}"},
	"_renew":           {"_RENEW"},
	"_return":          {"_RETURN"},
	"copy":             {"COPY s new", "COPY h edge0 REPLACE"},
	"decr":             {"DECR n"},
	"decrby":           {"DECRBY n 5"},
	"del":              {"DEL s", "DEL h z", "DEL edge0", "DEL {many}", "DEL {members}"},
	"delex":            {"DELEX k IFEQ x", "DELEX edge0"},
	"expire":           {"EXPIRE s 100", "EXPIRE s -1", "EXPIRE edge0 -1"},
	"expireat":         {"EXPIREAT edge0 1"},
	"getdel":           {"GETDEL k"},
	"getex":            {"GETEX k EX 100"},
	"getset":           {"GETSET k v"},
	"hdel":             {"HDEL h {members}", "HDEL h nothing"},
	"hincrby":          {"HINCRBY h m1 1"},
	"hincrbyfloat":     {"HINCRBYFLOAT h m1 1"},
	"hmset":            {"HMSET h {members}"},
	"hpersist":         {"HPERSIST h FIELDS 1000 {members}"},
	"hset":             {"HSET h {members}", "HSET new {members}"},
	"hsetnx":           {"HSETNX h m1 v", "HSETNX h new v"},
	"incr":             {"INCR n"},
	"incrby":           {"INCRBY n 5"},
	"incrbyfloat":      {"INCRBYFLOAT n 5"},
	"linsert":          {"LINSERT l AFTER m1000 x", "LINSERT l BEFORE nothing x"},
	"lmove":            {"LMOVE l new LEFT RIGHT"},
	"lmpop":            {"LMPOP 1001 {members} l LEFT COUNT 100000"},
	"lpop":             {"LPOP l", "LPOP l 100000"},
	"lpush":            {"LPUSH l {members}"},
	"lpushx":           {"LPUSHX l {members}"},
	"lrem":             {"LREM l 0 m1000", "LREM l -1 nothing"},
	"lset":             {"LSET l 1000 x"},
	"ltrim":            {"LTRIM l 1 1", "LTRIM l 1 0"},
	"rpop":             {"RPOP l 100000"},
	"rpoplpush":        {"RPOPLPUSH l l"},
	"rpush":            {"RPUSH new {members}"},
	"rpushx":           {"RPUSHX l {members}"},
	"mset":             {"MSET {many}", "MSET s v h v"},
	"msetex":           {"MSETEX 500 {many} EX 100"},
	"msetnx":           {"MSETNX new1 v new2 v", "MSETNX {many}"},
	"persist":          {"PERSIST due0"},
	"pexpire":          {"PEXPIRE edge0 -1"},
	"pexpireat":        {"PEXPIREAT edge0 1"},
	"pfadd":            {"PFADD new {members}"},
	"pfcount":          {"PFCOUNT {members}", "PFCOUNT k"},
	"pfmerge":          {"PFMERGE {members}"},
	"psetex":           {"PSETEX edge0 100 v"},
	"restore":          {"RESTORE new 0 {dump}", "RESTORE edge0 0 {dump} REPLACE"},
	"rename":           {"RENAME s {s}new", "RENAME {s}edge s", "RENAME s {s}edge"},
	"renamenx":         {"RENAMENX s {s}new"},
	"sadd":             {"SADD m {members}", "SADD new {members}"},
	"spop":             {"SPOP m", "SPOP m 1000", "SPOP m 10000"},
	"sdiffstore":       {"SDIFFSTORE edge1 m m"},
	"sinterstore":      {"SINTERSTORE edge2 m m"},
	"sunionstore":      {"SUNIONSTORE edge3 m m"},
	"zinterstore":      {"ZINTERSTORE edge4 2 z m"},
	"zunionstore":      {"ZUNIONSTORE edge5 2 z m"},
	"srem":             {"SREM m {members}"},
	"set":              {"SET edge0 v", "SET s v EX 100", "SET k v GET"},
	"setex":            {"SETEX edge0 100 v"},
	"setnx":            {"SETNX new v"},
	"setrange":         {"SETRANGE k 100 v"},
	"unlink":           {"UNLINK {many}", "UNLINK s"},
	"zadd":             {"ZADD z {scores}", "ZADD new {scores}"},
	"zincrby":          {"ZINCRBY z 5 m1"},
	"zmpop":            {"ZMPOP 1001 {members} z MIN COUNT 10000"},
	"zpopmax":          {"ZPOPMAX z 10000"},
	"zpopmin":          {"ZPOPMIN z 10000"},
	"zrem":             {"ZREM z {members}"},
	"zremrangebyrank":  {"ZREMRANGEBYRANK z 5000 14999", "ZREMRANGEBYRANK z 0 -1", "ZREMRANGEBYRANK z 1 -1"},
	"zremrangebyscore": {"ZREMRANGEBYSCORE z 1 9999", "ZREMRANGEBYSCORE z 1 15000", "ZREMRANGEBYSCORE z -inf +inf"},
	"_zremranks":       {"_ZREMRANKS z 4000 -4000", "_ZREMRANKS z 1 -1"},
	"_zremscores":      {"_ZREMSCORES z 1 +inf"},
	"_cleanup":         {"_CLEANUP"},
	"_expire":          {"_EXPIRE"},
	"_flushdb":         {"SET {millrace-db-1}k v", "_FLUSHDB 0"},
	"_flushatonce":     {"SET {millrace-db-1}k v", "_FLUSHATONCE"},
	"_flush":           {"_FLUSH"},
	"_eval":            {"_EVAL while(1)do(redis.call)('hgetall','h')end 1 h {context}", "_EVAL while(1)do(redis.call)('zpopmin','z')end 1 z {context}"},
	"_evalsha":         {"_EVALSHA {sha} 1 h {context}"},
	"_scriptload":      {"_SCRIPTLOAD return(1)"},
	"_scriptflush":     {"_SCRIPTFLUSH"},
	"_mark":            {"_MARK 1 1"},
	"_mirror":          {"_MIRROR m following mirrored: host:1 c"},
	"_mirrored":        {"_MIRRORED s 1 0-0 1"},
	"_mirrorpart":      {"_MIRRORPART s 1 0-0 1 1 5-0"},
	"_mirrorchange":    {"_MIRRORCHANGE mirrored:s 1 0 1 CREATE k 1 2"},
	"_setpolicies":     {"_SETPOLICIES old new"},
	"_setting":         {"_SETTING stream-node-max-entries 7"},
}

// keyWorkRig returns a state with values of n records: the stream s, the hash h, the set m and the sorted set z.
// edge0, edge1 and so on are hashes of 500 fields, {s}edge is another one, and due0, due1 and so on
// have deadlines that have passed.
func keyWorkRig(t *testing.T, n int) *statetest.Rig {
	r := manyPending(t, n, 0)
	for i := 0; i < n; i += 1000 {
		fields, members := statetest.Argv("HSET", "h"), statetest.Argv("ZADD", "z")
		elements := statetest.Argv("RPUSH", "l")
		set := statetest.Argv("SADD", "m")
		for j := range 1000 {
			m := fmt.Sprint("m", i+j)
			elements = append(elements, []byte(m))
			set = append(set, []byte(m))
			fields, members = append(fields, statetest.Argv(m, "v")...), append(members, statetest.Argv(fmt.Sprint(i+j), m)...)
		}
		r.Run(elements)
		r.Run(fields)
		r.Run(members)
		r.Run(set)
	}
	edge := statetest.Argv("HSET", "{s}edge")
	for j := range 500 {
		edge = append(edge, statetest.Argv(fmt.Sprint("f", j), "v")...)
	}
	r.Run(edge)
	for i := range 1000 {
		if i < 100 {
			r.Do(fmt.Sprintf("COPY {s}edge edge%d", i))
		}
		r.Do(fmt.Sprintf("COPY {s}edge due%d", i%250))
		r.Do(fmt.Sprintf("PEXPIRE due%d 1000", i%250))
	}
	r.Do("SET k " + strings.Repeat("x", 1000))
	r.Do("SET n 5")
	r.Do("RPUSH q a b c")
	r.Do("XGROUP CREATE s left 0")
	r.Do("XREADGROUP GROUP left c STREAMS s >")
	r.Do("XGROUP DELCONSUMER s left c")
	return r
}

// TestWorkOfKeys is TestWorkOfARecord for the commands on keys, strings, hashes and sorted sets.
func TestWorkOfKeys(t *testing.T) {
	sizes := []int{2_000, 20_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	var many, members, scores strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&many, " edge%d", i)
		fmt.Fprintf(&members, " m%d", 2*i)
		fmt.Fprintf(&scores, " %d m%d", i, i)
	}
	words := strings.NewReplacer("{many}", many.String(), "{members}", members.String(), "{scores}", scores.String())
	for _, n := range sizes {
		r := keyWorkRig(t, n)
		for _, c := range state.Commands() {
			if !c.Is(command.Write) || c.Group == "stream" || c.Name == "_xstep" || c.Name == "_xapply" || c.Group == "transactions" { // see TestWorkOfChanges and TestWorkOfIntents
				continue
			}
			if c.Name == "_setstate" || c.Name == "_mirrordue" || c.Name == "_mirrorlowered" { // see TestWorkOfMirroredState
				continue
			}
			if strings.HasPrefix(c.Name, "_purge") { // the tests of package purge check each call
				continue
			}
			if len(keyWorkLines[c.Name]) == 0 && !strings.HasPrefix(c.Name, "_tier") { // see TestWorkOfUploads
				t.Errorf("%s: add its hardest call to keyWorkLines, so that its Work is checked", c.Name)
			}
			for _, line := range keyWorkLines[c.Name] {
				argv := statetest.Argv(strings.Fields(words.Replace(line))...)
				for i := range argv {
					if string(argv[i]) == "{receipt}" {
						argv[i] = r.Do("_POP fedcba9876543210 BZPOPMIN z 0").Elems[0].Str
					}
					if string(argv[i]) == "{sha}" {
						argv[i] = r.Do("_SCRIPTLOAD while(1)do(redis.call)('hset','h','m1',1)end").Str
					}
					if string(argv[i]) == "{context}" {
						argv[i] = script.Context{}.Call(argv[:1], false)[1]
					}
					if string(argv[i]) == "{dump}" {
						argv[i] = r.Do("DUMP s").Str
					}
				}
				if c.Name == "_return" {
					for i := range 300 {
						r.Do(fmt.Sprintf("_POP %016d BZPOPMAX z 0", i))
					}
					r.NowMS += 30_000
				}
				if c.Name == "_expire" {
					r.NowMS += 2000
				}
				ops, reply := r.WorksOn(argv)
				most := c.Work.Most(len(argv), 0)
				if testing.Verbose() {
					t.Logf("%7d of %7d operations, n=%5d %.50s: %.60s", ops, most, n, line, resp.Print(reply, 2))
				}
				if ops > most {
					t.Errorf("%.60s, n=%d: %d operations, and the bound is %d", line, n, ops, most)
				}
			}
		}
	}
}

// TestWorkOfReads runs reading commands that walk over names or elements on a state with far more of
// them than one call may look at. None of them holds up its shard, because they run on views, but a
// shard runs only four at a time.
func TestWorkOfReads(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs more names than a SCAN may look at")
	}
	const names = 30_000
	r := keyWorkRig(t, 20_000)
	for i := 0; i < names; i += 5000 {
		argv := statetest.Argv("MSET")
		for j := range 5000 {
			argv = append(argv, statetest.Argv(fmt.Sprintf("{t}%d", i+j), "v")...)
		}
		r.Run(argv)
	}
	for _, tc := range []struct {
		line string
		most int
	}{
		{"SCAN 0 COUNT 1000000 MATCH nothing*", 10_800}, // a step for each name, and some to skip other keys
		{"SCAN 0 COUNT 1000000", 20_800},                // and a look-up of its head
		{"SCAN 0 COUNT 1000000 TYPE zset", 20_800},
		{"SCAN 0", 50},
		{"_KEYS nothing* 100000", names + 1000},
		{"_KEYS * 10000", 5 + database.Count}, // refused, because there are more names
		{"_RANDOMKEY 123456789123", 2100},
		{"_SLOTNAMES 15891 0 1000000", 10_100},
		{"_SLOTCOUNT 15891 0 1000000", 10_100},
		{"HSCAN h 0 COUNT 1000000 MATCH nothing*", 10_100},
		{"ZSCAN z 0 COUNT 1000000", 10_100},
		{"MEMORY USAGE s SAMPLES 1000000", 40_000},
		{"MEMORY USAGE h SAMPLES 1000000", 10_100},
		{"DBSIZE", 5 + database.Count}, // the counts of the other databases are subtracted
		{"TTL s", 5}, {"TYPE s", 5}, {"EXISTS s h z", 5}, {"OBJECT ENCODING h", 5}, {"HLEN h", 5}, {"ZCARD z", 5},
	} {
		line := strings.Replace(tc.line, "DBSIZE", "_DBSIZE", 1)
		b := r.DB.NewIndexedBatch()
		c := &statetest.OpsBatch{Batch: pebblekv.NewBatch(b)}
		replies, refusal, err := r.State.Read(c, r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)})
		if err != nil || refusal != nil {
			t.Fatalf("%s: %v, %v", line, refusal, err)
		}
		if testing.Verbose() {
			t.Logf("%7d of %7d operations: %s: %.60s", c.Ops, tc.most, line, resp.Print(replies[0], 2))
		}
		if c.Ops > tc.most {
			t.Errorf("%s: %d operations, and the bound is %d", line, c.Ops, tc.most)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
