package check

import (
	"sync"
	"sync/atomic"

	"millrace/test/chaos/client"
)

// MessageCounts says how much the checks of channels have seen.
type MessageCounts struct {
	Heard, Subscriptions, Readable atomic.Int64
}

// AddTo adds the counts to those of a report.
func (m *MessageCounts) AddTo(counts map[string]int) {
	counts["M1 messages that subscribers heard"] = int(m.Heard.Load())
	counts["M1 subscriptions"] = int(m.Subscriptions.Load())
	counts["M2 writes read after their message"] = int(m.Readable.Load())
}

// Channel is the knowledge about a channel with one publisher, which sends the numbers 0, 1, 2 …, each after the outcome of
// the one before. Its methods, and those of its subscriptions, are safe for concurrent use.
type Channel struct {
	Name     string
	problems *Problems

	mu       sync.Mutex
	outcomes []client.Outcome // by number; Unknown while there is no reply
	heard    map[int]bool     // by any subscriber
}

// NewChannel returns a channel to which nothing was published.
func NewChannel(p *Problems, name string) *Channel {
	return &Channel{Name: name, problems: p, heard: map[int]bool{}}
}

// Begin returns the next number, before it is sent.
func (c *Channel) Begin() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes = append(c.outcomes, client.Unknown)
	return len(c.outcomes) - 1
}

// End notes the outcome of publishing n.
func (c *Channel) End(n int, o client.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outcomes[n] = o; o == client.Refused && c.heard[n] {
		c.problems.Add("M1", "%s: message %d was heard, and then refused", c.Name, n)
	}
}

// Subscription is one connection's subscription to a Channel.
type Subscription struct {
	c    *Channel
	owed int // the first number that it must hear if that was acked
	last int // the greatest number that it has heard, or -1
	seen map[int]bool
}

// Subscribed returns the subscription whose SUBSCRIBE has just been answered.
func (c *Channel) Subscribed() *Subscription {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &Subscription{c: c, owed: len(c.outcomes), last: -1, seen: map[int]bool{}}
}

// Hear checks the next message. A message whose outcome is unknown may be missing or late.
func (s *Subscription) Hear(n int) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case n < 0 || n >= len(c.outcomes):
		c.problems.Add("M1", "%s: nobody has sent message %d", c.Name, n)
		return
	case c.outcomes[n] == client.Refused:
		c.problems.Add("M1", "%s: message %d was refused, and then heard", c.Name, n)
	case s.seen[n]:
		c.problems.Add("M1", "%s: message %d came twice", c.Name, n)
	case n < s.last && c.outcomes[n] == client.Replied:
		c.problems.Add("M1", "%s: message %d came after %d", c.Name, n, s.last)
	}
	if m, ok := s.missing(n); ok {
		c.problems.Add("M1", "%s: message %d came without the acked message %d", c.Name, n, m)
	}
	s.seen[n], c.heard[n] = true, true
	s.last, s.owed = max(s.last, n), max(s.owed, n+1)
}

// Missing returns the first acked message that the subscription has yet to hear.
func (s *Subscription) Missing() (n int, ok bool) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.missing(len(s.c.outcomes))
}

func (s *Subscription) missing(below int) (n int, ok bool) {
	for n = s.owed; n < below; n++ {
		if s.c.outcomes[n] == client.Replied {
			return n, true
		}
	}
	return 0, false
}
