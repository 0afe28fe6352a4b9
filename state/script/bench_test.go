package script_test

import (
	"strings"
	"testing"

	"millrace/state/statetest"
)

// BenchmarkEvalWholeBudget measures how long a script can hold its shard. Each of them is undone in the end.
func BenchmarkEvalWholeBudget(b *testing.B) {
	for _, tc := range []struct{ name, body string }{
		{"loop", ``},
		{"get", `redis.call('get', i)`},
		{"set", `redis.call('set', i, 'v', 'px', 1000)`},
		{"set-del", `redis.call('set', 'k', 'v'); redis.call('del', 'k')`},
		{"zadd", `redis.call('zadd', 'z', i, i)`},
		{"zadd-zpop", `redis.call('zadd', 'z', -i, i); redis.call('zpopmax', 'z')`},
		{"zadd-zrem", `redis.call('zadd', 'z', 0, i); redis.call('zrem', 'z', i); redis.call('zadd', 'z', 1, 'last'); redis.call('zrange', 'z', 0, 0)`},
		{"xadd", `redis.call('xadd', i, '*', 'f', 'v')`},
		{"xadd-xrange", `redis.call('xadd', 's', 'maxlen', 5, '*', 'f', 'v'); redis.call('xrange', 's', '-', '+')`},
		{"xgroup", `redis.call('xgroup', 'create', 's', 'g', 0, 'mkstream'); redis.call('xgroup', 'destroy', 's', 'g')`},
		{"rpush-lpop", `redis.call('rpush', 'l', i, i); redis.call('lpop', 'l')`},
		{"del-keys", `redis.call('set', i, 'v'); redis.call('del', i); redis.call('keys', '*')`},
		{"del-scan", `redis.call('set', i, 'v'); redis.call('del', i); redis.call('scan', 0)`},
		{"hdel-hgetall", `redis.call('hset', 'h', i, 1, 'stays', 1); redis.call('hdel', 'h', i); redis.call('hgetall', 'h')`},
		{"zadd-zpopmin", `redis.call('zadd', 'z', i, i, 1e13, 'last'); redis.call('zpopmin', 'z')`},
		{"hset", `redis.call('hset', 'h', i * 7919 % 1000003, i)`},
		{"hget", `if i < 2e5 then redis.call('hset', 'h', i, i) else redis.call('hget', 'h', i * 7919 % 2e5) end`},
		{"incr", `redis.call('incr', 'n')`},
		{"spop", `redis.call('sadd', 's', i, -i); redis.call('spop', 's')`},
		{"pcall", `redis.pcall('nosuch')`},
		{"copy", `if i == 1 then for j = 1, 900 do redis.call('hset', 'h', j, j) end end; redis.call('copy', 'h', 'g', 'replace')`},
	} {
		b.Run(tc.name, func(b *testing.B) {
			c := statetest.Caller{Rig: statetest.NewRig(b), DB: 1}
			for b.Loop() {
				if got := c.Eval("for i = 1, 1e12 do "+tc.body+" end", "0"); !strings.Contains(got, "OVERBUDGET") {
					b.Fatal(got)
				}
			}
			reportCall(b, c)
		})
	}
}

// BenchmarkEvalSHA measures a short script, as that of a lock.
func BenchmarkEvalSHA(b *testing.B) {
	const script = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], 9000) end return 0`
	c := statetest.Caller{Rig: statetest.NewRig(b)}
	c.Do("SET lock mine")
	c.Want(script, "1 lock mine", "1")
	words := c.Words(sha(script), "1 lock mine")
	for b.Loop() {
		c.Apply(words)
	}
}

// reportCall reports what the last call has taken of its budgets.
func reportCall(b *testing.B, c statetest.Caller) {
	b.ReportMetric(float64(c.State.Spent()), "units")
	b.ReportMetric(float64(c.State.LastCall().Memory.Held>>20), "MiB")
}

// BenchmarkManyJobs measures the largest calls that frameworks are promised.
func BenchmarkManyJobs(b *testing.B) {
	for _, w := range jobWorks {
		b.Run(w.name, func(b *testing.B) {
			var c statetest.Caller
			for range b.N {
				b.StopTimer()
				c = statetest.Caller{Rig: statetest.NewRig(b), DB: 1}
				cmds := w.prepare(c, manyJobs)
				b.StartTimer()
				if reply := c.Apply(cmds...)[0]; reply.IsErr() {
					b.Error(reply)
				}
			}
			reportCall(b, c)
		})
	}
}
