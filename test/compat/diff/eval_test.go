package diff

import (
	"cmp"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/cluster"
)

// evalPair returns connections to database 1 of a node and of Redis.
func evalPair(t *testing.T) (ours, theirs *client) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("there is no redis-server to compare with")
	}
	ours, theirs = dial(t, cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}).Addrs()[0]), dial(t, startRedis(t, path))
	for _, c := range []*client{ours, theirs} {
		if v := c.do("SELECT", "1"); v.IsErr() {
			t.Fatal(v)
		}
	}
	return ours, theirs
}

// TestEval compares the commands about scripts with Redis, in both protocol versions. The parts of a line are its words.
func TestEval(t *testing.T) {
	const one = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" // return 1
	lines := strings.Split(`SCRIPT|FLUSH
EVALSHA|`+one+`|0
EVALSHA|abc|x
EVAL|return 1|0
EVALSHA|`+strings.ToUpper(one)+`|0
EVALSHA_RO|`+one+`|1|k
SCRIPT|EXISTS|`+one+`|x
SCRIPT|FLUSH|ASYNC
SCRIPT|FLUSH|NOW
SCRIPT|EXISTS|`+one+`
SCRIPT|LOAD|return 1
SCRIPT|LOAD|
SCRIPT|KILL
EVAL|return 1|x
EVAL|return 1|-1
EVAL|return 1|2|k
EVAL|return 1
EVAL|return {KEYS, ARGV}|2|a|b|c|
EVAL|return {1, 2.9, 'x', false, true, {ok='fine'}, {err='BAD no'}, nil, 5}|0
EVAL|return redis.call('set', KEYS[1], 1)|1|k
EVAL_RO|return redis.call('get', KEYS[1])|1|k
EVAL_RO|return redis.call('del', KEYS[1])|1|k
EVAL_RO|return redis.pcall('publish', 'news', 'x')|0
EVAL|return redis.call('publish', 'news', 'x')|0
EVAL|redis.call('incr', 'k'); redis.call('hget', 'k', 'f'); redis.call('del', 'k')|0
GET|k
EVAL|return redis.pcall('hget', 'k', 'f')|0
EVAL|return redis.call('nosuch')|0
EVAL|return redis.call('get')|0
EVAL|return redis.call('multi')|0
EVAL|return redis.call('eval', 'return 1', 0)|0
EVAL|return {redis.call('ping'), redis.call('echo', 'x'), #redis.call('time')}|0
EVAL|return {redis.call('keys', '*'), redis.call('scan', 0), redis.call('dbsize')}|0
EVAL|redis.call('zadd', 'z', 1.5, 'a'); return {redis.call('zscore', 'z', 'a'), redis.call('zrange', 'z', 0, -1, 'withscores')}|0
EVAL|redis.setresp(3); return {redis.call('zscore', 'z', 'a'), redis.call('zrange', 'z', 0, -1, 'withscores'), redis.call('get', 'none')}|0
EVAL|redis.call('hset', 'h', 'f', 'v'); redis.setresp(3); return redis.call('hgetall', 'h')|0
DEL|k|z|h
MULTI
SCRIPT|LOAD|return 2
EVAL|return redis.call('incr', 'k')|0
EVAL|return redis.call('hget', 'k', 'f')|0
EVALSHA|`+one+`|0
EXEC
DEL|k`, "\n")
	lines = append(lines, "EVAL|#!lua flags=no-writes\nreturn redis.call('set', 'k', 1)|0", "EVAL_RO|#!lua\nreturn 1|0")
	ours, theirs := evalPair(t)
	for _, proto := range []string{"2", "3"} {
		ours.do("HELLO", proto)
		theirs.do("HELLO", proto)
		for _, line := range lines {
			words := strings.Split(line, "|")
			a := strings.Replace(ours.do(words...).String(), ": 'nosuch'", "", 1) // only Millrace names an unknown command
			if b := theirs.do(words...).String(); a != b {
				t.Errorf("RESP%s: %s\n  Millrace  %s\n  Redis     %s", proto, line, a, b)
			}
		}
	}
}

// TestEvalRandomCommands runs random commands inside scripts, several in each, and compares what the scripts see.
func TestEvalRandomCommands(t *testing.T) {
	const script = `local out = {}
		for i, line in ipairs(ARGV) do
			local words = {}
			for word in string.gmatch(line, '%S+') do words[#words + 1] = word end
			local reply = redis.pcall(unpack(words))
			out[i] = {type(reply), reply}
		end
		return out`
	forms := strings.Split(`SET K N;SET K N NX GET;GET K;INCRBY K N;APPEND K N;DEL K K;EXISTS K K;RENAME K K;TYPE K;MGET K K;EXPIRE K 9999N;PERSIST K;DBSIZE;`+
		`HSET K N N;HGET K N;HDEL K N;HLEN K;HINCRBY K N N;ZADD K N N;ZRANGE K 0 -1 WITHSCORES;ZPOPMIN K;ZSCORE K N;ZREMRANGEBYSCORE K 0 N;`+
		`XADD K N-N f N;XRANGE K - +;XLEN K;XTRIM K MAXLEN N;XGROUP CREATE K g 0;XREADGROUP GROUP g c STREAMS K >;XREAD STREAMS K 0;XACK K g N-N;`+
		`RPUSH K N N;LPOP K;LRANGE K 0 -1;LREM K 0 N;RPOPLPUSH K K;SADD K N;SREM K N;SISMEMBER K N;SCARD K`, ";")
	ours, theirs := evalPair(t)
	seed := cmp.Or(*seed, rand.Uint64())
	rng := rand.New(rand.NewPCG(seed, 0))
	fill := func(r rune) rune {
		switch r {
		case '\x00':
			return 'a' + rng.Int32N(8)
		case '\x01':
			return '1' + rng.Int32N(9)
		}
		return r
	}
	marks := strings.NewReplacer(" K", " \x00", " NX", " NX", " N-N", " \x01-\x01", " N", " \x01", "9N", "9\x01")
	for range *commands / 20 {
		words := []string{"EVAL", script, "0"}
		for range 1 + rng.IntN(10) {
			words = append(words, strings.Map(fill, marks.Replace(forms[rng.IntN(len(forms))])))
		}
		if a, b := ours.do(words...), theirs.do(words...); a.Kind != resp.KindArray || a.String() != b.String() {
			t.Fatalf("%q\n  Millrace  %v\n  Redis     %v\n(seed %d)", words[3:], a, b, seed)
		}
	}
}
