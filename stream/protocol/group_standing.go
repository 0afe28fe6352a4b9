package protocol

import "millrace/internal/protocol/command"

// Standing is a set of facts about a consumer in one stream, or the union for several streams. It decides whether the consumer
// may get the last delivery of an entry; groups/retry_isolation.go explains the rules.
type Standing uint16

// The facts of a Standing.
const (
	RunsLast    Standing = 1 << iota // it has a running last delivery
	SilentLast                       // it has a silent last delivery
	Yields                           // its latest last delivery got no answer, so that ordinary entries go first
	Running                          // it has a running entry
	Silent                           // it has a silent entry
	LastDue                          // the next retry is a last delivery
	Drains                           // that delivery is overdue, and the first attempt to drain the consumer is under way
	DrainsAgain                      // the same for a later attempt
	CycleDrains                      // that delivery is overdue, and the cycle is in its drain
	CycleServes                      // a last delivery is due, and the cycle is in its drain or in the part for last deliveries
	Leaves                           // see groups.leavesJobs
	Starves                          // that delivery has waited for an ACK-TIMEOUT
	Watched                          // see groups/hand.go
	Unwatched                        // a last delivery is due, and the consumer has yet to be watched
)

// Busy is the facts that say that a consumer holds an entry.
const Busy = Running | Silent

// Has reports whether s has one of the facts.
func (s Standing) Has(facts Standing) bool { return s&facts != 0 }

// GetsNothing reports whether the rules withhold all entries from the consumer.
func (s Standing) GetsNothing() bool {
	mustDrain := s.Has(Running) && s.isTimeToDrain() && !s.Has(Yields) && !s.isBarredBySilent()
	return s.Has(RunsLast) || mustDrain
}

func (s Standing) isTimeToDrain() bool {
	if s.Has(Leaves) {
		return s.Has(CycleDrains | DrainsAgain)
	}
	return s.Has(Drains | DrainsAgain)
}

// PrefersLast reports whether last deliveries go before all other entries, if the consumer may get one.
func (s Standing) PrefersLast() bool {
	return s.Has(Leaves) && s.Has(CycleServes) && s.Has(Watched) && !s.Has(Yields)
}

// GetsLast reports whether the rules allow the consumer a last delivery.
func (s Standing) GetsLast() bool { return !s.Has(Running) && !s.isBarredBySilent() }

// isBarredBySilent reports whether a silent entry keeps last deliveries from the consumer. Two last deliveries never meet, because
// a crash would make dead letters of both.
func (s Standing) isBarredBySilent() bool {
	return s.Has(SilentLast) || s.Has(Silent) && !s.Has(Starves)
}

// TextUnchecked is the refusal of a read with command.ShareUnchecked.
const TextUnchecked = "TRYAGAIN The consumer has to be checked for a last delivery. The command was not done."

// Isolation is what the rules allow one XREADGROUP. Its zero value restricts nothing.
type Isolation struct {
	Standing    Standing
	Refuses     bool // the answer is TextUnchecked
	Withholds   bool // it gets no entry
	BarsLast    bool // it gets no last delivery
	OnlyLast    bool // it gets no other entry
	DefersLast  bool // it gets a last delivery only if it finds no other entry
	PrefersLast bool // it gets a last delivery even if it is the turn of other entries
}

// BeginsWatch reports whether a whole read has to note the time from which its consumer drains.
func (iso Isolation) BeginsWatch(a *command.Read) bool {
	return a.Share == command.ShareWhole && iso.Standing.Has(Busy) && iso.Standing.Has(Unwatched)
}

// ReadyWithOwedLast is the answer of _XREADY for a stream whose last delivery an earlier reply has left out.
const ReadyWithOwedLast = 2

// The answers of _XGROUPCHECK for a group whose last deliveries come alone.
const (
	NoLastDue    = "NOLAST"
	LastMayBeDue = "MAYBELAST"
	LastIsOwed   = "OWESLAST" // see groups.owedLastFirst
)
