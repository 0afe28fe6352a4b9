// Package groupstate decides whether a consumer group works, has nothing to do, or stands, and why.
//
// The state machine reports the [Facts] of each stream or partition. The census adds them up and calls [Of]. Lists, the
// console and the metrics only show the result. The package has no clock.
package groupstate

// State is the one word that describes a group. The words appear in JSON and in metrics.
type State string

// The states that need no person.
const (
	Unknown State = "unknown" // a partition has not reported its facts
	Standby State = "standby" // the group is a copy in a mirror that is not promoted
	Idle    State = "idle"    // no entry waits or is pending
	Working State = "working"
	Held    State = "held" // a limit, a busy key or a SCALE keeps entries back for now
)

// The states of a stuck group.
const (
	Paused        State = "paused"
	BeyondEnd     State = "beyond-end" // new entries land behind its position
	FilterFailing State = "filter-failing"
	LosingEntries State = "losing-entries" // limits take entries that it has not finished
	Spent         State = "spent"          // entries were given up, and stay pending
	NoConsumers   State = "no-consumers"   // entries are ready, and nobody takes them
	Stalled       State = "stalled"        // nobody finishes a pending entry, and the retry policy will not end that
)

// Stuck reports whether a group in this state needs a person.
func (s State) Stuck() bool {
	return s != "" && s != Unknown && s != Standby && s != Idle && s != Working && s != Held
}

// recentMS is how long an event counts: a delivery, an acknowledgement, a failure of the filter, or a loss.
const recentMS = 60_000

// poisonDeliveries is the number of deliveries from which an entry is not expected to succeed.
const poisonDeliveries = 5

// Of returns the state of a group. heldBy is its held-by in XINFO GROUPS. If several states apply, a cause comes before its
// effects: a paused group also loses entries, and a spent entry also keeps its key busy.
func Of(f Facts, heldBy string) State {
	switch {
	case f.NowMS == 0:
		return Unknown
	case f.Mirrored: // the source reports the state of the group
		return Standby
	case f.Paused:
		return Paused
	case f.NowMS < f.SkipsUntilMS:
		return BeyondEnd
	case f.Overtaken || f.recent(f.MissedMS):
		return LosingEntries
	case f.filterFails():
		return FilterFailing
	case f.reached(f.SpentMS):
		return Spent
	case !f.Lags && !f.Pending:
		return Idle
	case heldBy == "rate": // time ends this, however long the consumers have been blocked
		return Held
	case heldBy != "max-pending" && f.unattended():
		return NoConsumers
	case f.stalls(heldBy), f.blocksKey(), f.onlyRetries():
		return Stalled
	case heldBy != "", f.Lags && !f.Ready:
		return Held
	}
	return Working
}

func (f *Facts) reached(atMS int64) bool { return atMS != 0 && atMS <= f.NowMS }
func (f *Facts) recent(atMS int64) bool  { return atMS != 0 && f.NowMS-atMS < recentMS }

// filterFails reports whether the filter needs mending. Entries of a mixed stream may lack its fields, so that only counts
// while it has never worked, as with a misspelled field.
func (f *Facts) filterFails() bool {
	neverWorked := f.FilterFailed && f.FilterWorkedMS == 0
	stoppedWorking := f.FilterKeepsFailing && f.FilterFailedMS >= f.FilterWorkedMS
	return neverWorked || stoppedWorking || f.FilterHoldsEntry || f.recent(f.FilterFailedMS)
}

// blocksKey reports whether an entry keeps its key busy for good. Other keys and its own redeliveries may look like progress.
func (f *Facts) blocksKey() bool {
	abandoned := f.BlockerMS != 0 && !f.recent(f.BlockerMS)
	poisoned := f.KeysWait && f.BlockerDeliveries >= poisonDeliveries
	return abandoned || poisoned
}

// onlyRetries reports whether entries come again and again while none is finished, as when each worker crashes.
func (f *Facts) onlyRetries() bool {
	return f.BlockerDeliveries >= poisonDeliveries && !f.recent(f.FinishedMS)
}

// unattended reports whether a read would get an entry, and nobody takes it. Silence alone proves nothing, because a blocked
// consumer is silent too. But it would have got that entry.
//
// A consumer that asked in vain before the entries were ready may be about to ask again. One that has asked in vain since then
// does not ask for them: its read loop is dead, and a timer sends claims or heartbeats.
func (f *Facts) unattended() bool {
	retryIsOverdue := f.reached(f.RetryMS) && !f.recent(f.RetryMS)
	if !f.Ready && !retryIsOverdue {
		return false
	}
	lastPollMS := min(f.ReadMS, f.ReadyMS)
	lastSignMS := max(lastPollMS, f.ProgressMS)
	mayBeInLongJob := f.Pending && f.NowMS-lastSignMS < f.AckTimeoutMS
	return !f.recent(lastSignMS) && !mayBeInLongJob
}

// stalls reports whether the group only waits for acknowledgements that do not come. Empty reads are no progress.
func (f *Facts) stalls(heldBy string) bool {
	hasPlace := heldBy != "max-pending"
	canDeliver := hasPlace && (f.Ready || f.RetryMS != 0)
	timesOut := f.AckTimeoutMS > 0
	return f.Pending && !canDeliver && !timesOut && !f.recent(f.ProgressMS)
}
