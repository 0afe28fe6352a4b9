package keyed

import (
	"sync"

	"millrace/test/chaos/check"
)

// Trimmed checks a stream that loses entries only to XTRIM MINID (D3). Each threshold must be an ID from XRANGE, because
// another partition may still assign an ID below one that XADD has answered.
//
// One client reads and trims, in turn. Other clients may call Added and Scaled meanwhile.
type Trimmed struct {
	name     string
	problems *check.Problems
	tally    *Tally

	sent, answered check.ID // the greatest thresholds of the trims that may have run, and of those that have
	before         int      // the length of acked when the present read began

	mu          sync.Mutex // guards the fields below
	acked       []check.ID // in the order of their replies
	partitioned bool
}

// NewTrimmed returns the checker of a new, ordinary stream.
func NewTrimmed(name string, p *check.Problems, tally *Tally) *Trimmed {
	return &Trimmed{name: name, problems: p, tally: tally}
}

// Scaled records that a CONVERT or a SCALE has answered OK.
func (t *Trimmed) Scaled(int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.partitioned = true
}

// Added records the reply of an XADD.
func (t *Trimmed) Added(id check.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.acked = append(t.acked, id)
}

// Trimming records that a trim is about to be sent. Whatever its outcome is, it may run in some partitions, and at any later time.
func (t *Trimmed) Trimming(minID check.ID) {
	if t.sent.Less(minID) {
		t.sent = minID
	}
}

// Done records that a trim has answered the number of entries that it has deleted.
func (t *Trimmed) Done(minID check.ID, deleted int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.answered.Less(minID) {
		t.answered = minID
	}
	if t.partitioned {
		t.tally.Add(SawTrimmed, int(deleted))
	}
}

// Reading records that a read of the whole stream is about to be sent.
func (t *Trimmed) Reading() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.before = len(t.acked)
}

// Read checks the reply to that read. It reports only the first entry of each kind, because each later read would repeat them all.
func (t *Trimmed) Read(entries []Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(entries) > 0 && entries[0].ID.Less(t.answered) {
		t.problems.Add("D3", "%s has %v, though XTRIM MINID %v was answered before", t.name, entries[0].ID, t.answered)
	}
	found := map[check.ID]bool{}
	for _, e := range entries {
		found[e.ID] = true
	}
	for _, id := range t.acked[:t.before] {
		if !found[id] && !id.Less(t.sent) {
			t.problems.Add("D3", "%s has lost %v, though no XTRIM had a MINID above %v", t.name, id, t.sent)
			return
		}
	}
}
