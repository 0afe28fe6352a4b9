package twins

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/resp"
)

// An addition is an XADD without its stream.
type addition struct {
	serial, key string
	options     []string
	fields      []string
}

func (a addition) command(stream string) []string {
	return slices.Concat([]string{"XADD", stream}, a.options, []string{"*"}, a.fields)
}

// addition draws a new entry. A few have no key, and a few are so large that a segment has several blocks.
func (p *program) addition(options ...string) addition {
	p.serial++
	a := addition{serial: strconv.Itoa(p.serial), options: options}
	a.fields = []string{"n", a.serial, "colour", oneOf(p, "red", "blue")}
	if key := p.rng.IntN(13); key > 0 {
		a.key = fmt.Sprint("customer", key)
		a.fields = append(a.fields, "k", a.key)
	}
	if p.rng.IntN(100) == 0 {
		a.fields = append(a.fields, "picture", strings.Repeat("x", 150<<10))
	}
	return a
}

// additions draws up to most XADDs, of which some repeat an idempotent one.
func (p *program) additions(most int) (all []addition) {
	for range 1 + p.rng.IntN(most) {
		switch dice := p.rng.IntN(12); {
		case dice == 0 && len(p.idempotent) > 0:
			all = append(all, oneOf(p, p.idempotent...))
		case dice <= 2:
			a := p.addition(p.option("IDMPAUTO till", fmt.Sprint("IDMP shop ", p.serial))...)
			all, p.idempotent = append(all, a), append(p.idempotent, a)
		case dice == 3 && !p.tiered():
			all = append(all, p.addition("EX", "3600"))
		default:
			all = append(all, p.addition(p.option("", "NOMKSTREAM")...))
		}
	}
	return all
}

// added returns the names of the entries that the replies to some XADDs name.
func (w *twin) added(all []addition, replies []resp.Value) (names []string) {
	for i, a := range all {
		if replies[i].IsErr() || replies[i].IsNull() {
			w.fatalf("the XADD of entry %s answers %q", a.serial, replies[i].Str)
		}
		names = append(names, w.learn(string(replies[i].Str), a.serial, a.key))
	}
	return names
}

func (w *twin) add(all []addition, streamOf func(addition) string) string {
	var commands [][]string
	for _, a := range all {
		commands = append(commands, a.command(streamOf(a)))
	}
	return fmt.Sprint(w.added(all, w.pipeline(commands...)))
}

func (p *program) add() {
	all := p.additions(12)
	p.same("XADD", func(w *twin) string { return w.add(all, func(addition) string { return w.stream }) })
}

// addDirectly adds under the names of the partitions.
func (p *program) addDirectly() {
	all := p.additions(6)
	p.same("XADD to partitions", func(w *twin) string {
		names := []string{w.stream}
		if w.partitioned {
			names = w.partitionNames()
			w.teachLayout()
		}
		return w.add(all, func(a addition) string { return names[crc32.ChecksumIEEE([]byte(a.key))%uint32(len(names))] })
	})
}

func (p *program) addAndTrim() {
	a, mark, refs := p.addition(), p.oldMark(), p.trimRefs(p.refs())
	p.finishPending(mark, refs)
	p.same("XADD MINID", func(w *twin) string {
		a.options = append(slices.Clone(refs), "MINID", w.above(mark))
		name := w.add([]addition{a}, func(addition) string { return w.stream })
		p.finishTrim(w, append([]string{"XTRIM", w.stream, "MINID", w.above(mark)}, refs...))
		return name + w.byKey(w.all())
	})
}

// addDelayed schedules two entries. One falls due, and the other is cancelled.
func (p *program) addDelayed() {
	soon, late := p.addition("DELAY", "5"), p.addition("DELAY", "1h")
	p.same("XADD DELAY", func(w *twin) string {
		ticket := string(w.must(late.command(w.stream)...).Str)
		w.must(soon.command(w.stream)...)
		w.await("the entry falls due", func() bool { return len(w.must("XSCHED", "LIST", w.stream).Elems) == 1 })
		return w.text(w.do("XSCHED", "CANCEL", w.stream, ticket, ticket)) + w.text(w.do("XSCHED", "LIST", w.stream)) + w.byKey(w.all())
	})
}

// mark notes a cursor that the manual calls safe: all entries so far have IDs up to it, and all later ones have greater IDs.
func (p *program) mark() {
	byInfo := p.rng.IntN(2) == 0
	a := p.addition()
	p.same("a mark", func(w *twin) string {
		name := w.add([]addition{a}, func(addition) string { return w.stream })
		if byInfo {
			w.marks = append(w.marks, string(admin.Field(w.must("XINFO", "STREAM", w.stream), "last-generated-id").Str))
		} else {
			w.must("XREAD", "STREAMS", w.stream, w.marks[len(w.marks)-1])
			w.marks = append(w.marks, slices.MaxFunc(w.ids(w.names), compareIDs))
			w.must("XREVRANGE", w.stream, "+", "-", "COUNT", "1")
		}
		return name
	})
}

// oldMark prefers early marks, so that trims leave something.
func (p *program) oldMark() int { return min(p.someMark(), p.someMark()) }

// refs draws what a deletion does to pending entries.
func (p *program) refs() []string { return p.option("", "KEEPREF", "DELREF", "ACKED") }

// deletion draws a command that deletes some entries.
func (p *program) deletion(refs ...string) func(*twin) []string {
	names := p.deletable(p.someEntries(), refs)
	if len(refs) == 0 {
		return func(w *twin) []string { return append([]string{"XDEL", w.stream}, w.ids(names)...) }
	}
	return func(w *twin) []string {
		return slices.Concat([]string{"XDELEX", w.stream}, refs, counted(w.ids(names)))
	}
}

// trimming draws an exact XTRIM.
func (p *program) trimming(refs ...string) func(*twin) []string {
	mark, all := p.oldMark(), p.rng.IntN(8) == 0
	if !all {
		p.finishPending(mark, refs)
	}
	return func(w *twin) []string {
		if all {
			return append([]string{"XTRIM", w.stream, "MAXLEN", "0"}, refs...)
		}
		return append([]string{"XTRIM", w.stream, "MINID", w.above(mark)}, refs...)
	}
}

// sameReply runs a command whose reply has no IDs.
func (p *program) sameReply(command func(*twin) []string) {
	p.same(command(p.twins[0])[0], func(w *twin) string { return w.text(w.do(command(w)...)) })
}

func (p *program) delete() { p.sameReply(p.deletion(p.refs()...)) }

func (p *program) trim() {
	command := p.trimming(p.trimRefs(p.refs())...)
	p.same("XTRIM", func(w *twin) string { return fmt.Sprint(w.must(command(w)...).Int + p.dropSpared(w, command(w))) })
}

// transaction runs deletions and additions in one EXEC.
func (p *program) transaction() {
	changes := []func(*twin) []string{oneOf(p, p.deletion(), p.deletion(), p.trimming(p.trimRefs(p.option("", "", "DELREF"))...))}
	if group, ok := p.someGroup(); ok {
		changes = append(changes, p.acknowledgement(group, p.option("", "DELREF"))) // see deletable for ACKED
	}
	all := p.additions(4)
	p.same("EXEC", func(w *twin) string {
		commands := [][]string{{"MULTI"}}
		for _, change := range changes {
			commands = append(commands, change(w))
		}
		for _, a := range all {
			commands = append(commands, a.command(w.stream))
		}
		exec := w.pipeline(append(commands, []string{"EXEC"})...)[len(commands)]
		if exec.IsErr() {
			w.fatalf("EXEC answers %s", exec.Str)
		}
		return w.text(resp.Array(exec.Elems[:len(changes)]...)) + fmt.Sprint(w.added(all, exec.Elems[len(changes):]))
	})
}

// scan reads the range between two marks in pages, in both directions.
func (p *program) scan() {
	from, to, count, open := p.oldMark(), p.someMark(), p.count(), p.rng.IntN(2) == 0
	p.same("XRANGE", func(w *twin) string {
		low, high := w.marks[from], w.marks[to]
		if open {
			high = "99999999999999-0"
		}
		ms, seq := parseID(high)
		up := w.pages(low, count, 1, func(cursor string) []entry {
			return w.entries(w.must("XRANGE", w.stream, "("+cursor, high, "COUNT", strconv.Itoa(count)))
		})
		down := w.pages(fmt.Sprint(ms, "-", seq+1), count, -1, func(cursor string) []entry {
			return w.entries(w.must("XREVRANGE", w.stream, "("+cursor, "("+low, "COUNT", strconv.Itoa(count)))
		})
		if slices.Reverse(down); !slices.Equal(up, down) {
			w.fatalf("XRANGE gives %v, and XREVRANGE the reverse of %v", up, down)
		}
		return w.byKey(up)
	})
}

// follow reads from a mark to the end with XREAD.
func (p *program) follow() {
	from, count := p.someMark(), p.count()
	options := p.option("", "", `FILTER f.colour=="red"`, "FIELDS 2 n k", "BLOCK 1")
	p.same("XREAD", func(w *twin) string {
		if slices.Contains(options, "BLOCK") { // which may end before a cold block has come
			w.all()
		}
		return w.byKey(w.pages(w.marks[from], count, 1, func(cursor string) []entry {
			return w.read(w.must(slices.Concat([]string{"XREAD", "COUNT", strconv.Itoa(count)}, options, []string{"STREAMS", w.stream, cursor})...))
		}))
	})
}

// checkEnds checks the fields of XINFO STREAM that differ among the twins against the entries of this one.
func (w *twin) checkEnds(info resp.Value, entries []entry) {
	var want, got []entry
	if len(entries) > 0 {
		want = []entry{entries[0], entries[len(entries)-1]}
	}
	for _, field := range []string{"first-entry", "last-entry"} {
		if e := admin.Field(info, field); !e.IsNull() {
			got = append(got, w.entries(resp.Array(e))...)
		}
	}
	if !slices.Equal(got, want) {
		w.fatalf("XINFO STREAM has the ends %v, and XRANGE has %v", got, want)
	}
}

// compact turns compaction on or off.
func (p *program) compact() {
	switch {
	case p.compacted:
		p.compacted = false
		p.sameReply(func(w *twin) []string { return []string{"XCFGSET", w.stream, "COMPACT", "OFF"} })
	case p.tryCompact():
		p.compacted = true
		p.same("COMPACT", func(w *twin) string {
			w.must("XCFGSET", w.stream, "COMPACT", "k")
			w.await("each key has one entry", func() bool {
				seen := map[string]bool{}
				return !slices.ContainsFunc(w.all(), func(e entry) bool {
					key := w.keyOf[e.name]
					again := seen[key] && key != ""
					seen[key] = true
					return again
				})
			})
			return w.byKey(w.all())
		})
	}
}

// misuse sends a command that must fail in the same way on all twins.
func (p *program) misuse() {
	line := oneOf(p, "XREADGROUP GROUP none ann STREAMS KEY >", "XREADGROUP GROUP none ann STREAMS KEY 0", "XACK KEY none 1-1",
		"XPENDING KEY none", "XPENDING KEY none - + 1", "XCLAIM KEY none ann 0 1-1", "XAUTOCLAIM KEY none ann 0 0", "XINFO CONSUMERS KEY none",
		"XGROUP SETID KEY none 0", "XGROUP DESTROY KEY none", "XGROUP CREATECONSUMER KEY none ann", "XGROUP DELCONSUMER KEY none ann",
		"XGROUP CFGSET KEY none PAUSED YES", "XNACK KEY none FAIL IDS 1 1-1", "XACKDEL KEY none IDS 1 1-1", "XGROUP CREATE KEY none x",
		"XADD KEY * odd", "XADD KEY MINID x * a b", "XADD KEY MINID 99999999999999 LIMIT 1 * a b", "XADD KEY MINID 99999999999999 * a b c",
		"XDEL KEY 1-1 x", "XDELEX KEY IDS 2 1-1", "XTRIM KEY MAXLEN -1", "XTRIM KEY MINID 99999999999999 LIMIT 1",
		"XRANGE KEY x +", "XRANGE KEY - + COUNT x", "XRANGE KEY - + COUNT 0", "XRANGE KEY + -", "XREAD STREAMS KEY x", "XREAD STREAMS KEY >", "XREAD STREAMS KEY $",
		"XCFGSET KEY TRIM-MAXAGE x", "XSCHED CANCEL KEY @1-1", "GET KEY", "LPUSH KEY a", "HLEN KEY", "SET KEY a NX", "TTL KEY")
	p.sameReply(func(w *twin) []string { return strings.Fields(strings.Replace(line, "KEY", w.stream, 1)) })
}
