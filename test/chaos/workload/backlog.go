package workload

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	// backlogEvery is the pause of the producer and of the worker.
	backlogEvery = 400 * time.Millisecond
	// An entry takes more than taskBytes. So the stream is full with six entries or fewer, about two seconds after its group has paused.
	backlogBytes, taskBytes = 1200, 200
	// Of each taskCycle tasks, the worker rejects the first rejectedRun. That is enough for DEAD-PAUSE 2, unless some are refused.
	taskCycle, rejectedRun = 10, 4
	// One in resumeEvery looks at a paused group resumes it. One in historyEvery reads is for the entries whose replies were lost.
	resumeEvery, historyEvery = 6, 8
)

// backlogLoad is the part of an era that keyed.Backlog checks.
type backlogLoad struct {
	*Era
	name, dead string
	model      *keyed.Backlog
}

// newBacklogLoad creates the stream and its group.
func (e *Era) newBacklogLoad(ctx context.Context) (*backlogLoad, error) {
	name := e.env.name(fmt.Sprint("backlog-", e.number), e.env.Slots[(e.number+4)%len(e.env.Slots)])
	b := &backlogLoad{Era: e, name: name, dead: "{" + name + "}:dead", model: keyed.NewBacklog(name, backlogBytes/taskBytes, e.env.Book.Problems, &e.verdicts.Keyed)}
	if !e.createGroup(ctx, name) {
		return nil, fmt.Errorf("%w: no node answered XGROUP CREATE %s within %v", ErrNotQuiet, name, createPatience)
	}
	s := e.env.session(19, e.number)
	defer s.drop()
	if _, err := e.ask(ctx, s, "XCFGSET", name, "TRIM-MAXLEN", "0", "TRIM-REFS", "ACKED", "FULL-BYTES", strconv.Itoa(backlogBytes)); err != nil {
		return nil, err
	}
	_, err := e.ask(ctx, s, "XGROUP", "CFGSET", name, groupName, "DEAD-LETTER", b.dead, "DEAD-PAUSE", "2")
	return b, err
}

// run starts the clients with the function of Era.run.
func (b *backlogLoad) run(writer func(func(context.Context, uint64))) {
	writer(b.produce)
	writer(func(ctx context.Context, id uint64) {
		s := b.env.session(id, int(id))
		defer s.drop()
		for ; ctx.Err() == nil; sleep(ctx, backlogEvery) {
			b.work(ctx, s)
		}
	})
}

// produce adds tasks, and repeats no XADD.
func (b *backlogLoad) produce(ctx context.Context, id uint64) {
	s := b.env.session(id, int(id))
	defer s.drop()
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		n := b.model.Begin()
		r, outcome, _ := s.do(c, "XADD", b.name, "NOMKSTREAM", "*", "p", strconv.Itoa(n), "v", strings.Repeat("x", taskBytes))
		switch _, added := check.ParseID(r.text()); {
		case outcome == client.Refused:
			b.model.Refused(n)
			s.fail(ctx)
		case outcome == client.Unknown:
			s.fail(ctx)
		case r.refusedAs("FULL"):
			b.model.Full(n)
		case added:
			b.model.Added(n)
		default:
			b.env.Book.Add("reply", "%s: XADD returned %v", b.name, r.v)
		}
		sleep(ctx, backlogEvery)
	}
}

// work reads some tasks, and acknowledges or rejects each one. If there is no new task, it looks after the group.
func (b *backlogLoad) work(ctx context.Context, s *session) {
	from := ">"
	if s.rng.IntN(historyEvery) == 0 {
		from = "0"
	}
	r, ok := s.try(ctx, "XREADGROUP", "GROUP", groupName, "worker", "COUNT", "3", "STREAMS", b.name, from)
	entries := r.at(0).at(1).keyedEntries()
	if ok && from == ">" {
		if b.model.Delivered(entries); len(entries) == 0 {
			b.tend(ctx, s)
		}
	}
	for _, e := range entries {
		n, _ := strconv.Atoi(e.Payload)
		reject := n%taskCycle < rejectedRun
		b.model.Answering(e, reject)
		if reject {
			s.try(ctx, "XNACK", b.name, groupName, "FATAL", "IDS", "1", e.ID.String())
		} else {
			s.try(ctx, "XACK", b.name, groupName, e.ID.String())
		}
	}
}

// tend asks whether the group has paused. If so, it now and then checks the length of the stream and resumes the group.
func (b *backlogLoad) tend(ctx context.Context, s *session) {
	if r, _ := s.try(ctx, "XINFO", "GROUPS", b.name, "POLICY"); r.at(0).field("paused").text() != "YES" {
		return
	}
	b.model.Paused()
	if s.rng.IntN(resumeEvery) != 0 {
		return
	}
	if r, ok := s.try(ctx, "XLEN", b.name); ok {
		b.model.Length(r.int())
	}
	if _, outcome := s.attempt(ctx, "XGROUP", "CFGSET", b.name, groupName, "PAUSED", "NO"); outcome != client.Refused {
		b.model.Resumed(outcome == client.Replied)
	}
}

// drain resumes the group for good, and acknowledges all that it delivers. Nothing may stay pending: a rejected task must get its letter.
func (b *backlogLoad) drain(ctx context.Context, s *session) error {
	if _, err := b.ask(ctx, s, "XGROUP", "CFGSET", b.name, groupName, "DEAD-PAUSE", "OFF", "PAUSED", "NO"); err != nil {
		return err
	}
	for deadline := time.Now().Add(drainPatience / 2); ; sleep(ctx, backlogEvery/4) {
		for _, from := range []string{"0", ">"} {
			r, _ := s.try(ctx, "XREADGROUP", "GROUP", groupName, "worker", "STREAMS", b.name, from)
			for _, e := range r.at(0).at(1).keyedEntries() {
				b.model.Answering(e, false)
				s.try(ctx, "XACK", b.name, groupName, e.ID.String())
			}
		}
		pending, err := b.ask(ctx, s, "XPENDING", b.name, groupName)
		if err != nil || pending.at(0).int() == 0 {
			return err
		}
		if time.Now().After(deadline) {
			b.env.Book.Add("P2", "%s: the group runs, but these tasks stay pending: %v", b.name, pending.v)
			return nil
		}
	}
}

// finish checks the tasks and their letters, and deletes both streams.
func (b *backlogLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s := b.env.session(20, b.number)
	defer s.drop()
	if err := b.drain(ctx, s); err != nil {
		return err
	}
	entries, err := b.ask(ctx, s, "XRANGE", b.name, "-", "+")
	if err != nil {
		return err
	}
	letters, err := b.ask(ctx, s, "XRANGE", b.dead, "-", "+")
	if err != nil {
		return err
	}
	b.model.Check(entries.keyedEntries(), letters.keyedEntries())
	for _, name := range []string{b.name, b.dead} { // in this order, because DEL only empties a stream that a group names
		if _, err := b.ask(ctx, s, "DEL", name); err != nil {
			return err
		}
	}
	return nil
}
