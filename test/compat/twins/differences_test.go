package twins

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// This file has every exception that the steps make, beyond other IDs and a free order among different keys.
// The steps also leave out what the manual lists as refused, and lengths other than 0, which apply to each partition.

// differences has the manual's words for each function of this file.
var differences = []struct{ function, page, words string }{
	{"keepsOrder", "reference/partitions.md", "XGROUP SETID and XREPLAY deliver old entries again, and so are exempt from the order of delivery"},
	{"keepsOrder", "reference/partitions.md", "That holds for all groups after a `READD`"},
	{"maxDeliveries", "reference/queues.md", "XCLAIM only the stream or partition of each entry"},
	{"readPatiently", "reference/partitions.md", "A read without BLOCK waits for that, for two seconds at most"},
	{"nextAs", "reference/partitions.md", "a read that finds nothing may not create its consumer"},
	{"deletable", "reference/partitions.md", "With `ACKED`, the answer for a missing entry depends on the groups' positions in its partition"},
	{"finishPending", "reference/partitions.md", "A pending entry stays too"},
	{"mayScale", "reference/partitions.md", "SCALE is refused while the stream, or its stream of dead letters, has COMPACT"},
	{"convertLetters", "reference/partitions.md", "A stream of letters that no group names stays ordinary"},
	{"keepConsumers", "reference/partitions.md", "Consumers that have read nothing since the CONVERT go with it"},
	{"scaleLetters", "reference/partitions.md", "If `orders` has scaled while no group named the stream, scale that one too"},
	{"teachLayout", "reference/partitions.md", "Until a node has learnt of the SCALE, such an XADD gets `TRYAGAIN`"},
	{"tryCompact", "reference/partitions.md", "COMPACT in turn is refused while the stream has entries from before its CONVERT or its last SCALE"},
	{"countLag", "reference/partitions.md", "Its `lag` is counted where Redis has none"},
	{"lag", "how-to/retention.md", "If the position is inside a cold block, all entries of that block count"},
	{"lag", "reference/queues.md", "Parked entries count in `lag`, deleted ones until their turn comes"},
	{"finishTrim", "how-to/tiering.md", "XADD's own trims, XTRIM with `~` | delete whole blocks"},
	{"trimRefs", "how-to/tiering.md", "With `DELREF`, the block's pending and parked entries go with it, even if XDEL has deleted them before"},
	{"dropSpared", "how-to/tiering.md", "With `ACKED`, a block stays whole while a group needs one of its entries"},
}

func TestDifferencesAreDocumented(t *testing.T) {
	for _, d := range differences {
		page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", d.page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), d.words) {
			t.Errorf("%s: %s does not say %q", d.function, d.page, d.words)
		}
	}
}

// maxDeliveries is never reached by deliveries. A last delivery excludes all others, so which entries a reader gets would depend on
// the order of the partitions. Package books checks last deliveries.
const maxDeliveries = "1000"

// keepsOrder reports whether a group must deliver the entries of each key in their order.
func (p *program) keepsOrder(g *group) bool { return (!g.moved || !p.scaled) && !p.strays }

// deliversAlike reports whether a group gives the same entries in all twins to a reader that acknowledges nothing.
func (p *program) deliversAlike(name string) bool {
	return name != "ordered" || p.keepsOrder(p.groups[name])
}

// nextAs is twin.next, but always creates the consumer.
func (w *twin) nextAs(group, consumer string, count int, options ...string) []entry {
	page := w.next(group, consumer, count, options...)
	if len(page) == 0 {
		w.must("XGROUP", "CREATECONSUMER", w.stream, group, consumer)
	}
	return page
}

// readPatiently sends an XREADGROUP, and repeats it if its null has come so late that the server may have given up waiting.
func (w *twin) readPatiently(words []string) (page []entry) {
	w.await("a read answers in time", func() bool {
		began := time.Now()
		page = w.read(w.must(words...))
		return len(page) > 0 || time.Since(began) < 2*time.Second
	})
	return page
}

// deletable returns the names for a deletion with the option refs. With ACKED, it replaces those of missing entries.
func (p *program) deletable(names, refs []string) []string {
	if !slices.Contains(refs, "ACKED") {
		return names
	}
	live := p.twins[0].all()
	if len(live) == 0 {
		p.add()
		return p.deletable(names, refs)
	}
	for i, name := range names {
		if !slices.ContainsFunc(live, func(e entry) bool { return e.name == name }) {
			names[i] = live[i%len(live)].name
		}
	}
	return names
}

// finishPending acknowledges the entries up to a mark, before a MINID with the option refs that would spare them in partitions.
func (p *program) finishPending(mark int, refs []string) {
	if slices.Contains(refs, "ACKED") {
		return
	}
	for _, w := range p.twins {
		for group := range p.groups {
			for _, row := range w.pending(group) {
				if id := w.idOf[row[0]]; compareIDs(id, w.marks[mark]) <= 0 {
					w.must("XACK", w.stream, group, id)
				}
			}
		}
	}
}

// mayScale reports whether SCALE or CONVERT is allowed, and checks the refusal if it is not.
func (p *program) mayScale() bool {
	w := p.twins[1]
	words := []string{"XPART", "SCALE", w.stream, "216"}
	if !w.partitioned {
		words = []string{"XPART", "CONVERT", w.stream, "2", "BY", "k"}
	}
	if p.compacted && !strings.Contains(string(w.do(words...).Str), "COMPACT") {
		w.fatalf("%s is not refused for COMPACT", words[1])
	}
	return !p.compacted
}

// convertLetters converts a stream of dead letters that no group names, or deletes it if it is empty.
func (p *program) convertLetters(w *twin) {
	switch {
	case p.groups["retries"] != nil:
	case w.must("XLEN", w.letters()).Int == 0:
		w.must("DEL", w.letters())
	default:
		w.must("XPART", "CONVERT", w.letters(), strconv.Itoa(p.partitions), "BY", "k")
	}
}

// keepConsumers makes the consumers of a converted twin known to all its partitions.
func (p *program) keepConsumers(w *twin) {
	for group := range p.groups {
		for _, c := range w.must("XINFO", "CONSUMERS", w.stream, group).Elems {
			w.must("XGROUP", "CREATECONSUMER", w.stream, group, string(admin.Field(c, "name").Str))
		}
	}
}

// scaleLetters gives a stream of dead letters that no group names the partitions of its source.
func (p *program) scaleLetters(w *twin) {
	if w.partitioned && p.groups["retries"] == nil && w.must("EXISTS", w.letters()).Int == 1 {
		w.must("XPART", "SCALE", w.letters(), strconv.Itoa(p.partitions))
	}
}

// teachLayout makes each node learn the layout, before a pipeline under the names of partitions.
func (w *twin) teachLayout() {
	for range w.conns {
		w.must("XLEN", w.stream)
	}
}

// tryCompact gives COMPACT to the partitioned twin, and reports whether that is allowed.
func (p *program) tryCompact() bool {
	if p.tiered() {
		return false
	}
	w := p.twins[1]
	reply := w.do("XCFGSET", w.stream, "COMPACT", "k")
	if reply.IsErr() && (!p.scaled && !p.strays || !strings.Contains(string(reply.Str), "SCALE") || len(w.all()) == 0) {
		w.fatalf("COMPACT is refused without cause")
	}
	return !reply.IsErr()
}

// countLag gives an ordinary stream a policy without effect, so that it counts lags like the other twins.
func (w *twin) countLag() {
	if !w.partitioned {
		w.must("XCFGSET", w.stream, "TRIM-MAXLEN", "1000000")
	}
}

// lag returns the lag of a group from XINFO, in a stream with a length. The first twin stores it in exact.
// A cold twin may count too many entries, but must have no lag if the others have none.
func (p *program) lag(w *twin, group resp.Value, length int, exact map[string]int64) string {
	name, lag := string(admin.Field(group, "name").Str), admin.Field(group, "lag")
	if p.groups[name].parks {
		return ""
	}
	want, known := exact[name]
	if !known {
		exact[name] = lag.Int
	}
	if w.cold && 0 < want && want < lag.Int && lag.Int <= int64(length) {
		lag.Int = want
	}
	return "lag=" + admin.Plain(lag) + " "
}

// trimRefs returns refs, the option of the next trim. Before DELREF, it rids the groups of the entries that are deleted.
func (p *program) trimRefs(refs []string) []string {
	if !p.tiered() || !slices.Contains(refs, "DELREF") {
		return refs
	}
	if g := p.groups["ordered"]; g != nil && g.parks {
		p.setPaused("ordered", false)
		p.workInOrder()
	}
	for _, w := range p.twins {
		live := w.all()
		for group := range p.groups {
			for _, row := range w.pending(group) {
				if !slices.ContainsFunc(live, func(e entry) bool { return e.name == row[0] }) {
					w.must("XACK", w.stream, group, w.idOf[row[0]])
				}
			}
		}
	}
	return refs
}

// finishTrim deletes the rest of the cold block at which the trim of an XADD has stopped. xtrim is the same trim as a command.
func (p *program) finishTrim(w *twin, xtrim []string) {
	if w.cold {
		w.must(xtrim...)
		p.dropSpared(w, xtrim)
	}
}

// dropSpared deletes the entries that an XTRIM with ACKED has left in cold blocks, and returns their number.
func (p *program) dropSpared(w *twin, xtrim []string) (n int64) {
	if !w.cold || !slices.Contains(xtrim, "ACKED") {
		return 0
	}
	kept := p.twins[0].all()
	for _, e := range w.all() {
		if !slices.ContainsFunc(kept, func(k entry) bool { return k.name == e.name }) {
			n += w.must("XDEL", w.stream, e.id).Int
		}
	}
	return n
}
