package books

import (
	"slices"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// audit compares the ledger with the stream. It only reads.
type audit struct {
	*ledger
	client  *client
	letters []letter          // those that are booked
	threats map[*entry]causes // for delayed entries that no reply has shown
}

type letter struct {
	id    entryID
	group *groupBook
	entry *entry
}

// check books the letters and deletions since its last call, and fails unless the rules allow them.
//
// Retention, deadlines and retries go on between its commands, so their order matters. A count of missed entries is read before
// the entries, so that it has no loss that the ledger lacks. The letters are read after the entries, so that a deleted entry
// cannot have an unknown letter.
func (a *audit) check() {
	policies := a.client.ask("XINFO GROUPS %s POLICY", streamName).Elems
	positions := a.client.ask("XINFO GROUPS %s", streamName).Elems
	var pending []resp.Value
	for _, g := range a.groups {
		pending = append(pending, a.client.ask("XPENDING %s %s - + 10000", streamName, g.name))
	}
	present := make(map[*entry]bool)
	for _, row := range a.client.ask("XRANGE %s - +", streamName).Elems {
		present[a.recognize(row)] = true
	}
	for i, g := range a.groups {
		a.checkAllReported(g, missedIn(policies[i]))
		a.checkPending(g, pending[i].Elems, present)
		a.checkLastDeliveries(g, pending[i].Elems)
	}
	a.bookLetters()
	a.bookDeletions(present)
	for i, g := range a.groups {
		a.checkNoneInvented(g, missedIn(policies[i]))
		a.beginPeriod(g, parseID(admin.Field(positions[i], "last-delivered-id")))
	}
	a.noteUnseen()
	a.limits = slices.Clone(a.policy)
	a.mayLoseReply = false
}

func missedIn(policy resp.Value) int { return int(admin.Field(policy, "missed").Int) }

func (a *audit) checkAllReported(g *groupBook, missed int) {
	if missed < g.minMissed {
		a.log.fail("%s has lost at least %d entries, but reports %d", g.name, g.minMissed, missed)
	}
}

func (a *audit) checkNoneInvented(g *groupBook, missed int) {
	most := g.maxMissed
	for _, e := range a.entries {
		if e.unseen() || (e.present() && e.expired()) { // it may be lost already
			most++
		}
	}
	if missed > most {
		a.log.fail("%s has lost at most %d entries, but reports %d", g.name, most, missed)
	}
}

// checkPending fails if an entry is stranded: it is pending, but no worker has got it. The rows are those of XPENDING.
func (a *audit) checkPending(g *groupBook, rows []resp.Value, present map[*entry]bool) {
	for _, account := range g.accounts {
		if account.unfiltered { // the rows tell whether it still is
			account.unfiltered = false
			account.pending = false
		}
	}
	for _, row := range rows {
		e := a.byID[parseID(row.Elems[0])]
		if !present[e] {
			continue
		}
		account := g.accounts[e.n]
		hasOwner := len(row.Elems[1].Str) > 0
		switch {
		case g.filters && e.verdict == fails && !hasOwner:
			account.unfiltered = !account.pending
			account.owed = true
			account.pending = true
		case account.replayed && account.owed && !hasOwner: // XREPLAY has made it pending
			account.pending = true
		case !account.pending && !account.unsure:
			a.log.fail("%v is pending in %s, but no worker has got it", e.id, g.name)
		}
	}
}

// checkLastDeliveries fails if a worker holds an entry in its last delivery beside another one. If the first entry killed the
// worker, the other would be blamed too. No ACK-TIMEOUT of a scenario exceeds the 10 s after which ordinary entries may join.
func (a *audit) checkLastDeliveries(g *groupBook, rows []resp.Value) {
	if g.maxDeliveries < 2 {
		return
	}
	held := make(map[string][]resp.Value)
	for _, row := range rows {
		owner := string(row.Elems[1].Str)
		if idle := time.Duration(row.Elems[2].Int) * time.Millisecond; owner != "" && idle < g.ackTimeout {
			held[owner] = append(held[owner], row)
		}
	}
	for owner, rows := range held {
		for _, row := range rows {
			if int(row.Elems[3].Int) == g.maxDeliveries && len(rows) > 1 {
				a.log.fail("%s has its last delivery in %s, but %s holds %d entries", row.Elems[0].Str, g.name, owner, len(rows))
			}
		}
	}
}

func (a *audit) bookLetters() {
	for _, row := range a.client.ask("XRANGE %s - +", lettersName).Elems {
		id, fields := parseID(row.Elems[0]), row.Elems[1]
		if slices.ContainsFunc(a.letters, func(l letter) bool { return l.id == id }) {
			continue
		}
		e := a.entryWith(fields)
		a.identify(e, parseID(admin.Field(fields, "_dead-id")))
		name := string(admin.Field(fields, "_dead-group").Str)
		reason := string(admin.Field(fields, "_dead-reason").Str)
		a.log.note("%v is a dead letter of %s: %s", e.id, name, reason)
		g := a.groups[slices.IndexFunc(a.groups, func(g *groupBook) bool { return g.name == name })]
		a.buried(g, e, reason)
		a.letters = append(a.letters, letter{id, g, e})
	}
}

// causes says what may have deleted an entry.
type causes struct {
	deadline    bool
	compaction  bool
	trim        bool
	carefulTrim bool
}

func (a *audit) causesFor(e *entry) causes {
	c := causes{deadline: e.expired(), trim: e.capped}
	if a.compacted {
		c.compaction = slices.ContainsFunc(a.newerThan(e), func(o *entry) bool { return o.key == e.key })
	}
	for _, l := range a.limits {
		switch {
		case e.passed && l.caps:
			c.trim = true
		case !l.reaches(e):
		case l.careful:
			c.carefulTrim = true
		default:
			c.trim = true
		}
	}
	return c
}

// bookDeletions books the entries that are no longer present. It finds all causes first, because some depend on the other entries.
func (a *audit) bookDeletions(present map[*entry]bool) {
	found := make(map[*entry]causes)
	for _, e := range a.entries {
		switch {
		case present[e]:
			a.noteSpared(e)
		case e.present():
			found[e] = a.causesFor(e)
		}
	}
	for _, e := range a.entries {
		if c, isGone := found[e]; isGone {
			a.bookDeletion(e, c)
		}
	}
}

// noteSpared remembers the trims that have reached e without taking it.
func (a *audit) noteSpared(e *entry) {
	for _, l := range a.limits {
		if !l.careful && l.reaches(e) {
			e.passed = true
			e.capped = e.capped || (e.inOrigin && l.caps)
		}
	}
}

// bookDeletion closes the accounts of an entry that has left the stream.
func (a *audit) bookDeletion(e *entry, c causes) {
	e.gone = true
	if c == (causes{}) {
		a.log.fail("%v is gone, although no limit reaches it", e.id)
	}
	for _, g := range a.groups {
		least, most := a.lossOf(g, e, c)
		if most > 0 {
			a.log.note("%v is gone, and %s must count %d to %d for it", e.id, g.name, least, most)
		}
		g.minMissed += least
		g.maxMissed += most
		*g.accounts[e.n] = account{}
	}
}

// lossOf returns how much the deletion of e adds to the missed entries of g. It fails if g should have kept e.
func (a *audit) lossOf(g *groupBook, e *entry, c causes) (least, most int) {
	account := g.accounts[e.n]
	switch {
	case account.racing || (account.unsure && !account.owed):
		return 0, 1
	case !account.owed:
		return 0, 0
	}
	spared := account.pending && g.retries()   // no trim may take it
	looksFinished := g.noAck && a.mayLoseReply // until the router has recalled the read
	byLimit := c.deadline || (c.trim && !spared) || looksFinished
	switch {
	case c.compaction && account.released:
		return 1, 1
	case c.compaction && (account.pending || byLimit): // a pending entry counts if its ACK-TIMEOUT has passed
		return 0, 1
	case c.compaction:
		return 0, 0
	case byLimit:
		return 1, 1
	case c.trim:
		a.log.fail("a trim has taken %v, which was pending in %s and should have come again", e.id, g.name)
	default:
		a.log.fail("a careful trim has taken %v, which %s has not finished", e.id, g.name)
	}
	return 0, 0
}

// noteUnseen remembers the limits that may take a delayed entry before any reply has shown it.
func (a *audit) noteUnseen() {
	for _, e := range a.entries {
		if !e.unseen() {
			continue
		}
		now, before := a.causesFor(e), a.threats[e]
		a.threats[e] = causes{deadline: now.deadline, compaction: now.compaction, trim: now.trim || before.trim}
	}
}

// beginPeriod prepares the accounts of g for the next step.
func (a *audit) beginPeriod(g *groupBook, position entryID) {
	g.position = position
	for _, e := range a.entries {
		account := g.accounts[e.n]
		account.racing = false
		if e.present() && !g.wants(e) && !position.less(e.id) {
			account.unsure = false // the filter has left it out
		}
	}
}

func (a *audit) mayBeGone(e *entry) bool { return e.unseen() && a.threats[e] != causes{} }

// firstOwed returns an entry that a group has yet to finish, or nil.
func (a *audit) firstOwed() (*groupBook, *entry) {
	for _, g := range a.groups {
		for _, e := range a.entries {
			if g.accounts[e.n].owed && !a.mayBeGone(e) {
				return g, e
			}
		}
	}
	return nil, nil
}

// close fails unless every account is closed and every loss is reported.
func (a *audit) close() {
	a.check()
	if g, e := a.firstOwed(); e != nil {
		a.log.fail("%s never finishes %v, which has n=%d", g.name, e.id, e.n)
	}
	for _, e := range a.entries {
		if a.mayBeGone(e) {
			a.bookDeletion(e, a.threats[e])
		}
	}
	a.check() // for the losses that have just been booked
}
