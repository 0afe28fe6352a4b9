package collection_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// inline is the length of the longest name that is a part of its keys, and of a chunk of a longer one.
const inline = 1<<16 - 1

func run(r *statetest.Rig, words ...string) resp.Value { return r.Run(statetest.Argv(words...)) }

func texts(v resp.Value) (out []string) {
	for _, e := range v.Elems {
		out = append(out, string(e.Str))
	}
	return out
}

// brief shows long names by their lengths and ends.
func brief(names ...string) (out []string) {
	for _, name := range names {
		out = append(out, fmt.Sprintf("%d:%q", len(name), name[max(len(name)-4, 0):]))
	}
	return out
}

// longModel has the members of the sorted set {k}z with their scores. The set {k}s and the hash {k}h have the same names.
type longModel struct {
	*testing.T
	*rand.Rand
	r      *statetest.Rig
	scores map[string]int
	kinds  int // of scores
}

// name draws a name that ends near the end of a chunk, and shares all but its last bytes with others.
func (m *longModel) name() string {
	name := strings.Repeat("j", []int{0, inline - 2, inline - 1, inline, inline, inline, 2*inline - 1}[m.IntN(7)])
	for range m.IntN(4) {
		name += []string{"\x00", "j", "\xff"}[m.IntN(3)]
	}
	return name
}

func (m *longModel) sorted() []string {
	return slices.SortedFunc(maps.Keys(m.scores), func(a, b string) int { return cmp.Or(m.scores[a]-m.scores[b], strings.Compare(a, b)) })
}

func (m *longModel) want(got, want []string, words ...string) {
	m.Helper()
	if !slices.Equal(got, want) {
		m.Fatalf("%s %s answers\n%s, want\n%s", words[0], brief(words[1:]...), brief(got...), brief(want...))
	}
}

func (m *longModel) wantList(want []string, words ...string) {
	m.Helper()
	m.want(texts(run(m.r, words...)), want, words...)
}

func (m *longModel) wantInt(want int, words ...string) {
	m.Helper()
	m.want([]string{resp.Print(run(m.r, words...), 2)}, []string{fmt.Sprint(":", want)}, words...)
}

func (m *longModel) add(name string) {
	before, score := len(m.scores), m.IntN(m.kinds)
	m.scores[name] = score
	m.wantInt(len(m.scores)-before, "ZADD", "{k}z", strconv.Itoa(score), name)
	m.wantInt(len(m.scores)-before, "SADD", "{k}s", name)
	m.wantInt(len(m.scores)-before, "HSET", "{k}h", name, strconv.Itoa(score))
}

// removed follows a removal from the sorted set.
func (m *longModel) removed(names ...string) {
	for _, name := range names {
		delete(m.scores, name)
		m.wantInt(1, "SREM", "{k}s", name)
		m.wantInt(1, "HDEL", "{k}h", name)
	}
}

func (m *longModel) step() {
	all := m.sorted()
	if len(all) < 3 || m.IntN(2) == 0 {
		m.add(m.name())
		return
	}
	i := m.IntN(len(all) - 1)
	switch m.IntN(12) {
	case 0:
		m.wantInt(1, "ZREM", "{k}z", all[i], all[i]+"missing")
		m.removed(all[i])
	case 1:
		m.wantList([]string{all[0], ""}, "ZPOPMIN", "{k}z")
		m.removed(all[0])
	case 2:
		m.wantList([]string{all[len(all)-1], ""}, "ZPOPMAX", "{k}z")
		m.removed(all[len(all)-1])
	case 3:
		m.wantInt(2, "ZREMRANGEBYRANK", "{k}z", strconv.Itoa(i), strconv.Itoa(i+1))
		m.removed(all[i : i+2]...)
	case 4:
		name := string(run(m.r, "SPOP", "{k}s").Str)
		m.wantInt(1, "SADD", "{k}s", name)
		m.wantInt(1, "ZREM", "{k}z", name)
		m.removed(name)
	case 5, 6:
		m.wantInt(i, "ZRANK", "{k}z", all[i])
		m.wantInt(len(all)-1-i, "ZREVRANK", "{k}z", all[i])
		m.wantList([]string{strconv.Itoa(m.scores[all[i]]), ""}, "HMGET", "{k}h", all[i], all[i]+"missing")
	case 7:
		m.wantList(all[i:i+2], "ZRANGE", "{k}z", strconv.Itoa(i), strconv.Itoa(i+1))
		m.wantList(all[i:i+2], "ZRANGEBYSCORE", "{k}z", "0", "9", "LIMIT", strconv.Itoa(i), "2")
	default:
		m.lexRange(all)
	}
}

func (m *longModel) lexRange(all []string) {
	if m.kinds > 1 {
		return
	}
	from, to := []string{"[", "("}[m.IntN(2)]+m.name(), []string{"[", "("}[m.IntN(2)]+m.name()
	want := slices.DeleteFunc(all, func(name string) bool { return name < from[1:] || name > to[1:] || "("+name == from || "("+name == to })
	m.wantList(want, "ZRANGEBYLEX", "{k}z", from, to)
	slices.Reverse(want)
	m.wantList(want[min(2, len(want)):], "ZREVRANGEBYLEX", "{k}z", to, from, "LIMIT", "2", "-1")
}

// scan returns the sorted names of a whole scan, whose replies have so many parts for each.
func (m *longModel) scan(command, key string, width int) (names []string) {
	for cursor := ""; cursor != "0"; {
		v := run(m.r, command, key, cmp.Or(cursor, "0"), "COUNT", "3")
		for element := range slices.Chunk(texts(v.Elems[1]), width) {
			names = append(names, element[0])
		}
		cursor = string(v.Elems[0].Str)
	}
	slices.Sort(names)
	return names
}

// TestLongNamesModel compares all three types with a map. It begins at the level before, whose names must keep their places.
func TestLongNamesModel(t *testing.T) {
	for seed := range uint64(3) {
		m := &longModel{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), r: statetest.NewLargeRig(t), scores: map[string]int{}, kinds: 1 + int(seed/2)}
		m.r.State.SetLevel(level.LargeMembers - 1)
		for range 20 {
			if name := m.name(); len(name) <= inline {
				m.add(name)
			}
		}
		m.r.State.SetLevel(level.LargeMembers)
		for range 250 {
			m.step()
		}
		for _, key := range []string{"{k}z", "{k}s", "{k}h"} {
			m.wantInt(1, "COPY", key, "{k}copy")
			run(m.r, "RESTORE", "{k}restored", "0", string(run(m.r, "DUMP", "{k}copy").Str))
			m.r.Check(t)
			m.wantInt(2, "DEL", key, "{k}copy")
			run(m.r, "RENAME", "{k}restored", key)
		}
		names := slices.Sorted(maps.Keys(m.scores))
		m.wantList(m.sorted(), "ZRANGE", "{k}z", "0", "-1")
		m.wantInt(len(names), "ZCOUNT", "{k}z", "0", "9")
		m.want(m.scan("ZSCAN", "{k}z", 2), names, "ZSCAN")
		m.want(m.scan("HSCAN", "{k}h", 2), names, "HSCAN")
		m.want(m.scan("SSCAN", "{k}s", 1), names, "SSCAN")
		m.want(slices.Sorted(slices.Values(texts(run(m.r, "SINTER", "{k}s", "{k}s")))), names, "SINTER")
		m.r.Check(t)
	}
}

// TestFullBucket has hundreds of jobs that differ only at their ends. No command may read all of them.
func TestFullBucket(t *testing.T) {
	r := statetest.NewLargeRig(t)
	var jobs []string
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(300) {
		jobs = append(jobs, strings.Repeat("j", 70_000)+strconv.Itoa(i))
		run(r, "ZADD", "z", "1", jobs[len(jobs)-1])
	}
	slices.Sort(jobs)
	if got := texts(r.Do("ZRANGE z 0 -1")); !slices.Equal(got, jobs) {
		t.Errorf("the order is %s", brief(got...))
	}
	for _, words := range [][]string{{"ZADD", "z", "1", jobs[150] + "x"}, {"ZREM", "z", jobs[150]}, {"ZPOPMIN", "z"}, {"ZREMRANGEBYRANK", "z", "99", "99"}} {
		if ops, reply := r.WorksOn(statetest.Argv(words...)); ops > 50 || reply.IsErr() {
			t.Errorf("%s takes %d operations: %.80s", words[0], ops, reply.Str)
		}
	}
}

// TestLongestName takes a member of the greatest size through each way of removing it.
func TestLongestName(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r, job := statetest.NewLargeRig(t), strings.Repeat("j", keyspace.MaxStringBytes-2)+"id"
	for _, words := range [][]string{{"ZADD", "z", "1", job + "x"}, {"SADD", "z", job + "x"}, {"HSET", "z", job + "x", ""}} {
		if got := run(r, words...); string(got.Str) != string(keyspace.ErrStringTooLong.Str) {
			t.Errorf("%s: %.80s", words[0], got.Str)
		}
	}
	run(r, "ZADD", "z", "9", "last")
	for _, line := range []string{"ZPOPMIN z", "ZMPOP 1 z MIN COUNT 1", "_ZREMSCORES z 0 1", "ZREMRANGEBYRANK z 0 0"} {
		if run(r, "ZADD", "z", "1", job).Int != 1 || r.Do(line).IsErr() || r.Do("ZCARD z").Int != 1 {
			t.Fatalf("%s has not removed the member", line)
		}
	}
	run(r, "SADD", "s", job)
	if got := r.Do("SSCAN s 0 MATCH *id*"); got.IsErr() || len(got.Elems[1].Elems) != 1 {
		t.Errorf("SSCAN: %.80s", got.Str)
	}
	if got := r.Do("MEMORY USAGE s").Int; got < keyspace.MaxStringBytes {
		t.Errorf("the set takes %d bytes", got)
	}
	if got := r.Do("SPOP s"); string(got.Str) != job {
		t.Errorf("SPOP: %.80s", got.Str)
	}
	r.Check(t)
}

// TestDigestIsAnotherName stores the bytes that stand for a long name in its key as a name of their own.
func TestDigestIsAnotherName(t *testing.T) {
	r, long := statetest.NewRig(t), strings.Repeat("j", inline+1)
	digest := sha256.Sum256([]byte(long))
	if got := run(r, "SADD", "s", long, string(digest[:])).Int; got != 2 {
		t.Errorf("SADD answers %d", got)
	}
}

// TestScriptMovesLongJobs moves more bytes with one RPUSH than a client's command may have, as Laravel does with due jobs.
func TestScriptMovesLongJobs(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	c := statetest.Caller{Rig: statetest.NewLargeRig(t)}
	for i := range 4 {
		run(c.Rig, "ZADD", "{q}due", "1", strings.Repeat("j", 5_000_000)+strconv.Itoa(i))
	}
	c.Want(`local jobs = redis.call('zrangebyscore', KEYS[1], '-inf', 1)
		redis.call('zremrangebyrank', KEYS[1], 0, #jobs - 1)
		return redis.call('rpush', KEYS[2], unpack(jobs))`, "2 {q}due {q}ready", ":4")
	c.Want(`local job, many = redis.call('lindex', KEYS[1], 0), {}
		for i = 1, 100 do many[i] = job end
		return redis.pcall('rpush', KEYS[1], unpack(many))`, "1 {q}ready", "OVERBUDGET")
}

func TestLongNamesNeedTheirLevel(t *testing.T) {
	c, long := statetest.Caller{Rig: statetest.NewRig(t)}, strings.Repeat("j", inline+1)
	run(c.Rig, "SADD", "s", long)
	payload := string(c.Do("DUMP s").Str)

	c.Rig = statetest.NewRig(t)
	c.State.SetLevel(level.LargeMembers - 1)
	const refusal = "ERR a member of a set has at most 65535 bytes"
	for _, words := range [][]string{{"SADD", "s", long}, {"SREM", "s", long}, {"RESTORE", "s", "0", payload}} {
		if got := run(c.Rig, words...); string(got.Str) != refusal {
			t.Errorf("%s: %.80s", words[0], got.Str)
		}
	}
	c.Want("return redis.pcall('smismember', KEYS[1], ARGV[1])", "1 s "+long, refusal)
}

// TestCheckFindsDamagedLongNames deletes or changes each record of a long member in turn.
func TestCheckFindsDamagedLongNames(t *testing.T) {
	r := statetest.NewRig(t)
	run(r, "ZADD", "z", "1", strings.Repeat("j", 2*inline+1))
	it, err := r.Reader().Iter(kv.SlotBounds(0, kv.Slots-1))
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	records := 0
	for ok := it.First(); ok; ok = it.Next() {
		key, value := it.Key(), it.Value()
		if len(key) <= keyspace.ValuePrefixLen || int(key[2])<<8|int(key[3]) != keyspace.ValueLen {
			continue
		}
		records++
		changed := slices.Clone(value)
		changed[len(changed)-1]++
		for _, damage := range []func(kv.Batch) error{
			func(b kv.Batch) error { return b.Delete(key) },
			func(b kv.Batch) error { return b.Set(key, changed) },
		} {
			r.Commit(damage)
			if state.Check(r.Reader(), 0, kv.Slots-1) == nil {
				t.Errorf("no finding about %.60s", state.PrintKey(key))
			}
		}
		r.Commit(func(b kv.Batch) error { return b.Set(key, value) })
	}
	if r.Check(t); records != 5 {
		t.Errorf("the member has %d records", records)
	}
}

// TestPopsTakeWhatListsDo pops more members, and more bytes, than the level before allows.
func TestPopsTakeWhatListsDo(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r := statetest.NewLargeRig(t)
	fillSet(r, "m", 11_000)
	r.Do("ZUNIONSTORE {s}z 1 s")
	for _, line := range []string{"SPOP s 10500", "ZPOPMAX {s}z 10500"} {
		if got := r.Do(line); got.IsErr() {
			t.Errorf("%s: %s", line, got.Str)
		}
	}
	for i := range 7 {
		run(r, "ZADD", "z", "1", strconv.Itoa(i)+strings.Repeat("j", 5_000_000))
	}
	r.WantShown("ZPOPMIN z 7", "more than 32 MiB")
	if got := r.Do("ZMPOP 1 z MIN COUNT 7"); got.IsErr() || len(got.Elems[1].Elems) != 3 { // a lease holds 17 MiB
		t.Errorf("ZMPOP: %.80s", resp.Print(got, 2))
	}
	if got := r.Do("ZPOPMIN z 4"); len(got.Elems) != 2*4 {
		t.Errorf("ZPOPMIN: %.80s", got.Str)
	}
}
