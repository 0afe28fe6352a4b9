package shard

import (
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
)

// setbacks remembers what keeps the followers of a leader from catching up, until they have.
type setbacks struct {
	mu    sync.Mutex
	term  uint64             // guarded by mu, as all below: the term that the rest belongs to
	nodes map[string]setback // lacks the nodes without any
}

type setback struct {
	call.Setback
	// underBytes is added to the estimate of the next snapshot, because the last one has outgrown its own, and the receiver's room.
	underBytes int64
}

// change calls f with the setback of a node, unless term is over.
func (s *setbacks) change(term uint64, node string, f func(*setback)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term > s.term {
		s.term, s.nodes = term, map[string]setback{}
	}
	if term < s.term {
		return
	}
	b := s.nodes[node]
	if f(&b); b == (setback{}) {
		delete(s.nodes, node)
	} else {
		s.nodes[node] = b
	}
}

// noteCopy notes that a node has accepted a snapshot.
func (s *setbacks) noteCopy(term uint64, node string) {
	s.change(term, node, func(b *setback) { b.Copies, b.Refusal = b.Copies+1, "" })
}

// noteRefusal notes err if it says that a node has no room. beyondBytes is how much more than its estimate a snapshot has sent.
func (s *setbacks) noteRefusal(term uint64, node string, err error, beyondBytes int64) {
	if err == nil {
		return
	}
	text := err.Error() // only the text crosses the network
	if at := strings.Index(text, ErrNoRoom.Error()); at >= 0 {
		s.change(term, node, func(b *setback) { b.Refusal, b.underBytes = text[at:], max(b.underBytes, 2*beyondBytes) })
	}
}

// noteStored notes that a node has stored m, which was sent while the log was committed up to commit.
func (s *setbacks) noteStored(node string, m *raft.AppendEntriesRequest, commit uint64) {
	s.change(m.Term, node, func(b *setback) {
		if shownBy(m)+maxAppendEntries >= commit {
			*b = setback{}
		} else if len(m.Entries) > 0 {
			b.Refusal = ""
		}
	})
}

// forget forgets the setback of a node.
func (s *setbacks) forget(term uint64, node string) {
	s.change(term, node, func(b *setback) { *b = setback{} })
}

// underestimate returns the bytes to add to the estimate of a node's next snapshot.
func (s *setbacks) underestimate(term uint64, node string) (bytes int64) {
	s.change(term, node, func(b *setback) { bytes = b.underBytes })
	return bytes
}

// of returns the setbacks of a term, by node.
func (s *setbacks) of(term uint64) map[string]call.Setback {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make(map[string]call.Setback)
	if term == s.term {
		for node, b := range s.nodes {
			all[node] = b.Setback
		}
	}
	return all
}
