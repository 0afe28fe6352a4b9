package state_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/growth"
	"millrace/resp"
	"millrace/state/statetest"
)

// Each call is short and writes about 100 kB. A limit of half of that undoes it, unless it moves the bytes.
func TestGrowthIsLimited(t *testing.T) {
	const size = 100_000
	value := strings.Repeat("v", size)
	command := func(lines ...string) func(statetest.Caller) string {
		return func(c statetest.Caller) string { return resp.Print(c.Apply(linesInOne(lines...)...)[0], 2) }
	}
	script := func(source string) func(statetest.Caller) string {
		return func(c statetest.Caller) string { return c.Eval(source, "0") }
	}
	for name, tc := range map[string]struct {
		run   func(statetest.Caller) string
		moves bool
	}{
		"SUNIONSTORE":     {run: command("SUNIONSTORE to set")},
		"ZUNIONSTORE":     {run: command("ZUNIONSTORE to 1 set")},
		"COPY of a list":  {run: command("COPY list to")},
		"COPY of streams": {run: command("COPY stream to")},
		"SETRANGE":        {run: command(fmt.Sprint("SETRANGE to ", size, " x"))},
		"BITFIELD":        {run: command(fmt.Sprint("BITFIELD to SET u8 ", 8*size, " 1"))},
		"MULTI":           {run: command("DEL string", "COPY set to")},
		"RESTORE":         {run: script(`return redis.call('restore', 'to', 0, redis.call('dump', 'string'))`)},
		"script of RPUSH": {run: script(`for i = 1, 100 do redis.call('rpush', 'to', string.rep('v', 1000)) end`)},
		"script of XADD":  {run: script(`for i = 1, 100 do redis.call('xadd', 'to', '*', 'f', string.rep('v', 1000)) end`)},
		"script of a pop": {run: script(`return redis.call('hset', 'to', 'job', redis.call('lpop', 'list'))`), moves: true},
		"small removal":   {run: command("SREM set 0"+value[:size/100], "SUNIONSTORE to set")},
		"large read and small removal": {run: script(`local all = redis.call('zrange', 'due', 0, -1)
			redis.call('zremrangebyrank', 'due', 0, 0) return redis.call('rpush', 'to', unpack(all))`)},
		"Laravel's pop": {run: script(`local job = redis.call('lpop', 'list') redis.call('zadd', 'to', 1, job) return {job, job}`), moves: true},
		"Laravel's migration": {run: script(`local due = redis.call('zrangebyscore', 'due', '-inf', 1)
			redis.call('zremrangebyrank', 'due', 0, #due - 1) redis.call('rpush', 'to', unpack(due))`), moves: true},
		"move of a field": {run: script(`local job = redis.call('hget', 'hash', 'id')
			redis.call('hdel', 'hash', 'id') redis.call('rpush', 'to', job)`), moves: true},
	} {
		c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
		c.Apply(linesInOne("SET string "+value, "RPUSH list "+value, "XADD stream * f "+value, "HSET hash id "+value)...)
		for i := range 100 {
			c.Apply(linesInOne(fmt.Sprint("SADD set ", i, value[:size/100]), fmt.Sprint("ZADD due 1 ", i, value[:size/100]))...)
		}
		unchanged := func() bool { return command("EXISTS to")(c) == ":0" && command("EXISTS string list")(c) == ":2" }

		limit := growth.Limit{Bytes: size / 2, MoveBytes: 4 * size}
		if tc.moves {
			limit = growth.Limit{Bytes: 4 * size, MoveBytes: size / 2}
		}
		c.State.LimitGrowth(limit)
		if v := tc.run(c); !strings.Contains(v, "NOSPACE") || c.State.Growth() != (growth.Report{}) || !unchanged() {
			t.Errorf("%s beyond its limit: %.60s", name, v)
		}
		c.State.LimitGrowth(growth.Limit{Bytes: limit.MoveBytes, MoveBytes: 4 * size})
		if v, r := tc.run(c), c.State.Growth(); r.Bytes < size || (r.Made() == 0) != tc.moves {
			t.Errorf("%s within its limit: %.60s, %+v", name, v, r)
		}
	}
}

// Only commands that need room count, so that a limit never keeps a call from making room.
func TestRemovalsDoNotGrow(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.Apply(linesInOne("RPUSH list a b c d", "ZADD z 1 a 2 b", "SET k v")...)
	c.State.LimitGrowth(growth.Limit{Bytes: 1, MoveBytes: 1})
	if v := c.Apply(linesInOne("LREM list 1 b", "LMOVE list other LEFT LEFT", "ZREM z a", "DEL k")...); v[0].IsErr() {
		t.Errorf("%s", v[0].Str)
	}
}

// These commands write their whole string again. That must not undo the EXEC that keeps a job.
func TestRewritesDoNotGrow(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	elements := ""
	for i := range 3000 {
		elements += fmt.Sprint(" ", i)
	}
	c.Apply(linesInOne("SETRANGE log 200000 x", "PFADD seen"+elements, "PFADD other a b c")...)
	c.State.LimitGrowth(growth.Limit{Bytes: 1000, MoveBytes: 1000})
	for _, line := range []string{"APPEND log x", "SETRANGE log 5 x", "BITFIELD log SET u1 9 1", "PFADD seen d e f g h i", "PFMERGE seen other"} {
		if v := c.Apply(linesInOne("ZADD retry 1 job", line)...); v[0].IsErr() {
			t.Errorf("%s: %s", line, v[0].Str)
		}
	}
}
