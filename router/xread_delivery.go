package router

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/consumers"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// A delivery gets new entries of a partitioned stream for a consumer:
//
//  1. It tries the shard whose turn it is, with one XREADGROUP for all its partitions. On a busy stream that is all.
//  2. It asks all shards which partitions are ready. That takes no record.
//  3. It reads from the first shard that names some. If others were faster, it goes back to 2.
//  4. If none does, but entries are withheld, a read without BLOCK goes back to 2 until the partitions have told each other their news.
//
// Only one shard is read at a time, so COUNT holds and no entry is delivered that the reply has no room for.
type delivery struct {
	*mixedRead
	key    int
	layout *partition.Layout
	args   command.Read   // for the call to a shard, without its keys
	shards []fanout.Group // those that have not failed
	turn   int            // the partition that is read first
	ahead  round          // the try, if sendAhead has made it
	missed error          // the error of a shard that may have entries, but did not answer
	cold   error          // the error of a shard whose only entries for the call are cold, and out of reach

	outlook protocol.Outlook // of all partitions at the last look
	settle  settling
}

// settling is the state of step 4.
type settling struct {
	until  int64 // when it is given up; zero: it has not begun
	pauses int
	quiet  bool // the look before has found no news under way, and neither has the root since
}

// maxSettling bounds step 4, because a busy group may never be at rest.
const maxSettling = 2 * time.Second

// looksAgain reports whether a look that has found no ready partition is to be repeated, and pauses if it is too early for that. A look
// asks the shards at different moments, so only the second quiet one in a row counts.
func (d *delivery) looksAgain() bool {
	s := &d.settle
	if d.Blocks || d.missed != nil || d.outlook&protocol.Withheld == 0 {
		return false
	}
	if d.hurries {
		d.withheld = true
		return false
	}
	if s.until == 0 {
		s.until = d.r.now() + int64(maxSettling)
	}
	moving := d.outlook&protocol.Moving != 0
	if s.quiet && !moving || d.r.now() >= s.until {
		return false
	}
	if !moving && d.outlook&protocol.Limited != 0 {
		v, err := fanout.Ask(requestCluster{d.q, s.until}, d.layout.Name, call.Read, op.XSettled(d.layout.Name, d.Group))
		if d.missed = errorOf(call.Read, err); err != nil {
			return false
		}
		moving = v.Int == 0
	}
	if s.quiet = !moving; s.quiet {
		return true
	}
	s.pauses++
	return d.q.c.pipe.sleep(changePause(s.pauses), nil)
}

const (
	// tryTimeout is how long a try waits for its shard to have a leader. Other shards may have entries meanwhile.
	tryTimeout = 100 * time.Millisecond
	// readyTimeout is the same for a shard that has just reported entries.
	readyTimeout = time.Second
)

func (m *mixedRead) newDelivery(key int, a command.Read) (*delivery, error) {
	l := m.layouts[key]
	shards, err := fanout.Groups(requestCluster{m.q, m.end}, l)
	if err != nil {
		return nil, err
	}
	if a.Blocks = false; a.Count > 0 {
		a.MaxCount = a.Count // COUNT alone would hold for each partition
	}
	return &delivery{mixedRead: m, key: key, layout: l, args: a, shards: shards}, nil
}

// partitionWords returns a read with the options of a for some partitions, in an envelope. All get the same ID.
func partitionWords(name string, a command.Read, l *partition.Layout, partitions []int, id []byte) [][]byte {
	argv := slices.Grow(a.Words(name, nil), 2*len(partitions))
	for _, p := range partitions {
		argv = append(argv, l.NameOf(p))
	}
	for range partitions {
		argv = append(argv, id)
	}
	return l.Stamp().Wrap(argv)
}

var newEntries = []byte(">")

// run returns the reply for the stream: entries or null.
func (d *delivery) run() ([]byte, error) {
	try, timeout := d.ahead, tryTimeout
	if try == nil {
		try, timeout = d.first()
	}
	if try != nil {
		if reply, err := d.take(try, timeout); reply != nil || err != nil {
			return reply, err
		}
	}
	// A read may find nothing although a partition is ready, because the one before it has used up the work of the call
	// on entries that a filter passes over. So each partition gets to be the first.
	turn, rounds, until := d.turn, d.layout.Holders()+eagerRounds, min(d.r.now()+int64(d.r.lim.Patience), d.end)
	if d.pass.mayWait {
		rounds = 1 // the wait ends at once if more is ready
	}
	for n := 0; n < rounds; n++ {
		if n > 0 && d.r.now() >= until {
			break
		}
		g, err := d.look(forReady)
		if err != nil {
			return nil, err
		}
		if g.Partitions == nil && !d.looksAgain() {
			break
		}
		if d.r.now() < d.settle.until { // a partition that only has to ask counts as ready too
			rounds++
		}
		if g.Partitions == nil {
			continue
		}
		d.settle.quiet = false
		d.turn = g.Partitions[(turn+n)%len(g.Partitions)]
		shards := len(d.shards)
		if reply, err := d.take(d.readOf(g), readyTimeout); reply != nil || err != nil {
			return reply, err
		}
		rounds += shards - len(d.shards) // a shard that has failed must not use up the round of the others
	}
	if d.cold != nil {
		return nil, d.cold
	}
	if d.missed != nil && !d.pass.mayWait {
		return nil, d.missed
	}
	return d.null(), nil
}

// first returns the read to try before any look, or nil, and how long to wait for its leader.
func (d *delivery) first() (round, time.Duration) {
	d.turn = d.r.groups.turns.Next(d.layout, d.Group, d.Consumer)
	if ready := d.pass.ready; ready.partitions != nil && ready.key == d.key {
		return d.readOf(fanout.Group{Shard: ready.shard, Partitions: ready.partitions}), readyTimeout
	}
	if d.pass.lookFirst {
		return nil, 0
	}
	at := slices.IndexFunc(d.shards, func(g fanout.Group) bool { return slices.Contains(g.Partitions, d.turn) })
	for i := range d.shards {
		g := d.shards[(at+i)%len(d.shards)]
		if !d.avoids(g.Shard) {
			return d.readOf(g), tryTimeout
		}
	}
	return nil, 0
}

// avoids reports whether a shard is not expected to answer.
func (d *delivery) avoids(shard uint32) bool {
	return d.r.groups.silent.Avoids(shard, d.r.now()) || d.r.calls.HasOutage(shard)
}

// readOf returns the round of one job that reads from the partitions g.
func (d *delivery) readOf(g fanout.Group) round {
	at, _ := slices.BinarySearch(g.Partitions, d.turn)
	order := slices.Concat(g.Partitions[at:], g.Partitions[:at])
	return d.q.newRound(newCall(g.Shard, call.Write, partitionWords(d.name, d.args, d.layout, order, newEntries)))
}

// sendAhead lets the try of an XREADGROUP of one stream travel with the XACKs before it, as blockedRead.sendAhead does. So a worker
// needs one round trip for both. It runs in the reader. admit is asked last.
func (m *mixedRead) sendAhead(admit func() bool) {
	p := m.q.c.pipe
	if !m.Grouped || len(m.Keys) != 1 || !m.readsNewOnly() || !p.onlyAcks() || !admit() {
		return
	}
	d, err := m.newDelivery(0, m.Read)
	if err != nil {
		return
	}
	try, timeout := d.besideAcks(), tryTimeout
	if try == nil {
		try, timeout = d.first()
		m.q.c.stay = stay{turn: d.turn, left: stayReads, until: m.r.now() + int64(stayTime)}
	}
	if try == nil {
		return
	}
	j, limits := &try[0], dispatch.Limits{Deadline: m.r.now() + int64(timeout), RecallUntil: m.q.recallUntil(m.blockEnd())}
	p.mu.Lock()
	defer p.mu.Unlock()
	if same, known := p.acksOn(j.Shard, m.r.wasSplit); known && same {
		p.calls.SendAhead(&j.Job, limits) // if the XACKs have left already, take starts the job
	} else if known {
		p.calls.Start(&j.Job, limits)
	}
	d.ahead, m.ahead = try, d
}

// A stay lets a fast worker read one partition several times in a row. Then its XACKs and its next read go to
// the same shard, and share a message and a record. The two bounds keep the other partitions from waiting long.
type stay struct {
	turn  int   // the partition
	left  int   // further reads
	until int64 // when it ends in any case
}

const (
	stayReads = 7
	stayTime  = 100 * time.Millisecond
)

// besideAcks returns the next read of the connection's stay, or nil if that has ended or the XACKs are for other shards.
func (d *delivery) besideAcks() round {
	s, p := &d.q.c.stay, d.q.c.pipe
	at := slices.IndexFunc(d.shards, func(g fanout.Group) bool { return slices.Contains(g.Partitions, s.turn) })
	if at < 0 || s.left == 0 || d.r.now() >= s.until {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if same, _ := p.acksOn(d.shards[at].Shard, d.r.wasSplit); !same {
		return nil
	}
	s.left--
	d.turn = s.turn
	return d.readOf(d.shards[at])
}

// acksOn reports whether a request without an answer has a job for a shard. A read must not overtake that XACK, because it could
// get the entry once more as a retry. known is false if a request is being routed anew. p.mu is held.
func (p *pipeline) acksOn(shard uint32, wasSplit func(uint32) bool) (same, known bool) {
	for q := p.head; q != nil; q = q.next {
		if q.done {
			continue
		}
		if q.retry != nil {
			return false, false
		}
		for _, j := range q.round.all {
			if wasSplit(j.Shard) {
				return false, false
			}
			same = same || j.Shard == shard
		}
	}
	return same, true
}

// take runs a read from partitions of one shard. It returns neither a reply nor an error if the delivery goes on.
func (d *delivery) take(try round, timeout time.Duration) ([]byte, error) {
	p, j := d.q.c.pipe, &try[0]
	limits := dispatch.Limits{Deadline: min(d.r.now()+int64(timeout), d.q.graced(d.end)), RecallUntil: d.q.recallUntil(d.end)}
	if timeout == readyTimeout { // the shard has entries, so its queue is worth the wait
		limits.Grace = progressGrace
	}
	p.begin(try, limits)
	switch at, err := p.awaitAny(try, d.lastMoment(), progressGrace); {
	case err != nil:
		return nil, err
	case at < 0:
		p.locked(func() { p.abandon(j) })
	}
	switch answered, err := d.heard(j), j.err(); {
	case err == nil && encoded.IsNull(j.res.Reply):
	case err == nil:
		return d.spliced(j.res.Reply)
	case lacksBlocks(err): // other shards may have local entries
		d.cold = err
		d.shards = slices.DeleteFunc(d.shards, func(o fanout.Group) bool { return o.Shard == j.Shard })
	case answered, replyLost(err), errors.Is(err, call.ErrMoved):
		return nil, err
	case timeout == readyTimeout: // a look would only find it ready again
		d.missed = err
		d.shards = slices.DeleteFunc(d.shards, func(o fanout.Group) bool { return o.Shard == j.Shard })
		d.pass.mayWait = d.pass.mayWait && !dispatch.Busy(err) && !errors.Is(err, call.ErrCold)
	}
	return nil, nil
}

// spliced returns the answer of a shard as a reply about the root. The entries are copied, but not decoded.
func (d *delivery) spliced(reply []byte) ([]byte, error) {
	n, pieces, err := entriesOfStreams(reply)
	if err != nil {
		return nil, err
	}
	return oneStream(d.layout.Name, n, d.q.proto, pieces...), nil
}

// lastMoment returns how long a call that begins now may be waited for.
func (d *delivery) lastMoment() int64 {
	return min(d.r.now()+int64(d.r.lim.Patience+d.r.lim.Answer), d.q.graced(d.end))
}

// heard notes whether the shard of a job that has ended has a leader. It reports whether the job has a reply, which may be an error.
func (d *delivery) heard(j *job) bool {
	err := j.res.Err
	if err == nil {
		d.r.groups.silent.Forget(j.Shard)
	} else if _, known := errorText(err); !known || errors.Is(err, call.ErrInDoubt) {
		d.r.groups.silent.Note(j.Shard, d.r.now())
	}
	return err == nil
}

// entriesOfStreams returns the number of all entries in a reply of XREADGROUP, and the encoded entries of each stream.
func entriesOfStreams(reply []byte) (total int, pieces [][]byte, err error) {
	streams, rest, err := encoded.OpenArray(reply)
	for ; streams > 0 && err == nil; streams-- {
		rest = bytes.TrimPrefix(rest, []byte("*2\r\n")) // RESP2 has an array for each pair
		var n int
		if rest, err = encoded.SkipValues(rest, 1); err == nil {
			n, rest, err = encoded.OpenArray(rest)
		}
		entries := rest
		if rest = nil; streams > 1 && err == nil {
			rest, err = encoded.SkipValues(entries, n)
		}
		total, pieces = total+n, append(pieces, entries[:len(entries)-len(rest)])
	}
	return total, pieces, err
}

// lookGoal says when a look ends.
type lookGoal int

const (
	forReady lookGoal = iota // at the first shard that has ready partitions
	forGroup                 // at the first answer, which shows that the group exists
	forOwed                  // as forGroup, but findOwed follows
)

// check refuses a missing group. With seeksOwed, it also finds an owed last delivery.
func (d *delivery) check(seeksOwed bool) error {
	goal := forGroup
	if seeksOwed {
		goal = forOwed
	}
	_, err := d.look(goal)
	return err
}

// look asks all shards at once, and returns the ready partitions of the answer at which it ends.
func (d *delivery) look(goal lookGoal) (ready fanout.Group, err error) {
	p, began := d.q.c.pipe, d.r.now()
	d.outlook = 0
	r := d.q.newRound(newCalls(call.Read, len(d.shards), func(i int) (uint32, [][]byte) {
		return d.shards[i].Shard, partitionWords(op.NameXReady, d.args, d.layout, d.shards[i].Partitions, newEntries)
	})...)
	last := d.lastMoment()
	p.begin(r, dispatch.Limits{Deadline: last})
	defer p.locked(func() { p.drop(r) })
	for range r {
		until := min(d.lookEnd(r, began), last)
		var grace time.Duration
		if until == last {
			grace = progressGrace
		}
		at, err := p.awaitAny(r, until, grace)
		if err != nil {
			return ready, err
		}
		if at < 0 {
			d.unanswered(r, until == last)
			break
		}
		j := &r[at]
		if !d.heard(j) && !errors.Is(j.res.Err, call.ErrMoved) {
			d.missed = j.err()
			continue
		}
		if ready, err = d.readyOf(d.shards[at], j); err != nil {
			return ready, err
		}
		if goal == forOwed {
			d.findOwed(r, at)
		}
		if goal != forReady || ready.Partitions != nil {
			return ready, nil
		}
	}
	return ready, nil
}

// lookEnd returns until when a look that began at a time waits for the jobs that have no answer yet.
func (d *delivery) lookEnd(r round, began int64) (until int64) {
	for _, j := range r.all {
		since, silent := d.r.groups.silent.Since(j.Shard, began)
		switch {
		case j.seen, d.pass.mayWait && silent:
		case d.pass.mayWait:
			until = began + int64(tryTimeout)
		case silent:
			until = max(until, since+int64(consumers.ElectionTime), began+int64(consumers.SilentTimeout))
		default:
			return forever
		}
	}
	return until
}

// unanswered notes the shards that a look has given up on. overdue says that they have had all the time of a call.
func (d *delivery) unanswered(r round, overdue bool) {
	d.missed = errNoLeader
	for _, j := range r.all {
		if overdue && !j.seen {
			d.r.groups.silent.Note(j.Shard, d.r.now())
		}
	}
}

// readyOf reads the answer to _XREADY for the partitions g.
func (d *delivery) readyOf(g fanout.Group, j *job) (ready fanout.Group, err error) {
	answers, err := j.array(len(g.Partitions))
	ready.Shard = g.Shard
	for i, v := range answers {
		if v.Int > 0 {
			ready.Partitions = append(ready.Partitions, g.Partitions[i])
		} else {
			d.outlook |= protocol.Outlook(-v.Int)
		}
	}
	return ready, err
}
