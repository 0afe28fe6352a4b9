package script_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/state/statetest"
)

// manyJobs is the number of jobs that one script, or one EXEC of scripts, must be able to add, move or delete.
const manyJobs = 50_000

// A jobWork imitates a call of a job framework that grows with the backlog.
type jobWork struct {
	name   string
	fill   string // Lua that adds job i, whose payload is p
	script string
	each   bool   // whether the script is called for each job, with its number, in one EXEC
	left   string // Lua that returns how many of ARGV[1] jobs are not done
}

// fillJob adds a job as a hash of 12 fields.
const fillJob = `redis.call('hset', 'queue:mail:' .. i, 'name', 'send', 'data', p, 'opts', '{"attempts":3}', 'timestamp', 1.8e12 + i, 'delay', 0,
	'priority', 0, 'started', 1.8e12, 'ended', 1.8e12, 'attempts', 1, 'worker', 'w1', 'result', 'null', 'progress', 100) `

// addJob makes ten commands for a job. Like the scripts of frameworks, it is long and defines helpers that it does not use.
var addJob = "--" + strings.Repeat("-", 20_000) + "\nlocal call = redis.call\n" +
	strings.Repeat("local function helper(k) return call('get', k) end\n", 25) + `
	local q = 'queue:mail:'
	local opts = cmsgpack.unpack(cmsgpack.pack({attempts = 3, backoff = {type = 'fixed', delay = 1000}, keep = 1000}))
	local id = call('incr', q .. 'id') .. ''
	local most = call('hget', q .. 'meta', 'events') or 10000
	if call('exists', q .. id) == 1 then return id end
	call('hmset', q .. id, 'name', 'send', 'data', ARGV[2], 'opts', cjson.encode(opts), 'timestamp', 1.8e12 + id, 'delay', 0, 'priority', 0)
	call('xadd', q .. 'events', '*', 'event', 'added', 'job', id, 'name', 'send')
	call('hmget', q .. 'meta', 'paused', 'concurrency', 'max', 'duration')
`

const addedEvent = ` call('xadd', q .. 'events', 'maxlen', '~', most, '*', 'event', 'waiting', 'job', id) return id`

var jobWorks = []jobWork{{
	name: "add", each: true,
	script: addJob + `call('lpush', q .. 'wait', id) call('zadd', q .. 'marker', 0, '0')` + addedEvent,
	left:   `return ARGV[1] - redis.call('llen', 'queue:mail:wait')`,
}, {
	name: "add delayed", each: true,
	script: addJob + `local due = (1.8e12 + id * 7919 % 60000) * 4096
		call('zrevrangebyscore', q .. 'delayed', due + 4095, due, 'withscores', 'limit', 0, 1)
		call('zadd', q .. 'delayed', due, id)
		call('zadd', q .. 'marker', call('zrange', q .. 'delayed', 0, 0, 'withscores')[2] / 4096, '1')` + addedEvent,
	left: `return ARGV[1] - redis.call('zcard', 'queue:mail:delayed')`,
}, {
	name: "drop old results",
	fill: fillJob + `redis.call('zadd', 'done', i, i) redis.call('zadd', 'done', 1e9, 'new')`,
	script: `for _, id in ipairs(redis.call('zrevrange', 'done', 1, -1)) do
			local key = 'queue:mail:' .. id
			redis.call('hmget', key, 'parent', 'unique')
			redis.call('hget', key, 'duplicate')
			redis.call('del', key, key .. ':logs', key .. ':dependencies', key .. ':processed', key .. ':failed', key .. ':unsuccessful')
		end
		return redis.call('zremrangebyrank', 'done', 0, -2)`,
	left: `return redis.call('dbsize') + redis.call('zcard', 'done') - 2`,
}, {
	name: "empty a queue",
	fill: fillJob + `redis.call('rpush', 'wait', i)`,
	script: `local id = redis.call('lpop', 'wait')
		while id do
			redis.call('del', 'queue:mail:' .. id)
			redis.call('del', 'queue:mail:' .. id .. ':dependents')
			id = redis.call('lpop', 'wait')
		end`,
	left: `return redis.call('dbsize')`,
}, {
	name: "move due payloads",
	fill: `redis.call('zadd', 'delayed', i, i .. p .. p .. p, 1e13, 'later')`,
	script: `local due = redis.call('zrangebyscore', 'delayed', '-inf', 1e12)
		redis.call('zremrangebyrank', 'delayed', 0, #due - 1)
		for i = 1, #due, 100 do
			local last = math.min(i + 99, #due)
			redis.call('rpush', 'wait', unpack(due, i, last))
			for _ = i, last do redis.call('rpush', 'notify', 1) end
		end
		return due`,
	left: `return ARGV[1] - redis.call('llen', 'wait')`,
}, {
	name: "move one by one",
	fill: fillJob + `redis.call('zadd', 'delayed', i, i)`,
	script: `local id = redis.call('zrangebyscore', 'delayed', '-inf', '+inf', 'limit', 0, 1)[1]
		while id do
			redis.call('zrem', 'delayed', id)
			redis.call('lpush', 'wait', id)
			redis.call('hset', 'queue:mail:' .. id, 'delay', 1)
			redis.call('xadd', 'events', 'maxlen', '~', 10000, '*', 'event', 'waiting', 'job', id)
			id = redis.call('zrangebyscore', 'delayed', '-inf', '+inf', 'limit', 0, 1)[1]
		end`,
	left: `return ARGV[1] - redis.call('llen', 'wait')`,
}, {
	name: "delete each", each: true,
	fill: fillJob + `redis.call('zadd', 'done', i, i)`,
	script: `local key = 'queue:mail:' .. ARGV[1]
		if redis.call('get', key .. ':lock') or redis.call('zscore', 'failed', ARGV[1]) then return 0 end
		redis.call('smembers', key .. ':dependencies')
		redis.call('hgetall', key)
		redis.call('zrem', 'done', ARGV[1])
		return redis.call('del', key, key .. ':logs', key .. ':dependencies')`,
	left: `return redis.call('dbsize')`,
}}

// prepare makes a backlog of n jobs, and returns the call.
func (w jobWork) prepare(c statetest.Caller, n int) [][][]byte {
	payload := strings.Repeat("p", 200)
	for i := 0; i < n && w.fill != ""; i += 1000 {
		c.Want("local p = ARGV[2] for i = ARGV[1] + 1, ARGV[1] + 1000 do "+w.fill+" end return 'filled'", fmt.Sprint("0 ", i, " ", payload), "filled")
	}
	if !w.each {
		return [][][]byte{c.Words(w.script, "0")}
	}
	cmds, stored := [][][]byte{c.Words(w.script, "0 1 "+payload)}, sha(w.script)
	for i := 2; i <= n; i++ {
		cmds = append(cmds, c.Words(stored, fmt.Sprint("0 ", i, " ", payload)))
	}
	return cmds
}

// TestManyJobsFitOneCall checks that a share of the jobs takes no more than that share of the budgets. With TEST_LONG, it takes all jobs.
func TestManyJobsFitOneCall(t *testing.T) {
	n := 2000
	if os.Getenv("TEST_LONG") != "" {
		n = manyJobs
	}
	for _, w := range jobWorks {
		t.Run(w.name, func(t *testing.T) {
			c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
			for _, reply := range c.Apply(w.prepare(c, n)...) {
				if reply.IsErr() {
					t.Fatal(resp.Print(reply, 2))
				}
			}
			units, bytes := c.State.Spent(), c.State.LastCall().Memory.Held
			if units*(manyJobs/n) > keyspace.MaxWork || bytes*(manyJobs/n) > keyspace.MaxMemory {
				t.Errorf("%d jobs take %d units and %d MiB", n, units, bytes>>20)
			}
			if left := c.Eval(w.left, "0 "+strconv.Itoa(n)); left != ":0" {
				t.Errorf("%s jobs are left", left)
			}
		})
	}
}
