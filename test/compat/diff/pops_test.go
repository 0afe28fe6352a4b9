package diff

import (
	"os/exec"
	"testing"

	"pgregory.net/rapid"

	"millrace/test/cluster"
)

// TestBlockingPops compares the blocking pops, LMPOP and ZMPOP, alone and in transactions. Their words are never spoiled, because a timeout of 0 would wait for ever.
func TestBlockingPops(t *testing.T) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("there is no redis-server to compare with")
	}
	p := &pair{theirs: dial(t, startRedis(t, path)), done: map[string]int{}}
	p.ours = []*client{dial(t, cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}).Addrs()[0])}
	p.oracle = versionOf(t, p.theirs)
	p.theirs.do("CONFIG", "SET", "hz", "500") // otherwise each timeout takes 100 ms
	rapid.Check(t, func(rt *rapid.T) {
		prefix := p.fresh()
		g := newGen(p.oracle, prefix).seeded(rt)
		keys := []string{"{" + prefix + "}a", "{" + prefix + "}b", "{" + prefix + "}c"}
		for range 20 {
			if words := g.popOrPush(keys); g.odds(20) {
				g.out = append(g.out, []string{"MULTI"}, words, g.popOrPush(keys), []string{"EXEC"})
			} else {
				g.out = append(g.out, words)
			}
		}
		if text := p.run(session{prefix: prefix, keys: keys, cmds: g.out}); text != "" {
			rt.Fatalf("a reply differs:\n%s", text)
		}
	})
	t.Logf("%v", p.done)
}

// popOrPush returns a blocking pop, or a write that gives it something to find. The first two keys are mostly lists.
func (g *gen) popOrPush(keys []string) []string {
	list := func() string { return g.common(90, g.one(keys[0], keys[1]), keys[2]) }
	zset := func() string { return g.common(90, keys[2], keys[0]) }
	end := func() string { return g.common(95, g.word(g.one("LEFT", "RIGHT")), "UP") }
	timeout := g.common(90, g.one("0.001", "1e-3"), "-1", "soon", "")
	many := func(name, where string, key func() string) []string {
		words := []string{name, g.common(90, "2", "0", "-1", "x", "9"), key(), key(), where}
		if g.odds(50) {
			words = append([]string{"B" + name, timeout}, words[1:]...)
		}
		if g.odds(60) {
			words = append(words, g.word("COUNT"), g.count())
		}
		return words
	}
	switch g.n(0, 12) {
	case 8, 9:
		return many("LMPOP", end(), list)
	case 10, 11:
		return many("ZMPOP", g.common(95, g.word(g.one("MIN", "MAX")), "LEFT"), zset)
	case 0, 1:
		return []string{"RPUSH", list(), g.element(), g.element()}
	case 2:
		return []string{"ZADD", zset(), g.one("1", "2.5", "-inf"), g.element(), "2", g.element()}
	case 3, 4:
		return []string{g.one("BLPOP", "BRPOP"), list(), list(), timeout}
	case 5:
		return []string{g.one("BZPOPMIN", "BZPOPMAX"), zset(), zset(), timeout}
	case 6:
		return []string{"BLMOVE", list(), list(), end(), end(), timeout}
	case 7:
		return []string{"BRPOPLPUSH", list(), list(), timeout}
	}
	return []string{"LRANGE", list(), "0", "-1"}
}
