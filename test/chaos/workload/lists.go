package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
)

const (
	pushEvery = 20 * time.Millisecond
	// popLease is the parameter pop-lease. It is short, so that elements return while faults go on.
	popLease = 10 * time.Second
	// leasesEnded is the time after which all leases have ended: a new leader waits 5 s, and clocks may differ.
	leasesEnded = popLease + 10*time.Second
	popBlock    = "0.3"
	// popSlow is the duration from which on a pop has met a fault.
	popSlow = 1500 * time.Millisecond
	// popPatience outlasts most faults, because a client that gives up may lose an element.
	popPatience = 20 * time.Second
	// poppers is the number of clients that pop from one queue.
	poppers = 3
)

// listLoad is the part of an era that check.Queue checks: a list, a sorted set, and a list that is moved, in different shards.
type listLoad struct {
	*Era
	queues []*popQueue
}

// popQueue is a queue and the commands on it.
type popQueue struct {
	*check.Queue
	push        []string // without the element
	pops        [][]string
	destination string // empty unless the pops move
}

func (e *Era) newListLoad(ctx context.Context) (*listLoad, error) {
	named := func(kind string, i int) (string, *check.Queue) {
		name := e.env.name(fmt.Sprintf("%s-%d", kind, e.number), e.env.Slots[(e.number+i)%len(e.env.Slots)])
		return name, check.NewQueue(name, e.env.Book.Problems)
	}
	list, listed := named("list", 0)
	zset, scored := named("zset", 1)
	source, moved := named("source", 2)
	done := "{" + source + "}done"
	l := &listLoad{Era: e, queues: []*popQueue{
		{listed, []string{"LPUSH", list}, [][]string{{"BRPOP", "{" + list + "}none", list, popBlock}, {"BLPOP", list, popBlock}}, ""},
		{scored, []string{"ZADD", zset, "1"}, [][]string{{"BZPOPMIN", zset, popBlock}, {"BZPOPMAX", zset, popBlock}}, ""},
		{moved, []string{"LPUSH", source}, [][]string{{"BRPOPLPUSH", source, done, popBlock}, {"BLMOVE", source, done, "LEFT", "RIGHT", popBlock}}, done},
	}}
	s := e.env.session(11, e.number)
	defer s.drop()
	_, err := e.ask(ctx, s, "CONFIG", "SET", "pop-lease", strconv.Itoa(int(popLease.Seconds())))
	return l, err
}

func (l *listLoad) run(writer, reader func(func(context.Context, uint64))) {
	for _, q := range l.queues {
		writer(func(ctx context.Context, id uint64) { l.pushAll(ctx, id, q) })
		for range poppers {
			reader(func(ctx context.Context, id uint64) {
				s, p := l.popSession(id), q.Popper()
				defer s.drop()
				for ctx.Err() == nil {
					l.popOne(ctx, s, q, p)
				}
			})
		}
	}
}

// pushAll pushes elements that are all different, and repeats none.
func (l *listLoad) pushAll(ctx context.Context, id uint64, q *popQueue) {
	s := l.env.session(id, int(id%64))
	defer s.drop()
	for n := 0; ; n++ {
		c := s.get(ctx)
		if c == nil {
			return
		}
		element := strconv.Itoa(n)
		q.Pushing(element)
		r, o, _ := s.do(c, slices.Concat(q.push, []string{element})...)
		if o != client.Unknown {
			q.Pushed(element, o == client.Replied && !r.isError())
		}
		if o != client.Replied {
			s.fail(ctx)
		} else if r.isError() {
			l.env.Book.Problems.Add("reply", "%v: %s", q.push, r.text())
		}
		sleep(ctx, pushEvery)
	}
}

func (l *listLoad) popSession(id uint64) *session {
	s := l.env.session(id, int(id%64))
	s.opt.Reply = popPatience
	return s
}

// popOne makes one pop, and reports whether it has found the queue empty.
func (l *listLoad) popOne(ctx context.Context, s *session, q *popQueue, p *check.Popper) (empty bool) {
	c := s.get(ctx)
	if c == nil {
		return false
	}
	problems, words := l.env.Book.Problems, q.pops[s.rng.IntN(len(q.pops))]
	sent := problems.Now()
	v, o, _ := c.Do(words...) // not s.do, because the wait is no latency
	r, now := reply{v}, problems.Now()
	slow := now-sent >= popSlow
	switch {
	case o != client.Replied:
		// A node that dies closes the connection at once, behind any reply that it has written. So that excuses no loss.
		if c.Broken() && slow {
			q.Abandoned()
		}
		p.Troubled()
		s.fail(ctx)
		return false
	case v.IsNull():
	case q.destination != "" && !r.isError():
		p.Got(r.text(), now)
	case r.len() >= 2 && r.at(0).text() == q.Name:
		p.Got(r.at(1).text(), now)
	default:
		problems.Add("reply", "%v: %v", words, v)
		sleep(ctx, errorPause)
	}
	if slow || !l.env.Faults.Clocks() {
		p.Troubled()
	} else {
		p.Worked(sent)
	}
	return v.IsNull()
}

// finish drains and checks the queues.
func (l *listLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s := l.popSession(12)
	defer s.drop()
	problems := l.env.Book.Problems
	quiet := problems.Now() // since when no pop is under way, and leases end on time
	for _, q := range l.queues {
		p, judged := q.Popper(), true
		for !l.popOne(ctx, s, q, p) || q.destination == "" && len(q.Missing()) > 0 && problems.Now() < quiet+leasesEnded {
			if ctx.Err() != nil {
				return fmt.Errorf("%w: %s cannot be drained", ErrNotQuiet, q.Name)
			}
			judged = judged && l.env.Faults.Clocks() // a shard's clock may stand still for an hour, and its leases with it
		}
		counts := q.Counts()
		switch {
		case q.destination != "":
			if err := l.checkMoved(ctx, s, q); err != nil {
				return err
			}
			counts.Lost = 0 // they are in the destination
		case judged:
			q.Drained()
		}
		l.verdicts.Queues.Add(counts)
	}
	return nil
}

func (l *listLoad) checkMoved(ctx context.Context, s *session, q *popQueue) error {
	r, err := l.ask(ctx, s, "LRANGE", q.destination, "0", "-1")
	if err != nil {
		return err
	}
	q.Moved(r.texts())
	_, err = l.ask(ctx, s, "DEL", q.destination)
	return err
}
