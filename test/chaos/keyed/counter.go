package keyed

import (
	"sync"

	"millrace/test/chaos/check"
)

// Counter checks a string that begins as missing, and that several clients raise by one: with INCR, or with WATCH, GET and a SET
// in a transaction (V1). Its methods are safe for concurrent use.
type Counter struct {
	name     string
	sight    Sight // of an acked increment
	problems *check.Problems
	tally    *Tally

	mu       sync.Mutex // guards the fields below
	floor    int64      // the greatest value in a reply
	possible int64      // increments that were sent, less those that were certainly not done
	results  map[int64]bool
}

// NewCounter returns the checker of a new counter.
func NewCounter(name string, sight Sight, p *check.Problems, tally *Tally) *Counter {
	return &Counter{name: name, sight: sight, problems: p, tally: tally, results: map[int64]bool{}}
}

// Floor returns the least value that a read may find if it is sent now.
func (c *Counter) Floor() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.floor
}

// Read checks the reply to a read that was sent after Floor had returned floor.
func (c *Counter) Read(floor, value int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.see(floor, value)
}

// Begin records that an increment is about to be sent, and returns the floor for Raised.
func (c *Counter) Begin() (floor int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.possible++
	return c.floor
}

// Refused records that an increment was certainly not done.
func (c *Counter) Refused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.possible--
}

// Aborted records that the EXEC of an increment has answered null.
func (c *Counter) Aborted() {
	c.Refused()
	c.tally.Add(SawAborted, 1)
}

// Raised checks the result of an acked increment.
func (c *Counter) Raised(floor, value int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results[value] {
		c.problems.Add("V1", "%s: two acked increments have the result %d", c.name, value)
	}
	c.results[value] = true
	c.see(floor+1, value)
	c.tally.Add(c.sight, 1)
}

// see checks a value in a reply. The caller holds mu.
func (c *Counter) see(least, value int64) {
	switch {
	case value < least:
		c.problems.Add("V1", "%s is %d, but earlier replies make it at least %d", c.name, value, least)
	case value > c.possible:
		c.problems.Add("V1", "%s is %d, but only %d increments can have run", c.name, value, c.possible)
		c.possible = value // so that later replies do not repeat the violation
	}
	c.floor = max(c.floor, value)
}
