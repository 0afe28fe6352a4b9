package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	jobEvery     = 125 * time.Millisecond
	queueWorkers = 2
	// shortDelay bounds a DELAY. Longer waits use AT, so that an XADD which a paused node carries out late is due no later.
	shortDelay = 2 * time.Second
	// No worker acknowledges a job whose number is a multiple of poisonEvery. One of raceEvery other jobs is rejected just before its XACK.
	poisonEvery, raceEvery = 5, 8
	// queuePatience bounds the wait for the last delays and letters. After a full disk, a group may rest for five minutes.
	queuePatience = 6 * time.Minute
	// stillPatience replaces it if a shard's clock may stand still. It is longer than the effect of any jump but that of an hour.
	stillPatience = 20 * time.Second
)

// queueLoad is the part of an era that keyed.Queue checks.
type queueLoad struct {
	*Era
	name, dead string
	model      *keyed.Queue
}

// newQueueLoad creates the stream and its group.
func (e *Era) newQueueLoad(ctx context.Context) (*queueLoad, error) {
	name := e.env.name(fmt.Sprint("queue-", e.number), e.env.Slots[(e.number+2)%len(e.env.Slots)])
	q := &queueLoad{Era: e, name: name, dead: "{" + name + "}:dead", model: keyed.NewQueue(name, smallSizes, e.env.Book.Problems, &e.verdicts.Keyed)}
	if !e.createGroup(ctx, name) {
		return nil, fmt.Errorf("%w: no node answered XGROUP CREATE %s within %v", ErrNotQuiet, name, createPatience)
	}
	s := e.env.session(15, e.number)
	defer s.drop()
	_, err := e.ask(ctx, s, "XGROUP", "CFGSET", name, groupName,
		"ACK-TIMEOUT", millis(abandonAfter), "BACKOFF", "100ms", "MAX-DELIVERIES", "2", "DEAD-LETTER", q.dead)
	return q, err
}

// run starts the clients with the functions of Era.run.
func (q *queueLoad) run(writer, reader func(func(context.Context, uint64))) {
	writer(q.produce)
	writer(func(ctx context.Context, id uint64) { q.grow(ctx, id, q.name, q.load.Queue*2/7, q.model.Scaled) })
	for range queueWorkers {
		reader(func(ctx context.Context, id uint64) {
			s := q.env.session(id, int(id))
			defer s.drop()
			for ctx.Err() == nil {
				q.work(ctx, s)
			}
		})
	}
}

// produce adds jobs, and repeats no XADD. A third is due at once, a third soon, and a third at any time until the end of the era.
// So the old partitions hand entries over during many faults.
func (q *queueLoad) produce(ctx context.Context, id uint64) {
	s := q.env.session(id, int(id))
	defer s.drop()
	keys, end := keyed.SpreadKeys(slices.Max(smallSizes)), time.Now().Add(q.load.Queue)
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		var due []string
		switch s.rng.IntN(3) {
		case 0:
			due = []string{"DELAY", millis(time.Duration(s.rng.Int64N(int64(shortDelay))))}
		case 1:
			wait := time.Duration(s.rng.Int64N(int64(max(time.Until(end), shortDelay))))
			due = []string{"AT", strconv.FormatInt(time.Now().Add(wait).UnixMilli(), 10)}
		}
		key := keys[s.rng.IntN(len(keys))]
		n := q.model.Begin(key)
		r, outcome, _ := s.do(c, slices.Concat([]string{"XADD", q.name, "NOMKSTREAM"}, due, []string{"*", keyField, key, "p", strconv.Itoa(n)})...)
		text, isTicket := strings.CutPrefix(r.text(), "@")
		ticket, wellFormed := check.ParseID(text)
		switch {
		case outcome == client.Refused:
			q.model.Refused(n)
			s.fail(ctx)
		case outcome == client.Unknown:
			s.fail(ctx)
		case !wellFormed:
			q.env.Book.Add("reply", "%s: XADD %q returned %v", q.name, due, r.v)
		case isTicket:
			q.model.Added(n, ticket)
		default:
			q.model.Added(n, check.ID{})
		}
		sleep(ctx, jobEvery)
	}
}

// work reads some jobs, and answers for each one by itself, so that the reply of an XACK tells what has become of its entry.
// A poisoned job is left to its timeout, or fails, or is rejected.
func (q *queueLoad) work(ctx context.Context, s *session) {
	r, _ := s.try(ctx, "XREADGROUP", "GROUP", groupName, "worker", "COUNT", workCount, "BLOCK", millis(consumerBlock), "STREAMS", q.name, ">")
	for _, e := range r.at(0).at(1).keyedEntries() {
		nack := func(mode string) { s.try(ctx, "XNACK", q.name, groupName, mode, "IDS", "1", e.ID.String()) }
		if n, _ := strconv.Atoi(e.Payload); n%poisonEvery == 0 {
			if mode := []string{"", "", "FAIL", "FATAL"}[s.rng.IntN(4)]; mode != "" {
				nack(mode)
			}
			continue
		}
		if s.rng.IntN(raceEvery) == 0 {
			nack("FATAL")
		}
		q.model.Acking(e)
		if r, ok := s.try(ctx, "XACK", q.name, groupName, e.ID.String()); ok {
			q.model.Acked(e, r.int())
		}
	}
}

// finish works until no job is left, checks the jobs and their letters, and deletes both streams.
func (q *queueLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), queuePatience+drainPatience)
	defer cancel()
	s := q.env.session(16, q.number)
	defer s.drop()
	remains, err := q.drain(ctx, s)
	if err != nil {
		return err
	}
	// An era has a few thousand jobs, so one reply takes them all.
	r, err := q.ask(ctx, s, "XRANGE", q.name, "-", "+")
	if err != nil {
		return err
	}
	remains.Entries = r.keyedEntries()
	if r, err = q.ask(ctx, s, "XRANGE", q.dead, "-", "+"); err != nil {
		return err
	}
	for i, e := range r.keyedEntries() {
		remains.Letters = append(remains.Letters, keyed.Letter{Entry: e, Of: r.at(i).at(1).field("_dead-id").id()})
	}
	q.model.Check(remains)
	for _, name := range []string{q.name, q.dead} { // in this order, because DEL only empties a stream that a group names
		if _, err := q.ask(ctx, s, "DEL", name); err != nil {
			return err
		}
	}
	return nil
}

// drain works until no entry is delayed, pending or new, or until its patience ends. It returns the remains without entries and letters.
func (q *queueLoad) drain(ctx context.Context, s *session) (keyed.Remains, error) {
	for began := time.Now(); ; q.work(ctx, s) {
		waited := time.Since(began)
		stands := waited > stillPatience && !q.env.Faults.Clocks()
		waiting, err := q.waiting(ctx, s)
		if err != nil {
			return keyed.Remains{}, err
		}
		groups, err := q.ask(ctx, s, "XINFO", "GROUPS", q.name)
		r := keyed.Remains{Waiting: waiting, Drained: groups.showsDrained(groupName), Overdue: waited > queuePatience && !stands}
		if err != nil || stands || r.Overdue || r.Drained && len(waiting) == 0 {
			return r, err
		}
	}
}

// waiting returns the entries that are still delayed.
func (q *queueLoad) waiting(ctx context.Context, s *session) (all []keyed.Entry, err error) {
	for after := "@0-0"; ; {
		page, err := q.ask(ctx, s, "XSCHED", "LIST", q.name, "COUNT", strconv.Itoa(pageCount), "AFTER", after)
		if err != nil || page.len() == 0 {
			return all, err
		}
		for i := range page.len() {
			fields := page.at(i).at(3)
			all = append(all, keyed.Entry{Key: fields.field(keyField).text(), Payload: fields.field("p").text()})
			after = page.at(i).at(0).text()
		}
	}
}
