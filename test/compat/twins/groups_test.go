package twins

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/resp"
)

// groupKinds has the names of the groups, each with its settings. No time-out ends while a program runs.
var groupKinds = map[string]string{
	"plain":   "",
	"filter":  `FILTER f.colour=="red"`,
	"retries": "ACK-TIMEOUT 1h MAX-DELIVERIES " + maxDeliveries + " DEAD-LETTER LETTERS",
	"ordered": "",
}

func (p *program) createGroup() {
	name, mark, atEnd := oneOf(p, slices.Sorted(maps.Keys(groupKinds))...), p.oldMark(), p.rng.IntN(4) == 0
	options := p.option("", "MKSTREAM")
	keyPending := 1 + mark%2
	switch {
	case name != "ordered":
	case keyPending == 1:
		options = append(options, "ORDERED", "k")
	default: // limits that are reached would give each partition other entries
		options = append(options, "FAIR", "k", "KEY-PENDING", "2", "MAX-PENDING", "1000000", "RATE", "1000000/100ms")
	}
	p.same("XGROUP CREATE", func(w *twin) string {
		if name == "retries" {
			p.scaleLetters(w)
		}
		out := w.text(w.do(append([]string{"XGROUP", "CREATE", w.stream, name, w.position(mark, atEnd)}, options...)...))
		if settings := strings.Replace(groupKinds[name], "LETTERS", w.letters(), 1); settings != "" {
			w.must(append([]string{"XGROUP", "CFGSET", w.stream, name}, strings.Fields(settings)...)...)
		}
		return out
	})
	if p.groups[name] == nil {
		p.groups[name] = &group{keyPending: keyPending}
	}
}

func (w *twin) position(mark int, atEnd bool) string {
	if atEnd {
		return "$"
	}
	return w.marks[mark]
}

// withGroup takes a step on a random group, if there is one, and waits for the dead letters that the step has caused.
func (p *program) withGroup(run func(name string, g *group)) {
	name, ok := p.someGroup()
	if !ok {
		return
	}
	run(name, p.groups[name])
	if g := p.groups[name]; name != "retries" || g == nil || g.paused {
		return
	}
	for _, w := range p.twins {
		w.await("spent entries become letters", func() bool {
			return !strings.Contains(admin.Plain(w.must("XPENDING", w.stream, name, "RETRY", "-", "+", "10000")), "spent")
		})
	}
}

func (p *program) destroyGroup() {
	p.withGroup(func(name string, _ *group) {
		delete(p.groups, name)
		p.same("XGROUP DESTROY", func(w *twin) string {
			delete(w.delivered, name)
			return w.text(w.do("XGROUP", "DESTROY", w.stream, name))
		})
	})
}

func (p *program) moveGroup() {
	mark, atEnd := p.someMark(), p.rng.IntN(4) == 0
	p.withGroup(func(name string, g *group) {
		// A retry ahead of the position comes once or twice, depending on where the reads end. So none may be left.
		retries := name == "retries"
		if retries {
			p.setPaused(name, false)
			p.deliverIn(name, g)
		}
		g.moved = true
		p.sameReply(func(w *twin) []string { return []string{"XGROUP", "SETID", w.stream, name, w.position(mark, atEnd)} })
		if retries {
			p.deliverIn(name, g)
		}
	})
}

func (p *program) pauseGroup() {
	p.withGroup(func(name string, g *group) { p.setPaused(name, !g.paused) })
}

func (p *program) setPaused(name string, paused bool) {
	p.groups[name].paused = paused
	word := map[bool]string{true: "YES", false: "NO"}[paused]
	p.sameReply(func(w *twin) []string { return []string{"XGROUP", "CFGSET", w.stream, name, "PAUSED", word} })
}

func (p *program) changeConsumer() {
	verb, consumer := oneOf(p, "CREATECONSUMER", "DELCONSUMER"), p.consumer()
	p.withGroup(func(name string, _ *group) {
		p.sameReply(func(w *twin) []string { return []string{"XGROUP", verb, w.stream, name, consumer} })
	})
}

// next reads with ">", and returns at most count entries.
func (w *twin) next(group, consumer string, count int, options ...string) []entry {
	page := w.readPatiently(slices.Concat([]string{"XREADGROUP", "GROUP", group, consumer, "COUNT", strconv.Itoa(count)}, options, []string{"STREAMS", w.stream, ">"}))
	if len(page) > count {
		w.fatalf("a read has %d entries with COUNT %d", len(page), count)
	}
	return page
}

func (p *program) deliver() { p.withGroup(p.deliverIn) }

// deliverIn reads all that a group has to give. First deliveries must come in the order of their keys.
func (p *program) deliverIn(name string, g *group) {
	if !p.deliversAlike(name) {
		return
	}
	consumer, count, options := p.consumer(), p.count(), []string(nil)
	if name == "plain" {
		options = p.option("", "", "", "NOACK", "FIELDS 2 n k")
	}
	p.same("XREADGROUP", func(w *twin) string {
		if w.delivered[name] == nil {
			w.delivered[name] = map[string]bool{}
		}
		var first, again []entry
		for {
			page := w.nextAs(name, consumer, count, options...)
			if len(page) == 0 {
				break
			}
			for _, e := range page {
				if w.delivered[name][e.name] || !p.keepsOrder(g) {
					again = append(again, e)
				} else {
					first = append(first, e)
				}
				w.delivered[name][e.name] = true
			}
		}
		return w.byKey(first) + unordered(again)
	})
	if name == "ordered" && !g.parks {
		p.describe()
		g.parks = true
	}
	if g.paused && p.rng.IntN(2) == 0 {
		p.setPaused(name, false)
	}
}

// workInOrder acknowledges all entries of the ordered group, as its workers would. No key may have too many entries pending.
func (p *program) workInOrder() {
	g := p.groups["ordered"]
	if g == nil || g.paused {
		return
	}
	consumer, count := p.consumer(), p.count()
	p.same("the work of the ordered group", func(w *twin) string {
		for _, row := range w.pending("ordered") {
			w.must("XACK", w.stream, "ordered", w.idOf[row[0]])
		}
		var done []entry
		for {
			page := w.nextAs("ordered", consumer, count)
			if len(page) == 0 {
				break
			}
			busy, ack := map[string]int{}, []string{"XACK", w.stream, "ordered"}
			for _, e := range page {
				if busy[w.keyOf[e.name]] == g.keyPending && p.keepsOrder(g) {
					w.fatalf("key %q has too many entries pending", w.keyOf[e.name])
				}
				busy[w.keyOf[e.name]]++
				ack = append(ack, e.id)
			}
			w.must(ack...)
			done = append(done, page...)
		}
		if !p.keepsOrder(g) {
			return unordered(done)
		}
		return w.byKey(done)
	})
	g.parks = false
}

func (p *program) readHistory() {
	consumer, count, from := p.consumer(), p.count(), p.oldMark()
	p.withGroup(func(name string, _ *group) {
		p.same("a history", func(w *twin) string {
			return w.byKey(w.pages(w.marks[from], count, 1, func(cursor string) []entry {
				return w.read(w.must("XREADGROUP", "GROUP", name, consumer, "COUNT", strconv.Itoa(count), "STREAMS", w.stream, cursor))
			}))
		})
	})
}

// acknowledgement draws an XACK or an XACKDEL.
func (p *program) acknowledgement(group string, refs []string) func(*twin) []string {
	names, deletes := p.somePending(group), p.rng.IntN(3) == 0
	if deletes {
		names = p.deletable(names, refs)
	}
	return func(w *twin) []string {
		if deletes {
			return slices.Concat([]string{"XACKDEL", w.stream, group}, refs, counted(w.ids(names)))
		}
		return append([]string{"XACK", w.stream, group}, w.ids(names)...)
	}
}

func (p *program) acknowledge() {
	p.withGroup(func(name string, _ *group) { p.sameReply(p.acknowledgement(name, p.refs())) })
}

func (p *program) giveBack() {
	p.withGroup(func(name string, _ *group) {
		names, mode, options := p.somePending(name), oneOf(p, "SILENT", "FAIL", "FATAL"), p.option("", "", "RETRYCOUNT 0", "RETRYCOUNT "+maxDeliveries)
		p.sameReply(func(w *twin) []string {
			return slices.Concat([]string{"XNACK", w.stream, name, mode}, counted(w.ids(names)), options)
		})
	})
}

// claimed returns the entries of a claim's reply, which has only IDs with JUSTID.
func (w *twin) claimed(list resp.Value) (out []entry) {
	if len(list.Elems) > 0 && list.Elems[0].Kind == resp.KindArray {
		return w.entries(list)
	}
	for _, id := range list.Elems {
		out = append(out, entry{id: string(id.Str), name: w.name(id)})
	}
	return out
}

// minIdle draws an idle time that does not depend on the clock.
func (p *program) minIdle() string { return oneOf(p, "0", "0", "3000000") }

func (p *program) claim() {
	p.withGroup(func(name string, _ *group) {
		names, consumer, idle := p.somePending(name), p.consumer(), p.minIdle()
		options := p.option("", "JUSTID", "RETRYCOUNT 1")
		if name == "plain" {
			options = append(options, p.option("", "FORCE", "IDLE 4000000")...)
		}
		p.same("XCLAIM", func(w *twin) string {
			return fmt.Sprint(w.claimed(w.must(slices.Concat([]string{"XCLAIM", w.stream, name, consumer, idle}, w.ids(names), options)...)))
		})
	})
}

func (p *program) autoClaim() {
	consumer, idle, from, count, options := p.consumer(), p.minIdle(), p.oldMark(), p.count(), p.option("", "JUSTID")
	p.withGroup(func(name string, _ *group) {
		p.same("XAUTOCLAIM", func(w *twin) string {
			var claimed, deleted []entry
			for cursor := w.above(from); cursor != "0-0"; {
				reply := w.must(append([]string{"XAUTOCLAIM", w.stream, name, consumer, idle, cursor, "COUNT", strconv.Itoa(count)}, options...)...)
				if len(reply.Elems[1].Elems) > count {
					w.fatalf("XAUTOCLAIM exceeds COUNT %d", count)
				}
				cursor = string(reply.Elems[0].Str)
				claimed, deleted = append(claimed, w.claimed(reply.Elems[1])...), append(deleted, w.claimed(reply.Elems[2])...)
			}
			return w.byKey(claimed) + unordered(deleted)
		})
	})
}

// listPending compares the summary of XPENDING, and its pages.
func (p *program) listPending() {
	from, count, idle, owner := p.oldMark(), p.count(), p.option("", "IDLE 3000000"), p.option("", p.consumer())
	p.withGroup(func(name string, _ *group) {
		p.same("XPENDING", func(w *twin) string {
			rows := w.pages(w.marks[from], count, 1, func(cursor string) (page []entry) {
				for _, row := range w.must(slices.Concat([]string{"XPENDING", w.stream, name}, idle, []string{"(" + cursor, "+", strconv.Itoa(count)}, owner)...).Elems {
					page = append(page, entry{id: string(row.Elems[0].Str), name: w.name(row.Elems[0])})
				}
				return page
			})
			summary, all := w.must("XPENDING", w.stream, name).Elems, w.must("XPENDING", w.stream, name, "-", "+", "10000").Elems
			if len(all) > 0 && admin.Plain(resp.Array(summary[1:3]...)) != admin.Plain(resp.Array(all[0].Elems[0], all[len(all)-1].Elems[0])) {
				w.fatalf("the summary has other ends than the list")
			}
			return w.byKey(rows) + w.text(summary[0]) + w.text(summary[3])
		})
	})
}

// earlierStream stands for the name of an entry in the letters that a deleted stream has left.
const earlierStream = "an earlier stream"

// letterIDs returns the IDs of the dead letters, by a text that says what each letter is about.
func (w *twin) letterIDs() map[string]string {
	ids := map[string]string{}
	for _, letter := range w.must("XRANGE", w.letters(), "-", "+").Elems {
		fields := letter.Elems[1]
		about := cmp.Or(w.nameOf[string(admin.Field(fields, "_dead-id").Str)], earlierStream) + ": " +
			w.fields(fields, "n", "k", "_dead-stream", "_dead-group", "_dead-consumer", "_dead-deliveries", "_dead-reason")
		for ids[about] != "" {
			about += "again "
		}
		ids[about] = string(letter.Elems[0].Str)
	}
	return ids
}

// replay gives one dead letter back.
func (p *program) replay() {
	letters := slices.Sorted(maps.Keys(p.twins[0].letterIDs()))
	if len(letters) == 0 {
		return
	}
	letter, options := oneOf(p, letters...), p.option("", "READD")
	p.same("XREPLAY", func(w *twin) string {
		reply := w.text(w.do(slices.Concat([]string{"XREPLAY", w.letters(), w.stream}, options, counted([]string{w.letterIDs()[letter]}))...))
		if reply == "1" {
			p.groups["retries"].moved = true
		}
		p.strays = p.strays || reply == "2" && (p.scaled || strings.HasPrefix(letter, earlierStream))
		return reply + w.byKey(w.all())
	})
}
