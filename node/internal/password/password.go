package password

// An Origin says how a node came by the password in its file. It travels between nodes, so its text does not change.
type Origin string

// The origins.
const (
	Known      Origin = ""            // it is or was valid, or the stored password has changed since the node got it
	New        Origin = "new"         // the node was restarted with it, and has not known it before
	FirstStart Origin = "first-start" // the node has had it from the beginning, as in a restored cluster
	TakenBack  Origin = "taken-back"  // it was stored until files replaced it by the present one
)

// A Member is what one node of the cluster says about a password that is not the stored one. The zero Member is a node
// that has another file or none, or that runs but does not answer.
type Member struct {
	Down    bool   // the node does not run
	Knows   bool   // it has known the password, from its file or from the cluster
	HasFile bool   // it runs with a file that has the password
	Origin  Origin // of that file
}

// A Verdict says what to do with a password.
type Verdict int

// The verdicts.
const (
	Keep         Verdict = iota // nobody asks for the change
	Stale                       // it would undo a later change, so it never counts
	Wait                        // a running node lacks it, or too many are down
	ReplaceLater                // a majority has it, and the rest is down: replace the stored one unless they return soon
	Replace                     // all nodes have it
)

// Decide returns whether a password replaces the stored one. members are all nodes of the cluster.
func Decide(members []Member) Verdict {
	var have, down int
	var isNew, takenBack, stale bool
	for _, m := range members {
		origin := Known
		switch {
		case m.HasFile:
			have++
			origin = m.Origin
		case m.Down:
			down++
		}
		isNew = isNew || origin == New
		takenBack = takenBack || origin == TakenBack
		stale = stale || m.Knows && origin == Known
	}
	switch {
	case stale && !takenBack: // all have known a password that is taken back, but no command has replaced it
		return Stale
	case !isNew && !takenBack:
		return Keep
	case have == len(members):
		return Replace
	case have+down == len(members) && have > len(members)/2:
		return ReplaceLater
	}
	return Wait
}
