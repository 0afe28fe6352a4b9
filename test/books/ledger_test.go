package books

import (
	"strconv"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// entry is an entry that the producer has sent. Its field n is its index in ledger.entries.
type entry struct {
	n       int
	key     string
	verdict verdict
	due     time.Time // when it is added at the earliest
	expires time.Time // at the earliest; zero without a deadline

	id   entryID // zero until a reply has shown it
	gone bool    // the audit has found it deleted

	passed   bool // a trim has reached it and left it, so any later cap may take it
	inOrigin bool // it was sent before CONVERT
	capped   bool // a cap has reached it in the origin, which then deletes it as soon as it may
}

func (e *entry) present() bool { return e.id != entryID{} && !e.gone }

// unseen reports whether a delayed entry may have been added, although no reply has shown it.
func (e *entry) unseen() bool { return e.id == entryID{} && !e.gone && !time.Now().Before(e.due) }

func (e *entry) expired() bool { return !e.expires.IsZero() && !time.Now().Before(e.expires) }

// account is the state of one entry in one group.
type account struct {
	owed    bool // the group must still finish the entry, or report its loss
	pending bool
	// unfiltered says that it is pending because the filter has failed on it. A new filter may put it ahead of the group again.
	unfiltered bool
	// unsure says that a client cannot tell whether the entry lies ahead of the group. So the group may deliver it or count it
	// as missed, but need not. For example, no reply shows how far the filter has come in each partition.
	unsure bool

	deliveries int  // that workers have seen
	released   bool // XNACK has ended the last of them
	rejected   bool // by XNACK FATAL
	replayed   bool // so a delivery does not show how far the group has come
	// racing says that the generator has opened or closed the account since the last audit. If the entry is gone by the next
	// one, it may have left before or after that.
	racing bool
}

// groupBook has the accounts of one group.
type groupBook struct {
	groupOptions
	accounts []*account // by entry.n

	position entryID // its last-delivered-id at the last audit
	reached  entryID // the greatest new entry that it has delivered since its last move

	// Its count of missed entries must lie between these.
	minMissed, maxMissed int
}

// wants reports whether the filter lets the group have e, at once or after it is mended.
func (g *groupBook) wants(e *entry) bool {
	return !g.filters || e.verdict == matches || e.verdict == fails
}

// ledger records what the clients have done and seen.
type ledger struct {
	log         *history
	entries     []*entry
	byID        map[entryID]*entry
	groups      []*groupBook
	partitioned bool
	compacted   bool
	// mayLoseReply says that a leader may have died with a reply since the last audit.
	mayLoseReply bool
	// limits are those that may have deleted entries since the last audit, and policy those that stay in force.
	limits, policy []limit
}

// limit is a trim, or one option of a retention policy.
type limit struct {
	reaches func(*entry) bool
	// careful says that it must not take an entry that a group owes.
	careful bool
	caps    bool // it bounds the length or the size, without ACKED
}

func newLedger(s scenario, log *history) *ledger {
	l := &ledger{log: log, byID: make(map[entryID]*entry), partitioned: s.partitions > 0, compacted: s.compaction}
	for _, o := range s.groups {
		l.groups = append(l.groups, &groupBook{groupOptions: o})
	}
	return l
}

// open opens the accounts of an entry that the producer is about to send.
func (l *ledger) open(e *entry) {
	e.n = len(l.entries)
	l.entries = append(l.entries, e)
	for _, g := range l.groups {
		g.accounts = append(g.accounts, &account{owed: g.wants(e), unsure: !g.wants(e)})
	}
}

// identify notes the ID of an entry.
func (l *ledger) identify(e *entry, id entryID) {
	if e.id != (entryID{}) && e.id != id {
		l.log.fail("%v was added again as %v", e.id, id)
	}
	e.id = id
	l.byID[id] = e
}

// recognize returns the entry in a row of XRANGE or XREADGROUP.
func (l *ledger) recognize(row resp.Value) *entry {
	e := l.entryWith(row.Elems[1])
	l.identify(e, parseID(row.Elems[0]))
	return e
}

// entryWith returns the entry that has these fields, or whose dead letter has them.
func (l *ledger) entryWith(fields resp.Value) *entry {
	n, err := strconv.Atoi(string(admin.Field(fields, "n").Str))
	if err != nil {
		l.log.fail("nobody has added the fields %s", admin.Plain(fields))
	}
	return l.entries[n]
}

// converted books an XPART CONVERT.
func (l *ledger) converted() {
	l.partitioned = true
	for _, e := range l.entries {
		e.inOrigin = true
	}
}

// length returns the most entries that the stream may have had since the last audit.
func (l *ledger) length() (n int) {
	for _, e := range l.entries {
		if e.present() || e.unseen() {
			n++
		}
	}
	return n
}

// newerThan returns the entries that may have been added after e.
func (l *ledger) newerThan(e *entry) (newer []*entry) {
	for _, o := range l.entries {
		if o != e && (e.id.less(o.id) || o.unseen()) {
			newer = append(newer, o)
		}
	}
	return newer
}

// delivered books a delivery of e to a worker of g.
func (l *ledger) delivered(g *groupBook, e *entry) {
	a := g.accounts[e.n]
	if !g.wants(e) || (!a.owed && !a.unsure) {
		l.log.fail("%s delivers %v, which it has finished or left out", g.name, e.id)
	}
	if !a.pending && !a.replayed {
		g.reached = maxID(g.reached, e.id)
	}
	a.deliveries++
	a.owed = !g.noAck
	a.pending = !g.noAck
	a.released = false
	a.unfiltered = false
}

// acknowledged books an XACK. A late one, for an entry that is no longer pending, changes nothing.
func (g *groupBook) acknowledged(e *entry) {
	if a := g.accounts[e.n]; a.pending {
		a.owed = false
		a.pending = false
		a.released = false
		a.racing = true
	}
}

// buried books a dead letter. The entry must have had its chances.
func (l *ledger) buried(g *groupBook, e *entry, reason string) {
	a := g.accounts[e.n]
	usedUp := g.maxDeliveries > 0 && a.deliveries >= g.maxDeliveries
	unfiltered := reason == "filter" && g.filters && e.verdict == fails
	if !usedUp && !a.rejected && !unfiltered {
		l.log.fail("%s gives up %v as %q after workers have seen it %d times", g.name, e.id, reason, a.deliveries)
	}
	a.owed = false
	a.pending = false
	a.released = false
}

// replayed books an XREPLAY. The audit sees whether the entry is pending again: it may be parked, or ahead of a group that was moved back.
func (g *groupBook) replayed(e *entry) {
	a := g.accounts[e.n]
	a.owed = true
	a.unsure = true
	a.replayed = true
}

// movedTo books an XGROUP SETID with an ID. The entries after it come again. A move forwards leaves out the undelivered entries
// up to the ID, but a move backwards keeps them.
func (l *ledger) movedTo(g *groupBook, to entryID) {
	forwards := maxID(g.position, g.reached).less(to)
	for _, e := range l.entries {
		a := g.accounts[e.n]
		switch {
		case !e.present():
		case to.less(e.id):
			a.rewind(g.wants(e))
		case forwards && l.partitioned: // the move counts as backwards if the group has parked or filtered entries beyond the ID
			a.skip()
			a.unsure = true
		case forwards:
			a.skip()
		}
	}
	g.reached = entryID{}
}

// movedToEnd books an XGROUP SETID with $.
func (l *ledger) movedToEnd(g *groupBook) {
	for _, e := range l.entries {
		a := g.accounts[e.n]
		switch {
		case e.present():
			a.skip()
		case e.unseen():
			a.skip()
			a.unsure = true
		}
	}
	g.reached = entryID{}
}

// rewind puts the entry ahead of its group again.
func (a *account) rewind(wanted bool) {
	if a.pending || !wanted { // a client cannot tell a retry from a second delivery, nor see the filter pass an entry
		a.unsure = true
		return
	}
	a.racing = !a.owed
	a.owed = true
}

// skip leaves the entry out, unless it is pending.
func (a *account) skip() {
	if !a.pending {
		a.owed = false
		a.racing = true
	}
}
