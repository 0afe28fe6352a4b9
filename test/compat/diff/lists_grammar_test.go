package diff

import (
	"os/exec"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"millrace/test/cluster"
)

// TestLists sends only commands on lists, so that the lists get longer and have more gaps than in TestRedis.
func TestLists(t *testing.T) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("there is no redis-server to compare with")
	}
	p := &pair{theirs: dial(t, startRedis(t, path)), done: map[string]int{}}
	p.ours = []*client{dial(t, cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2}).Addrs()[0])}
	p.oracle = versionOf(t, p.theirs)
	rapid.Check(t, func(rt *rapid.T) {
		prefix := p.fresh()
		g := newGen(p.oracle, prefix).seeded(rt)
		for range 400 {
			g.emit(g.lists())
		}
		if text := p.run(session{prefix: prefix, keys: g.keys(), cmds: g.out}); text != "" {
			rt.Fatalf("a reply differs:\n%s", text)
		}
	})
	t.Logf("%v", p.done)
}

// lists returns a command on lists. There are few different elements, so that LREM leaves gaps and LINSERT finds its pivot.
func (g *gen) lists() []string {
	key := g.ofKind(listKey)
	if g.odds(20) {
		key = beside(key, secondListKey)
	}
	end := func() string { return g.word(g.one("LEFT", "RIGHT")) }
	switch g.n(0, 19) {
	case 0, 1, 2, 3, 4, 5:
		return append([]string{g.common(85, g.one("LPUSH", "RPUSH"), "LPUSHX", "RPUSHX"), key}, g.elements()...)
	case 6:
		return []string{g.one("LPOP", "RPOP"), key}
	case 7:
		return []string{g.one("LPOP", "RPOP", "LINDEX", "LINDEX"), key, g.rank()}
	case 8:
		return []string{g.one("LRANGE", "LRANGE", "LTRIM"), key, g.rank(), g.rank()}
	case 9, 10, 11, 12:
		return []string{g.one("LREM", "LREM", "LSET"), key, g.rank(), g.element()}
	case 13, 14:
		return []string{"LINSERT", key, g.word(g.one("BEFORE", "AFTER")), g.element(), g.element()}
	case 15:
		out := []string{"LPOS", key, g.element()}
		for g.odds(50) {
			out = append(out, g.word(g.one("RANK", "COUNT", "MAXLEN")), g.common(70, strconv.Itoa(g.n(0, 3)), g.rank()))
		}
		return out
	case 16:
		to := beside(key, g.n(listKey-1, secondListKey))
		if g.odds(40) {
			return []string{"RPOPLPUSH", key, to}
		}
		return []string{"LMOVE", key, to, end(), end()}
	case 17:
		return []string{g.one("LLEN", "TYPE"), key}
	}
	return []string{"LRANGE", key, "0", "-1"}
}

// saneLists replaces the least integer as a count or a rank, which Redis before 7.2 negates with an overflow, and later refuses.
// It also replaces an index of LSET that Redis would cut to 32 bits.
func (g *gen) saneLists(words []string) {
	if is(words[0], "LSET") && len(words) > 2 {
		if n, err := strconv.ParseInt(words[2], 10, 64); err == nil && n != int64(int32(n)) {
			words[2] = "1000000"
		}
	}
	if i := slices.Index(words, "-9223372036854775808"); i >= 0 && !g.has(v72) && (is(words[0], "LREM") || is(words[0], "LPOS")) {
		words[i] = "-9223372036854775807"
		g.saneLists(words)
	}
}
