package books

import (
	"fmt"
	"time"

	"millrace/admin"
)

// maxLen returns a cap of n entries. With ACKED, it takes newer entries in place of those that it must leave, as in Redis.
func (g *generator) maxLen(n int, refs string) limit {
	if refs == "ACKED" {
		return limit{careful: true, reaches: func(*entry) bool { return g.ledger.length() > n }}
	}
	return limit{caps: true, reaches: func(e *entry) bool { return len(g.ledger.newerThan(e)) >= n }}
}

func below(id entryID) func(*entry) bool {
	return func(e *entry) bool { return e.id.less(id) }
}

func olderThan(age time.Duration) func(*entry) bool {
	return func(e *entry) bool { return time.Since(e.due) >= age-time.Millisecond }
}

// anyPresentID returns the ID of an entry of the stream, or zero if it is empty.
func (g *generator) anyPresentID() entryID {
	for _, i := range g.Perm(len(g.ledger.entries)) {
		if e := g.ledger.entries[i]; e.present() {
			return e.id
		}
	}
	return entryID{}
}

// sendTrim trims with XTRIM or with XADD.
func (g *generator) sendTrim(options string, l limit) {
	g.ledger.limits = append(g.ledger.limits, l)
	if g.oneIn(2) {
		g.add(options)
	} else {
		g.client.do("XTRIM %s %s", streamName, options)
	}
}

func (g *generator) trim() {
	refs := pick(g.dice, "", "", "DELREF", "ACKED")
	precision := pick(g.dice, "=", "=", "~")
	if g.oneIn(3) {
		id := g.anyPresentID()
		g.sendTrim(fmt.Sprint("MINID ", precision, " ", id, " ", refs), limit{reaches: below(id), careful: refs == "ACKED"})
		return
	}
	n := pick(g.dice, 0, 2, 5, 20)
	g.sendTrim(fmt.Sprint("MAXLEN ", precision, " ", n, " ", refs), g.maxLen(n, refs))
}

// trimCarefully follows the recipes for Redis. For each group it takes the last ID that a worker has got, or the
// last-delivered-id, but no more than the oldest pending ID. Workers may go on before the trim is sent.
func (g *generator) trimCarefully() {
	var threshold entryID
	positions := g.client.ask("XINFO GROUPS %s", streamName).Elems
	for i, group := range g.ledger.groups {
		finished := pick(g.dice, group.reached, parseID(admin.Field(positions[i], "last-delivered-id")))
		if oldest := g.client.ask("XPENDING %s %s", streamName, group.name).Elems[1]; !oldest.IsNull() {
			finished = minID(finished, parseID(oldest))
		}
		if i == 0 || finished.less(threshold) {
			threshold = finished
		}
	}
	if g.oneIn(3) {
		g.read(g.anyWorker())
	}
	g.sendTrim(fmt.Sprint("MINID ", threshold, " ", pick(g.dice, "", "DELREF")), limit{reaches: below(threshold), careful: true})
}

// setRetention replaces the stream's policy.
func (g *generator) setRetention() {
	refs := pick(g.dice, "DELREF", "KEEPREF", "ACKED")
	if g.compaction && refs == "ACKED" { // they exclude each other
		refs = "DELREF"
	}
	length, age, size := "OFF", "OFF", "OFF"
	var l limit
	switch g.IntN(3) {
	case 0:
		n := pick(g.dice, 0, 3, 10, 30)
		length = fmt.Sprint(n)
		l = g.maxLen(n, refs)
	case 1:
		d := pick(g.dice, time.Second, 3*time.Second)
		age = d.String()
		l = limit{reaches: olderThan(d), careful: refs == "ACKED"}
	default:
		size = "1kb"
		l = g.maxLen(5, refs) // no entry takes 200 bytes
	}
	g.ledger.policy = []limit{l}
	g.ledger.limits = append(g.ledger.limits, l)
	g.client.do("XCFGSET %s TRIM-MAXLEN %s TRIM-MAXAGE %s TRIM-MAXBYTES %s TRIM-REFS %s", streamName, length, age, size, refs)
}

// maxPartitions keeps the audits cheap, which visit each partition.
const maxPartitions = 8

// reshape converts the stream, or scales it.
func (g *generator) reshape() {
	switch {
	case g.partitions == 0:
		g.partitions = g.between(1, 3)
		g.ledger.converted()
		g.client.do("XPART CONVERT %s %d BY k", streamName, g.partitions)
	case 2*g.partitions <= maxPartitions:
		g.partitions *= 2
		g.client.do("XPART SCALE %s %d", streamName, g.partitions)
	case g.oneIn(4):
		g.log.note("more than a minute passes, so that an empty origin goes")
		time.Sleep(70 * time.Second)
	}
}

func (g *generator) move() {
	group := pick(g.dice, g.ledger.groups...)
	if g.oneIn(5) {
		g.client.do("XGROUP SETID %s %s $", streamName, group.name)
		g.ledger.movedToEnd(group)
		return
	}
	to := pick(g.dice, entryID{}, group.position, g.anyPresentID(), g.anyPresentID())
	g.client.do("XGROUP SETID %s %s %v", streamName, group.name, to)
	g.ledger.movedTo(group, to)
}

// replay gives a dead letter back to its group.
func (g *generator) replay() {
	if len(g.audit.letters) == 0 {
		return
	}
	g.network.loseReply(0) // a repeat would not tell what has become of the letter
	l := pick(g.dice, g.audit.letters...)
	if g.client.do("XREPLAY %s %s IDS 1 %v", lettersName, streamName, l.id).Elems[0].Int == 1 {
		g.log.note("%v is back in %s", l.entry.id, l.group.name)
		l.group.replayed(l.entry)
	}
}

// changeFilter mends the filter of a group, or breaks it again.
func (g *generator) changeFilter() {
	if o := pick(g.dice, g.groups...); o.filters {
		g.configure(o.name, "FILTER %s", pick(g.dice, failingFilter, mendedFilter))
	}
}
