package test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/cold"
	"millrace/resp"
)

var (
	coldSeeds = flag.Uint64("cold-seeds", 4, "runs of TestTieredAgainstOrdinary")
	coldTrace = flag.Int("cold-trace", 30, "steps that a failed run of TestTieredAgainstOrdinary prints")
)

// twinGroups are the groups of the stream s, with their options of XGROUP CREATE and XGROUP CFGSET.
var twinGroups = []struct{ name, create, options string }{
	{"plain", "", ""},
	{"filtered", "", `FILTER f.k=="1"`},
	{"ordered", "ORDERED k", ""},
	{"retried", "", "ACK-TIMEOUT 2s BACKOFF 1s MAX-DELIVERIES 2 DEAD-LETTER {s}dead"},
	{"all", "ORDERED k", `FILTER f.k!="1" ACK-TIMEOUT 2s MAX-DELIVERIES 2 DEAD-LETTER {s}dead`},
}

// coldPlayer makes up commands for the stream s and for its dead letters in {s}dead.
type coldPlayer struct {
	*coldTwins
	groups []int // indexes in twinGroups
	last   int   // the greatest first number of an ID of s
	buries bool  // whether a group has dead letters

	made []int // the first numbers of the IDs that were made up, and may still be parked
}

// Both shards answer alike, with these exceptions:
//
//   - Trims take whole cold blocks; see trim.
//   - XREADGROUP and XAUTOCLAIM may end at an absent block; see readGroup and autoClaim.
//   - XREADGROUP may pass over an entry of an absent block, and so deliver in another order; see readGroup.
//   - A lag counts all entries of an absent block; see info.
//   - Dead letters wait for their blocks; see tick.
//   - COPY, DUMP and XSETID are refused; see refusals.
//
// The last third of a run has policies that trim. It has no comparison, but all other checks.
func TestTieredAgainstOrdinary(t *testing.T) {
	t.Parallel()
	for seed := range *coldSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := &coldPlayer{coldTwins: newColdTwins(t, seed)}
			p.groups = p.rnd.Perm(len(twinGroups))[:1+p.rnd.IntN(3)]
			p.both("_SETTING stream-node-max-entries %s", p.any("1", "5", "100"))
			p.create()
			for i := range 900 {
				if i == 600 {
					p.compare()
					p.plain = nil
				}
				if p.step(); i%30 == 0 {
					p.compare()
					p.catchUp()
				}
			}
			p.finish()
		})
	}
}

func (p *coldPlayer) any(words ...string) string { return words[p.rnd.IntN(len(words))] }
func (p *coldPlayer) oneIn(n int) bool           { return p.rnd.IntN(n) == 0 }
func (p *coldPlayer) group() string              { return twinGroups[p.groups[p.rnd.IntN(len(p.groups))]].name }
func (p *coldPlayer) consumer() string           { return p.any("a", "b") }
func (p *coldPlayer) refs() string               { return p.any("KEEPREF", "DELREF", "ACKED") }
func (p *coldPlayer) key() string                { return p.any("s", "s", "s", "{s}dead") }

// id returns an ID that s has, had or never had.
func (p *coldPlayer) id() string {
	return fmt.Sprintf("%d-0", max(1, p.last+1-p.rnd.IntN(1+p.rnd.IntN(120))))
}

// ids returns the number and the list of some IDs, most of which are pending in a group.
func (p *coldPlayer) ids(group string) (int, string) {
	pending := p.tiered.do("XPENDING s " + group + " - + 30").Elems
	ids := make([]string, 1+p.rnd.IntN(4))
	for i := range ids {
		if ids[i] = p.id(); len(pending) > 0 && !p.oneIn(4) {
			ids[i] = string(pending[p.rnd.IntN(len(pending))].Elems[0].Str)
		}
	}
	return len(ids), strings.Join(ids, " ")
}

// entry returns the ID and the fields of the next entry.
func (p *coldPlayer) entry() string {
	p.last += 1 + p.rnd.IntN(4)/3
	p.made = append(p.made, p.last)
	return fmt.Sprintf("%d-0 k %d v %s", p.last, p.rnd.IntN(4), strings.Repeat("v", 1+p.rnd.IntN(20)))
}

// create makes both streams and the groups, as far as they are missing.
func (p *coldPlayer) create() {
	for _, i := range p.groups {
		g := twinGroups[i]
		if p.both("XGROUP CREATE s %s 0 MKSTREAM %s", g.name, g.create); g.options != "" {
			if v := p.both("XGROUP CFGSET s %s %s", g.name, g.options); v.IsErr() {
				p.Fatalf("%s: %s", g.options, v.Str)
			}
		}
		p.buries = p.buries || strings.Contains(g.options, "DEAD-LETTER")
	}
	p.both("XGROUP CREATE {s}dead g 0 MKSTREAM")
	for _, key := range []string{"s", "{s}dead"} {
		if p.one("XCFGSET " + key + " LOCAL-MAXAGE 1s"); p.plain != nil {
			p.plain.Do("XCFGSET " + key + " LOCAL-MAXAGE OFF") // so that it counts lags too
		}
	}
}

func (p *coldPlayer) step() {
	p.Helper()
	steps := []struct {
		weight int
		do     func()
	}{
		{24, p.add}, {10, p.read}, {6, p.info}, {10, func() { p.both("%s", p.removal()) }}, {5, p.trim},
		{24, p.readGroup}, {6, p.autoClaim}, {24, func() { p.both("%s", p.groupCommand()) }}, {4, p.replay}, {8, p.pipeline},
		{4, p.history}, {1, p.flood}, {2, p.refusals}, {1, p.replace}, {3, p.policy},
		{12, p.tick}, {30, func() { p.upload(p.key()) }}, {10, p.evict}, {3, p.collect}, {1, p.split},
		{2, func() { p.loadWishes() }}, {2, p.keep},
	}
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	n := p.rnd.IntN(total)
	for _, s := range steps {
		if n -= s.weight; n < 0 {
			s.do()
			return
		}
	}
}

func (p *coldPlayer) add() {
	if p.oneIn(8) {
		id, fields, _ := strings.Cut(p.entry(), " ")
		if p.last < 100_000 { // IDMP needs an ID from the clock, which would leave no choice of IDs
			p.both("XADD {s}dead IDMP p %d * %s", p.rnd.IntN(10), fields)
		}
		p.both("XIDMPRECORD s p %s %s", id, p.id())
		return
	}
	adds := make([]string, 1+p.rnd.IntN(6))
	for i := range adds {
		adds[i] = "XADD s " + p.entry()
	}
	p.record(adds...)
}

func (p *coldPlayer) readCommand() string {
	count := p.any("", "COUNT 1", "COUNT 7")
	from, to := p.any("-", p.id(), "("+p.id()), p.any("+", p.id(), "("+p.id())
	return p.any(
		fmt.Sprint("XRANGE s ", from, " ", to, " ", count),
		fmt.Sprint("XREVRANGE s ", to, " ", from, " ", count),
		fmt.Sprint("XREAD ", count, p.any("", ` FILTER f.k=="2"`), " STREAMS s {s}dead ", p.any("0", "+", p.id()), " ", p.any("0", "+")),
		"XLEN s", "XINFO STREAM "+p.key(), "XINFO CONSUMERS s "+p.group(), "XPENDING s "+p.group(),
	)
}

func (p *coldPlayer) read() {
	p.both("%s", p.readCommand())
	if got := p.one("MEMORY USAGE s " + p.any("", "SAMPLES 0", "SAMPLES 2")); got.Int <= 0 && p.tiered.do("EXISTS s").Int == 1 {
		p.Fatalf("MEMORY USAGE: %s", resp.Print(got, 2))
	}
}

// info compares the groups. A lag may count up to a block too many, unless that block is loaded.
func (p *coldPlayer) info() {
	if p.plain == nil {
		p.one(p.any("XINFO GROUPS s", "XINFO STREAM s FULL", "XINFO GROUPS s POLICY"))
		return
	}
	if p.oneIn(4) {
		p.loadAll()
		p.both("XINFO STREAM s FULL COUNT %d", p.rnd.IntN(5))
		return
	}
	got, want := p.one("XINFO GROUPS s"), p.plain.Do("XINFO GROUPS s")
	p.same("XINFO GROUPS s", got, want, "lag")
	for i := range got.Elems {
		if over := got.Elems[i].Elems[11].Int - want.Elems[i].Elems[11].Int; over < 0 || over > int64(p.tiered.blockEntries) {
			p.same("lags", got, want)
		}
	}
}

func (p *coldPlayer) removal() string {
	g := p.group()
	n, ids := p.ids(g)
	return p.any(
		"XDEL s "+ids, "XDEL s "+p.id()+" "+p.id(), fmt.Sprintf("XDEL s %d-0 %d-0", p.last, max(p.last-1, 1)),
		fmt.Sprintf("XDELEX s %s IDS %d %s", p.refs(), n, ids),
		fmt.Sprintf("XACKDEL s %s %s IDS %d %s", g, p.refs(), n, ids),
	)
}

func (p *coldPlayer) groupCommand() string {
	g, c := p.group(), p.consumer()
	n, ids := p.ids(g)
	switch p.rnd.IntN(12) {
	case 0:
		return p.any("XGROUP SETID s "+g+" "+p.any("0", "$", p.id(), p.id()), "XGROUP DELCONSUMER s "+g+" "+c)
	case 1, 2, 3:
		return fmt.Sprintf("XCLAIM s %s %s %s %s %s", g, c, p.any("0", "1000"), ids, p.any("", "", "JUSTID", "FORCE", "FORCE JUSTID"))
	case 4, 5:
		return fmt.Sprintf("XNACK s %s %s IDS %d %s %s", g, p.any("SILENT", "FAIL", "FATAL"), n, ids, p.any("", "", "FORCE"))
	case 6:
		id, fields, _ := strings.Cut(p.entry(), " ")
		return fmt.Sprintf("XACKADD s %s %s IDS 1 %s ADD s %s FIELDS 2 %s", g, c, strings.Fields(ids)[0], id, fields)
	}
	return "XACK s " + g + " " + ids
}

// pipeline makes a record in which a call that may be undone follows new entries.
func (p *coldPlayer) pipeline() {
	calls := []string{"XADD s " + p.entry(), "XADD s " + p.entry()}
	spares := func(i int) bool {
		return twinGroups[i].create != "" || strings.Contains(twinGroups[i].options, "ACK-TIMEOUT")
	}
	trim := "XTRIM s MINID " + p.early()
	if p.plain != nil && slices.ContainsFunc(p.groups, spares) { // see spareNothing
		trim = p.removal()
	}
	var exec []string
	for range 1 + p.rnd.IntN(4) {
		exec = append(exec, p.any(p.removal(), p.groupCommand(), p.readCommand(), "XADD s "+p.entry(), trim))
	}
	if !slices.ContainsFunc(exec, func(line string) bool { return !strings.HasPrefix(line, "XINFO") }) {
		exec = append(exec, p.removal())
	}
	p.record(append(calls, strings.Join(exec, "; "))...)
}

// early returns an ID before most entries of s.
func (p *coldPlayer) early() string { return fmt.Sprintf("%d-0", max(0, p.last-20-p.rnd.IntN(150))) }

// idsIn returns the first elements of the rows of a reply.
func idsIn(v resp.Value) (ids []string) {
	for _, row := range v.Elems {
		ids = append(ids, string(row.Elems[0].Str))
	}
	return ids
}

// lacking returns the elements of a that b lacks.
func lacking(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

// trim trims both streams. An exact XTRIM with KEEPREF must do the same to both. Any other trim may leave more in the tiered stream than an
// exact one leaves in the other, but never less.
func (p *coldPlayer) trim() {
	by, to := "MAXLEN", fmt.Sprint(10+p.rnd.IntN(80))
	switch p.rnd.IntN(12) {
	case 0:
		to = p.any("0", "1", "2")
	case 1:
		by, to = "MINID", p.id()
	case 2, 3, 4, 5:
		by, to = "MINID", p.early()
	}
	refs := p.refs()
	if p.plain != nil && refs != "ACKED" {
		by, to = p.spareNothing(by, to)
	}
	exact := fmt.Sprint(by, " ", to, " ", refs)
	loose := p.any(exact, fmt.Sprint(by, " ~ ", to, " ", p.any("", "LIMIT 3", "LIMIT 0"), " ", refs))
	ordinary, line := "XTRIM s "+exact, "XTRIM s "+loose
	if p.oneIn(3) {
		entry := p.entry()
		ordinary, line = "XADD s "+exact+" "+entry, "XADD s "+loose+" "+entry
	}
	if p.plain == nil || line == "XTRIM s "+exact && refs == "KEEPREF" {
		p.both("%s", line)
		return
	}
	before := p.tiered.do("XLEN s").Int
	if n := p.one(line); line[1] == 'T' && n.Int != before-p.tiered.do("XLEN s").Int {
		p.Fatalf("%s answers %d, and has left %s of %d entries", line, n.Int, p.tiered.show("XLEN s"), before)
	}
	p.plain.Do(ordinary)
	if refs != "ACKED" {
		p.one("XTRIM s " + exact)
	}
	p.align(refs)
}

// spareNothing returns a trim like the given one that spares no entry, because a tiered stream would spare a whole block for it.
func (p *coldPlayer) spareNothing(by, to string) (string, string) {
	ids := idsIn(p.plain.Do("XRANGE s - +"))
	isOrdered := slices.ContainsFunc(p.groups, func(i int) bool { return twinGroups[i].create != "" })
	if by == "MINID" && isOrdered {
		by, to = "MAXLEN", fmt.Sprint(len(p.plain.Do("XRANGE s "+to+" +").Elems))
	}
	end := to
	if by == "MAXLEN" {
		end = "+"
		if kept := len(ids) - msOf(to) + 1; len(ids) > 0 && kept < len(ids) { // an XADD takes one more
			end = ids[max(kept, 0)]
		}
	}
	for _, i := range p.groups {
		g := twinGroups[i]
		pending := idsIn(p.plain.Do("XPENDING s " + g.name + " - " + end + " 10000"))
		if len(pending) > 0 && strings.Contains(g.options, "ACK-TIMEOUT") {
			p.both("XACK s %s %s", g.name, strings.Join(pending, " "))
		}
	}
	return by, to
}

// align removes from both shards what a trim has removed from only one.
func (p *coldPlayer) align(refs string) {
	p.Helper()
	tiered, plain := idsIn(p.tiered.do("XRANGE s - +")), idsIn(p.plain.Do("XRANGE s - +"))
	extra := lacking(tiered, plain)
	if lost := lacking(plain, tiered); len(lost) > 0 || len(extra) > 0 && refs != "ACKED" {
		p.Fatalf("the tiered stream lacks %v, and has %v too many", lost, extra)
	}
	if len(extra) > 0 {
		p.one("XDEL s " + strings.Join(extra, " "))
	}
	if refs == "ACKED" {
		p.both("XSETID s %d-0 MAXDELETEDID %[1]d-0", p.last)
	}
	for _, i := range p.groups {
		line := "XPENDING s " + twinGroups[i].name + " - + 10000"
		for _, id := range lacking(idsIn(p.plain.Do(line)), idsIn(p.tiered.do(line))) {
			if refs != "DELREF" || slices.Contains(plain, id) {
				p.Fatalf("%s is no longer pending in %s", id, twinGroups[i].name)
			}
			p.plain.Do("XACK s " + twinGroups[i].name + " " + id) // its entry was deleted before
		}
	}
	if refs == "DELREF" {
		p.dropReferencesBefore(append(tiered, fmt.Sprint(p.last+1))[0])
	}
}

// dropReferencesBefore removes the IDs before the first entry from all groups. DELREF takes all parked IDs within a cold block,
// also those of entries that were deleted before. An ordinary stream keeps these, and no command lists them.
func (p *coldPlayer) dropReferencesBefore(first string) {
	var ids []string
	p.made = slices.DeleteFunc(p.made, func(ms int) bool {
		gone := ms < msOf(first)
		if gone {
			ids = append(ids, fmt.Sprint(ms, "-0"))
		}
		return gone
	})
	if len(ids) > 0 {
		p.both("XDELEX s DELREF IDS %d %s", len(ids), strings.Join(ids, " "))
	}
}

// msOf returns the first number of an ID.
func msOf(id string) (ms int) {
	_, _ = fmt.Sscanf(id, "%d", &ms)
	return ms
}

// entriesOf returns the entries in a reply of XREADGROUP for one stream.
func entriesOf(v resp.Value) []resp.Value {
	if len(v.Elems) == 0 {
		return nil
	}
	if v.Kind == resp.KindArray {
		v = v.Elems[0]
	}
	return v.Elems[1].Elems
}

// readGroup reads for a group. The tiered shard may need several calls for the entries that the other answers at once.
func (p *coldPlayer) readGroup() {
	count, from := 1+p.rnd.IntN(12), p.any(">", ">", ">", ">", "0", p.id())
	g, option := p.group(), p.any("", "", "", "CLAIM 1000", "NOACK")
	format := fmt.Sprint("XREADGROUP GROUP ", g, " ", p.consumer(), " COUNT %d ", option, " STREAMS s %s")
	mayPass := from == ">" && (g != "plain" && g != "filtered" || option == "CLAIM 1000") // tier_pass_test.go has the order with absent blocks
	if p.plain == nil || mayPass || p.oneIn(12) {
		if p.plain != nil {
			p.loadAll()
		}
		p.both(format, count, from)
		return
	}
	p.readInParts(format, count, from)
}

func (p *coldPlayer) readInParts(format string, count int, from string) {
	want := p.plain.Do(fmt.Sprintf(format, count, from))
	wanted := entriesOf(want)
	for some := wanted; from != ">" && len(some) > 0 && len(wanted) < count; { // a last delivery ends a history early
		some = entriesOf(p.plain.Do(fmt.Sprintf(format, count-len(wanted), some[len(some)-1].Elems[0].Str)))
		wanted = append(wanted, some...)
	}
	var got []resp.Value
	for more := true; more && len(got) < count; {
		p.tiered.State.Wishes()
		v := p.one(fmt.Sprintf(format, count-len(got), from))
		if v.IsErr() || want.IsErr() {
			p.same(format, v, want)
		}
		some := entriesOf(v)
		if got = append(got, some...); from != ">" && len(some) > 0 {
			from = string(some[len(some)-1].Elems[0].Str)
		}
		more = len(some) > 0 || p.loadWishes()
	}
	p.same(format, resp.Array(got...), resp.Array(wanted...))
}

// autoClaim claims all idle entries from an ID on, in as many calls as each shard needs.
func (p *coldPlayer) autoClaim() {
	format := fmt.Sprint("XAUTOCLAIM s ", p.group(), " ", p.consumer(), " ", p.any("0", "1000"), " %s COUNT ", p.any("3", "100"), p.any("", " JUSTID"))
	start := p.any("0-0", p.id())
	all := func(do func(string) resp.Value) resp.Value {
		var claimed, deleted []resp.Value
		for from := start; ; {
			v := do(fmt.Sprintf(format, from))
			if v.IsErr() {
				return v
			}
			claimed, deleted = append(claimed, v.Elems[1].Elems...), append(deleted, v.Elems[2].Elems...)
			if from = string(v.Elems[0].Str); from == "0-0" {
				return resp.Array(resp.Array(claimed...), resp.Array(deleted...))
			}
		}
	}
	if got := all(p.one); p.plain != nil {
		p.same(format, got, all(p.plain.Do))
	}
}

// history reads a history in two steps, as a router does. The tiered shard may decline the second.
func (p *coldPlayer) history() {
	words := fmt.Sprint(" GROUP ", p.group(), " ", p.consumer(), " COUNT ", 1+p.rnd.IntN(12), " STREAMS s ", p.any("0", p.id()))
	review := func(v resp.Value) string {
		return fmt.Sprintf("_XREVIEWED %s %s%s", v.Elems[0].Str, v.Elems[1].Str, words)
	}
	got := p.one("_XHISTORY" + words)
	if got.IsErr() {
		return
	}
	if counted := p.one(review(got)); p.plain != nil {
		want := p.plain.Do("_XHISTORY" + words)
		if p.same(words, got.Elems[2], want.Elems[2]); !counted.IsNull() {
			p.same(words, counted, p.plain.Do(review(want)))
		}
	}
}

// flood exceeds LOCAL-MAXBYTES, so that the half that may stay begins among some small entries of one record. The large
// entries go at once, because they would end replies early.
func (p *coldPlayer) flood() {
	large := func(bytes int) string {
		return string(p.both("XADD s %s%s", p.entry(), strings.Repeat("v", bytes)).Str)
	}
	p.one("XCFGSET s LOCAL-MAXBYTES 1mb")
	first := large(520 << 10)
	p.record("XADD s "+p.entry(), "XADD s "+p.entry(), "XADD s "+p.entry(), "XADD s "+p.entry())
	last := large(512<<10 - p.rnd.IntN(120))
	for range 1 + p.rnd.IntN(3) {
		p.upload("s")
	}
	if p.plain != nil {
		p.both("XDEL s %s %s", first, last)
	}
}

func (p *coldPlayer) replay() {
	letters, readd := idsIn(p.tiered.do("XRANGE {s}dead - +")), p.any("", "READD")
	if len(letters) == 0 {
		return
	}
	if readd != "" && len(letters) > 16 { // the search for twins ends at an absent block after so many
		p.loadAll()
	}
	v := p.both("XREPLAY {s}dead s %s IDS 2 %s %s", readd, p.any(letters...), p.any(letters...))
	if slices.ContainsFunc(v.Elems, func(n resp.Value) bool { return n.Int == 2 }) { // the new entries have IDs from the clock
		p.last = max(p.last, int(p.tiered.NowMS))
		p.both("XADD s %s", p.entry())
	}
}

// refusals checks the commands that a stream with cold entries refuses.
func (p *coldPlayer) refusals() {
	fields := p.tiered.do("XINFO STREAM s POLICY").Elems
	at := slices.IndexFunc(fields, func(v resp.Value) bool { return string(v.Str) == "cold-entries" })
	if at >= 0 && fields[at+1].Int > 0 {
		p.tiered.wantReply("DUMP s", "-ERR DUMP is not supported with cold entries")
		p.tiered.wantReply("COPY s {s}copy", "-ERR COPY is not supported with cold entries")
		p.tiered.wantReply("XCFGSET s TRIM-REFS KEEPREF COMPACT k", textTierMixed)
		p.tiered.wantReply(fmt.Sprintf("XADD s EX 5 %d-0 k 1", p.last+1), textTierMixed)
	}
	last := max(1, p.last-p.rnd.IntN(6))
	line := fmt.Sprintf("XSETID s %d-0", last)
	if p.oneIn(2) {
		p.both("XSETID s %d-0 MAXDELETEDID 1-0", p.last)
	}
	v := p.one(line)
	if p.plain != nil && string(v.Str) != "ERR XSETID is not supported with cold entries" {
		p.same(line, v, p.plain.Do(line))
	}
	if !v.IsErr() {
		p.last = last
	}
}

// replace gives the names other values.
func (p *coldPlayer) replace() {
	switch p.rnd.IntN(8) {
	case 0:
		p.both("DEL %s", p.key())
	case 1:
		p.both("PEXPIRE %s 500", p.key())
		p.pass(500)
		p.due()
	case 2:
		p.both("_FLUSH")
	case 3:
		p.both("XADD {s}small %s", p.entry())
		restore := [][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), p.tiered.do("DUMP {s}small").Str, []byte("REPLACE")}
		if got := p.tiered.run(restore); p.plain != nil {
			p.same("RESTORE", got, p.plain.Run(restore))
		}
	case 4:
		p.both("XADD {s}small %s", p.entry())
		p.both("RENAME {s}small s")
	default:
		p.both("RENAME s {s}other")
		for range p.rnd.IntN(4) {
			p.upload("{s}other")
		}
		p.both("RENAME {s}other s")
	}
	p.create()
}

func (p *coldPlayer) policy() {
	if p.plain == nil {
		p.one("XCFGSET " + p.key() + " TRIM-REFS " + p.refs() + " " + p.any("TRIM-MAXLEN 40", "TRIM-MAXLEN OFF", "TRIM-MAXBYTES 1500", "TRIM-MAXBYTES OFF",
			"TRIM-MAXAGE 200s", "TRIM-MAXAGE OFF", "FULL-BYTES 3000", "FULL-BYTES OFF", "LOCAL-MAXAGE OFF", "LOCAL-MAXAGE DEFAULT", "LOCAL-MAXAGE 1s"))
	}
}

// tick lets time pass, and does the work that is due.
func (p *coldPlayer) tick() {
	p.pass(int64(p.rnd.IntN(2500)))
	p.due()
}

// due is coldTwins.due with the blocks for dead letters, because a late letter would have another ID than on the other shard.
// Without that shard it loads nothing, and checks that no entry leaves a group without its letter.
func (p *coldPlayer) due() {
	if p.plain != nil && p.buries {
		p.loadAll()
	}
	letters := func() int64 {
		fields := p.tiered.do("XINFO STREAM {s}dead").Elems
		at := slices.IndexFunc(fields, func(v resp.Value) bool { return string(v.Str) == "entries-added" })
		if at < 0 {
			return 0
		}
		return fields[at+1].Int
	}
	const list = "XPENDING s retried - + 10000"
	pending, before := idsIn(p.tiered.do(list)), letters()
	p.coldTwins.due()
	left := lacking(pending, idsIn(p.tiered.do(list)))
	deleted := lacking(left, idsIn(p.tiered.do("XRANGE s - +")))
	if made := letters() - before; made >= 0 && made < int64(len(left)-len(deleted)) {
		p.Fatalf("%v have left the group, of which %v are deleted, and there are %d new letters", left, deleted, made)
	}
}

// keep does all the work of the leader.
func (p *coldPlayer) keep() {
	p.collect()
	p.note("keep")
	p.tiered.keep(0)
}

// compare compares all that the streams have.
func (p *coldPlayer) compare() {
	p.Helper()
	for _, key := range []string{"s", "{s}dead"} {
		line := "XINFO STREAM " + key + " FULL COUNT 0"
		if got := p.tiered.do(line); p.plain != nil {
			p.same(line, got, p.plain.Do(line), "lag")
		}
	}
}

// finish checks that no object outlives the streams.
func (p *coldPlayer) finish() {
	p.keep()
	p.compare()
	p.tiered.wantObjects(len(p.tiered.segments()))
	p.one(p.any("DEL s {s}dead", "_FLUSH"))
	p.tiered.write(cold.SweepCommand())
	p.keep()
	p.tiered.wantObjects(0)
	p.catchUp()
}
