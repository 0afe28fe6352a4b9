package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	aggregateCount = 6
	rivalCount     = 3
	// contestEvery is the time between two contests, in each of which all rivals append to the same aggregate.
	contestEvery = 200 * time.Millisecond
	// contestsEach is the number of contests in a row for one aggregate. So the next append follows soon when a router dies between
	// its commit and its delivery, before the leader delivers for it.
	contestsEach = 4
)

// eventLoad is the part of an era that keyed.EventStore checks.
type eventLoad struct {
	*Era
	model      *keyed.EventStore
	aggregates []string
	categories map[string][]string // by aggregate
	// The categories. The second is converted and scaled while the rivals write.
	ordinary, partitioned string
}

// newEventLoad creates the categories. A third of the aggregates feeds the ordinary one, a third the partitioned one, and the rest both.
func (e *Era) newEventLoad(ctx context.Context) (*eventLoad, error) {
	named := func(kind string, i int) string {
		return e.env.name(fmt.Sprintf("%s-%d-%d", kind, e.number, i), e.env.Slots[(e.number+i)%len(e.env.Slots)])
	}
	l := &eventLoad{Era: e, categories: map[string][]string{}, ordinary: named("category", 0), partitioned: named("category", 1)}
	choices := [][]string{{l.ordinary}, {l.partitioned}, {l.ordinary, l.partitioned}}
	for i := range aggregateCount {
		name := named("aggregate", i)
		l.aggregates = append(l.aggregates, name)
		l.categories[name] = choices[i*len(choices)/aggregateCount]
	}
	l.model = keyed.NewEventStore(l.categories, e.env.Book.Problems, &e.verdicts.Keyed)
	if !e.createGroup(ctx, l.partitioned) { // CONVERT needs a stream
		return nil, fmt.Errorf("%w: no node answered XGROUP CREATE %s within %v", ErrNotQuiet, l.partitioned, createPatience)
	}
	return l, nil
}

func (l *eventLoad) streams() []string {
	return append([]string{l.ordinary, l.partitioned}, l.aggregates...)
}

// run starts the clients with the function of Era.run.
func (l *eventLoad) run(writer func(func(context.Context, uint64))) {
	for range rivalCount {
		writer(l.race)
	}
	writer(func(ctx context.Context, id uint64) { l.grow(ctx, id, l.partitioned, l.load.Keyed/5, func(int) {}) })
}

// race is a rival. The run's clock tells it when to append and where, so that it meets the others.
func (l *eventLoad) race(ctx context.Context, id uint64) {
	s := l.env.session(id, int(id))
	s.opt.Reply = transferTimeout
	defer s.drop()
	for ctx.Err() == nil {
		if !l.load.Hurried {
			sleep(ctx, contestEvery-l.env.Book.Now()%contestEvery)
		}
		aggregate := l.aggregates[int(l.env.Book.Now()/contestEvery/contestsEach)%len(l.aggregates)]
		for lost := true; lost; {
			r, ok := s.try(ctx, "XREVRANGE", aggregate, "+", "-", "COUNT", "1")
			if !ok {
				break
			}
			lost = l.send(ctx, s, l.model.Begin(aggregate, r.at(0).at(0).id(), 1+s.rng.IntN(2)))
		}
	}
}

// commands returns the XADDs of an append, and the index of the first one to the aggregate. The place of the aggregate among
// the categories is random, because its shard must coordinate in any case.
func (l *eventLoad) commands(s *session, a *keyed.Append) (commands [][]string, first int) {
	categories := l.categories[a.Aggregate]
	place := s.rng.IntN(len(categories) + 1)
	for _, stream := range slices.Insert(slices.Clone(categories), place, a.Aggregate) {
		for _, payload := range a.Payloads {
			commands = append(commands, []string{"XADD", stream, "*", keyField, a.Aggregate, "p", payload})
		}
	}
	first = place * len(a.Payloads)
	commands[first] = slices.Insert(commands[first], 2, "IFLAST", a.Last.String())
	return commands, first
}

// send sends an append once on the session's connection, and reports whether it has lost its condition.
func (l *eventLoad) send(ctx context.Context, s *session, a *keyed.Append) (lost bool) {
	commands, first := l.commands(s, a)
	r, outcome := s.exec(s.conn, slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}}))
	var ids []check.ID
	for _, text := range r.texts() {
		if id, ok := check.ParseID(text); ok {
			ids = append(ids, id)
		}
	}
	switch {
	case outcome == client.Unknown:
	case outcome == client.Refused:
		l.model.Refused(a)
	case r.refusedAs("WRONGLAST"):
		l.model.Lost(a)
		return true
	case len(ids) == len(commands):
		l.model.Acked(a, ids[first:first+len(a.Payloads)])
		return false
	default:
		l.env.Book.Add("reply", "EXEC of %q returned %v", commands, r.v)
	}
	s.fail(ctx)
	return false
}

// read returns all entries of the categories and the aggregates.
func (l *eventLoad) read(ctx context.Context, s *session) (keyed.Events, error) {
	events := keyed.Events{}
	for _, name := range l.streams() {
		for from := "-"; ; {
			r, err := l.ask(ctx, s, "XRANGE", name, from, "+", "COUNT", strconv.Itoa(pageCount))
			if err != nil {
				return nil, err
			}
			events[name] = append(events[name], r.keyedEntries()...)
			if r.len() < pageCount {
				break
			}
			from = "(" + r.at(r.len()-1).at(0).text()
		}
	}
	return events, nil
}

// finish checks the streams at a quiet point, and deletes them. A difference gets some time to go away, because a transaction
// with an unknown outcome may just be arriving. That hides no wrong order and no wrong entry, since the streams only grow.
func (l *eventLoad) finish(ctx context.Context, s *session) error {
	for end := time.Now().Add(latePatience); ; sleep(ctx, restPause) {
		events, err := l.read(ctx, s)
		if err != nil {
			return err
		}
		if len(l.model.Differences(events)) == 0 || time.Now().After(end) {
			l.model.CheckFinal(events)
			break
		}
	}
	for _, name := range l.streams() {
		if _, err := l.ask(ctx, s, "DEL", name); err != nil {
			return err
		}
	}
	return nil
}

// checkRestored checks the streams of a restored cluster, in which no intent is open.
func (l *eventLoad) checkRestored(ctx context.Context, s *session, name string) error {
	events, err := l.read(ctx, s)
	if err != nil {
		return err
	}
	l.model.CheckRestored(name, events)
	return nil
}
