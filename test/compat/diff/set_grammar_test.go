package diff

import (
	"bytes"
	"slices"
	"strconv"

	"millrace/resp"
)

func (g *gen) sets() []string {
	key := g.ofKind(setKey)
	member := func() []string { return []string{g.common(60, strconv.Itoa(g.n(-2, 4)), "a", "b", "", "01", "70000")} }
	other := func() []string { return []string{g.common(60, key, beside(key, g.n(0, secondListKey)))} }
	switch g.n(0, 14) {
	case 0, 1, 2, 3:
		return append([]string{"SADD", key}, g.several(member)...)
	case 4, 5:
		return append([]string{g.one("SREM", "SMISMEMBER"), key}, g.several(member)...)
	case 6:
		return append([]string{"SISMEMBER", key}, member()...)
	case 7:
		return []string{g.one("SPOP", "SRANDMEMBER"), key, g.count()}
	case 8:
		return []string{"SSCAN", key, g.common(90, "0", "7", "x"), g.word("MATCH"), g.one("*", "[0-9]*", "a")}
	case 9, 10:
		return append([]string{g.one("SUNION", "SINTER", "SDIFF"), key}, g.several(other)...)
	case 11:
		return append([]string{g.one("SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE"), other()[0], key}, g.several(other)[1:]...)
	}
	return []string{g.one("SMEMBERS", "SMEMBERS", "SCARD", "TYPE"), key}
}

// zstore makes a ZUNIONSTORE or a ZINTERSTORE in the slot of key. No word is spoiled later, because it could become a key of another slot.
func (g *gen) zstore(key string) []string {
	other := func() []string {
		return []string{g.common(85, g.one(key, key, beside(key, setKey)), beside(key, g.n(0, secondListKey)))}
	}
	sources := g.several(other)
	out := slices.Concat([]string{g.one("ZUNIONSTORE", "ZINTERSTORE"), other()[0], g.common(92, strconv.Itoa(len(sources)), "0", "-1", "1", "99", "x")}, sources)
	for g.odds(50) {
		if g.odds(50) {
			out = append(out, g.word("AGGREGATE"), g.word(g.common(92, g.one("SUM", "MIN", "MAX"), "AVG")))
			continue
		}
		out = append(out, g.word("WEIGHTS"))
		for range len(sources) {
			out = append(out, g.score())
		}
		if g.odds(5) {
			out = out[:len(out)-1]
		}
	}
	return out
}

func (g *gen) bitfield() []string {
	name := g.common(80, "BITFIELD", "BITFIELD_RO")
	return append([]string{name, g.str()}, g.several(func() []string {
		at := []string{
			g.common(95, g.one("u1", "i1", "u5", "i5", "u8", "i8", "u16", "i33", "u63", "i64"), "u64", "i65", "i0", "U8", "8", ""),
			g.common(95, g.one("0", "3", "8", "61", "#0", "#1"), "-1", "#", "#-1", "x", "4294967296"),
		}
		number := g.common(80, strconv.Itoa(g.n(-300, 300)), "9223372036854775807", "-4611686018427387905", "4294967296", "x")
		switch verb := g.one("GET", "SET", "INCRBY", "INCRBY", "OVERFLOW"); {
		case verb == "GET" || name == "BITFIELD_RO" && g.odds(90):
			return append([]string{g.word("GET")}, at...)
		case verb == "OVERFLOW":
			return []string{g.word(verb), g.word(g.common(95, g.one("WRAP", "SAT", "FAIL"), "NEVER"))}
		default:
			return append([]string{g.word(verb)}, at[0], at[1], number)
		}
	})...)
}

// saneSets makes random commands take all members or none, and keeps strings small. Before 7.2, Redis scans even a
// small set in steps.
func (g *gen) saneSets(words []string) []string {
	number := func(i int) int64 {
		n, _ := strconv.ParseInt(words[i], 10, 64)
		return n
	}
	switch name := words[0]; {
	case len(words) < 2:
	case (is(name, "SPOP") || is(name, "SRANDMEMBER")) && (len(words) == 2 || number(2) > 0 || number(2) < 0 && !is(name, "SPOP")):
		return append([]string{name, words[1], "1000"}, words[min(3, len(words)):]...)
	case is(name, "SSCAN") && len(words) > 2 && !g.has(v72):
		return append([]string{name, words[1], "0", "COUNT", "1000"}, words[3:]...)
	case is(name, "BITFIELD"):
		for i := 4; i < len(words); i++ {
			if number(i) > 1000 && number(i) < 1<<32 {
				words[i] = "1000"
			}
			// Redis's check of a signed SET overflows for such a value, and SAT then stores the greatest number instead of the least.
			if is(words[i-3], "SET") && number(i) < -3<<61 {
				words[i] = "-4611686018427387905"
			}
		}
	}
	return words
}

// unordered sorts the members in both replies.
func unordered(ours, theirs *resp.Value) {
	for _, v := range []*resp.Value{ours, theirs} {
		if len(v.Elems) == 2 && v.Elems[1].Kind == resp.KindArray { // behind a cursor
			v = &v.Elems[1]
		}
		slices.SortFunc(v.Elems, func(a, b resp.Value) int { return bytes.Compare(a.Str, b.Str) })
	}
}
