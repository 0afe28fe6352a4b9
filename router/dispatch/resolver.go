package dispatch

import (
	"math/rand/v2"
	"slices"
	"time"

	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
)

// A resolver finds the leader of one shard for all lanes of a Dispatcher. One goroutine asks
// the informants, however many lanes wait. It runs only while there are searches.
type resolver struct {
	d     *Dispatcher
	shard uint32
	woken wake.Signal

	// Guarded by d.mu.
	searches []*search
	running  bool
	asked    []string      // nodes that have yet to answer, and get no further question
	next     int           // the informant to ask next
	askAt    int64         // when the next question may be sent
	askPause time.Duration // from that question to the one after it
}

// search is one wait for a leader. The resolver calls found once, without locks held: with a
// leader, or with term zero when the deadline has passed or the Dispatcher is closed.
type search struct {
	node     string // the leader that refused; term zero: none was known
	term     uint64
	hops     int  // refusals in a row; the pause grows with it
	busy     bool // the node does lead, but has no room
	deadline int64
	found    func(node string, term uint64)

	retryAt int64 // when the same leader may be tried again
}

const (
	backoffMin = 5 * time.Millisecond
	backoffMax = 100 * time.Millisecond

	// The pause between two questions doubles from askMin to askMax. askTimeout is how long a
	// node may keep a question.
	askMin     = 10 * time.Millisecond
	askMax     = 160 * time.Millisecond
	askTimeout = 200 * time.Millisecond
)

// Backoff returns how long to leave a leader alone after n refusals in a row: on average
// 5, 10, 20, 40, 80, 100 ms. It is random, so that calls refused together do not return
// together.
func Backoff(n int) time.Duration {
	d := backoffMax
	if n < 6 {
		d = min(backoffMin<<max(n-1, 0), backoffMax)
	}
	return d/2 + rand.N(d)
}

// beginSearch hands s to the resolver of a shard. It reports false if the Dispatcher is closed.
func (d *Dispatcher) beginSearch(shard uint32, s *search) bool {
	s.retryAt = d.cfg.Now() + int64(Backoff(s.hops))
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	r := d.resolvers[shard]
	if r == nil {
		r = &resolver{d: d, shard: shard, woken: wake.NewSignal()}
		d.resolvers[shard] = r
	}
	r.searches = append(r.searches, s)
	if r.running {
		r.woken.Send()
		return true
	}
	r.running, r.askAt, r.askPause = true, 0, askMin
	d.start(r)
	return true
}

// endSearch drops s, which may be nil. Its function found may be running, or have run.
func (d *Dispatcher) endSearch(shard uint32, s *search) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.resolvers[shard]; r != nil {
		r.searches = slices.DeleteFunc(r.searches, func(o *search) bool { return o == s })
	}
}

// Searches returns how many lanes and callers of Resolve wait for the leader of a shard.
func (d *Dispatcher) Searches(shard uint32) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.resolvers[shard]; r != nil {
		return len(r.searches)
	}
	return 0
}

// run steps the resolver until no search is left: when Leaders reports a change, when a search
// is added, and when the first of them is due.
func (r *resolver) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		changed := r.d.cfg.Leaders.Watch(r.shard)
		pause, more := r.step()
		if !more {
			return
		}
		timer.Reset(max(pause, time.Millisecond))
		select {
		case <-changed:
		case <-r.woken:
		case <-timer.C:
		}
	}
}

// step ends the searches that can end, and asks an informant if it is time. A search ends with
// the believed leader if that is another one than refused, or if its backoff is over. After
// maxHops, another leader of the same term waits for the backoff too. step returns the time
// until the next step, and whether any search is left.
func (r *resolver) step() (pause time.Duration, more bool) {
	d := r.d
	node, term := d.Leader(r.shard)
	now, split := d.cfg.Now(), d.cfg.WasSplit(r.shard)
	until, curious := now+int64(backoffMax), false
	var late, found []*search
	d.mu.Lock()
	r.searches = slices.DeleteFunc(r.searches, func(s *search) bool {
		corrected := s.node != node && s.hops <= maxHops // two nodes may name each other within a term
		moved := !s.busy && (s.term != term || corrected)
		switch {
		case d.closed || s.deadline <= now:
			late = append(late, s)
		case split || term != 0 && (moved || s.retryAt <= now):
			found = append(found, s)
		default:
			curious = curious || !s.busy
			if until = min(until, s.deadline); term != 0 {
				until = min(until, s.retryAt)
			}
			return false
		}
		return true
	})
	more = len(r.searches) > 0
	r.running = more
	asks := curious && r.askAt <= now
	if asks {
		r.askAt, r.askPause = now+int64(r.askPause), min(2*r.askPause, askMax)
	}
	if curious {
		until = min(until, r.askAt)
	}
	d.mu.Unlock()
	for _, s := range late {
		s.found("", 0)
	}
	for _, s := range found {
		s.found(node, term)
	}
	if asks {
		r.ask()
	}
	return time.Duration(until - now), more
}

// ask asks the next informant for the shard's leader. Its answer goes to Leaders, and the
// change there wakes the resolver. A node that hangs is passed over.
func (r *resolver) ask() {
	d := r.d
	nodes, node := d.cfg.Informants(r.shard), ""
	d.mu.Lock()
	for range nodes {
		r.next++
		if n := nodes[(r.next-1)%len(nodes)]; !slices.Contains(r.asked, n) {
			node, r.asked = n, append(r.asked, n)
			break
		}
	}
	d.mu.Unlock()
	if node == "" {
		return
	}
	// Nobody leads in term zero. So the command never runs, and the refusal names the leader.
	d.cfg.Backend.Submit(node, &call.Call{
		Shard: r.shard, Kind: call.Read, Cmds: [][][]byte{{[]byte("ping")}}, Proto: 2, TimeoutMS: uint32(askTimeout.Milliseconds()),
		Done: func(res call.Result) {
			d.learn(r.shard, res.Err)
			d.mu.Lock()
			defer d.mu.Unlock()
			r.asked = slices.DeleteFunc(r.asked, func(n string) bool { return n == node })
		},
	})
}
