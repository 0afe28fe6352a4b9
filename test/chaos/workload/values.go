package workload

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	// valueEvery is the pause of a client between two calls.
	valueEvery = 500 * time.Millisecond
	// watchFor bounds the time between a GET and its transaction, in which a fault or the other client may come between them.
	watchFor = time.Second
	// raisers is the number of clients of a counter.
	raisers = 2
	// A short lock expires many times in an era. A long one outlasts every era and every jump of a clock.
	shortTTL, longTTL = 8 * time.Second, 365 * 24 * time.Hour
	// numberedDatabases take turns, era by era.
	numberedDatabases = 15
)

// valueLoad has the strings and the set of an era in one database. The loads of all databases use the same names.
type valueLoad struct {
	*Era
	db               int
	counted, watched counter
	locks            []lock
	setName          string
	set              *keyed.Set
}

type counter struct {
	*keyed.Counter
	name string
}

type lock struct {
	*keyed.Lock
	name string
	ttl  time.Duration
}

// newValueLoads returns the loads of database 0 and of one numbered database. Their clients create the keys.
func (e *Era) newValueLoads() []*valueLoad {
	return []*valueLoad{e.newValueLoad(0), e.newValueLoad(1 + e.number%numberedDatabases)}
}

func (e *Era) newValueLoad(db int) *valueLoad {
	problems, tally, shard := e.env.Book.Problems, &e.verdicts.Keyed, e.number
	key := func(kind string) keyed.Key {
		shard++
		return keyed.Key{DB: db, Name: e.env.name(fmt.Sprint(kind, "-", e.number), e.env.Slots[shard%len(e.env.Slots)])}
	}
	newCounter := func(k keyed.Key, sight keyed.Sight) counter {
		return counter{keyed.NewCounter(k.String(), sight, problems, tally), k.Name}
	}
	newLock := func(k keyed.Key, ttl time.Duration) lock {
		return lock{keyed.NewLock(k, ttl, problems, tally), k.Name, ttl}
	}
	set := key("set")
	return &valueLoad{
		Era: e, db: db, setName: set.Name, set: keyed.NewSet(set, problems, tally),
		counted: newCounter(key("counted"), keyed.SawIncr), watched: newCounter(key("watched"), keyed.SawWatched),
		locks: []lock{newLock(key("short-lock"), shortTTL), newLock(key("long-lock"), longTTL)},
	}
}

// session returns a session in the load's database.
func (v *valueLoad) session(id uint64) *session {
	s := v.env.session(id, int(id))
	s.opt.DB = v.db
	return s
}

// run starts the clients with the function of Era.run.
func (v *valueLoad) run(writer func(func(context.Context, uint64))) {
	repeat := func(step func(context.Context, *session)) {
		writer(func(ctx context.Context, id uint64) {
			s := v.session(id)
			defer s.drop()
			for ; ctx.Err() == nil; sleep(ctx, valueEvery) {
				step(ctx, s)
			}
		})
	}
	for range raisers {
		repeat(v.counted.incr)
		repeat(v.watched.watchAndSet)
	}
	for _, l := range v.locks {
		repeat(l.step)
	}
	repeat(v.changeSet)
}

// attempt sends a write once, and returns its outcome. An error reply that the command cannot have is a violation, and counts as unknown.
func (s *session) attempt(ctx context.Context, words ...string) (reply, client.Outcome) {
	c := s.get(ctx)
	if c == nil {
		return reply{}, client.Refused
	}
	r, outcome, _ := s.do(c, words...)
	if outcome == client.Replied && r.isError() {
		s.env.Book.Add("reply", "%q in database %d returned %q", words, s.opt.DB, r.text())
		outcome = client.Unknown
	}
	if outcome != client.Replied {
		s.fail(ctx)
	}
	return r, outcome
}

// incr raises the counter with INCR.
func (c counter) incr(ctx context.Context, s *session) {
	floor := c.Begin()
	switch r, outcome := s.attempt(ctx, "INCR", c.name); outcome {
	case client.Replied:
		c.Raised(floor, r.int())
	case client.Refused:
		c.Refused()
	case client.Unknown:
	}
}

// watchAndSet raises the counter in a transaction. It sends each command only after the reply to the last one, and each failure closes the
// connection. So the SET never runs without its WATCH and MULTI.
func (c counter) watchAndSet(ctx context.Context, s *session) {
	if _, ok := s.try(ctx, "WATCH", c.name); !ok {
		return
	}
	floor := c.Floor()
	r, ok := s.try(ctx, "GET", c.name)
	if !ok {
		return
	}
	value := c.read(floor, r)
	sleep(ctx, time.Duration(s.rng.Int64N(int64(watchFor))))
	for _, words := range [][]string{{"MULTI"}, {"SET", c.name, strconv.FormatInt(value+1, 10)}} {
		if _, ok := s.try(ctx, words...); !ok {
			return
		}
	}
	floor = c.Begin()
	switch r, outcome := s.attempt(ctx, "EXEC"); {
	case outcome == client.Unknown:
	case outcome == client.Refused:
		c.Refused()
	case r.v.IsNull():
		c.Aborted()
	case r.at(0).text() == "OK":
		c.Raised(floor, value+1)
	default:
		s.env.Book.Add("reply", "%s: EXEC in database %d returned %v", c.name, s.opt.DB, r.v)
	}
}

// read checks the reply to a GET, and returns its value. A missing key, or one without a number, counts as zero.
func (c counter) read(floor int64, r reply) int64 {
	value, _ := strconv.ParseInt(r.text(), 10, 64)
	c.Read(floor, value)
	return value
}

// step reads the lock or tries to take it.
func (l lock) step(ctx context.Context, s *session) {
	sent := s.env.Book.Now()
	if s.rng.IntN(2) == 0 {
		if r, ok := s.try(ctx, "GET", l.name); ok {
			l.Read(s.env.lookAtLock(sent, r))
		}
		return
	}
	switch r, outcome := s.attempt(ctx, "SET", l.name, l.Begin(sent), "NX", "GET", "PX", millis(l.ttl)); outcome {
	case client.Replied:
		l.Answered(s.env.lookAtLock(sent, r))
	case client.Refused:
		l.Refused()
	case client.Unknown:
	}
}

// lookAtLock describes a reply with the value of a lock, which has just come.
func (e *Env) lookAtLock(sent time.Duration, r reply) keyed.Look {
	clocks := e.Faults.Clocks()
	return keyed.Look{Value: r.text(), Sent: sent, Answered: e.Book.Now(), Clocks: clocks}
}

// changeSet adds a member in half of the calls. The others remove one or read all.
func (v *valueLoad) changeSet(ctx context.Context, s *session) {
	switch s.rng.IntN(4) {
	case 0:
		if r, ok := s.try(ctx, "SMEMBERS", v.setName); ok {
			v.set.Read(r.texts())
		}
	case 1:
		if change, ok := v.set.Remove(s.rng.Float64()); ok {
			v.sendChange(ctx, s, "SREM", change)
		}
	default:
		v.sendChange(ctx, s, "SADD", v.set.Add())
	}
}

func (v *valueLoad) sendChange(ctx context.Context, s *session, command string, change keyed.Change) {
	switch r, outcome := s.attempt(ctx, command, v.setName, change.Member); outcome {
	case client.Replied:
		change.Acked(r.int())
	case client.Refused:
		change.Refused()
	case client.Unknown:
	}
}

// finish checks each key once more, and deletes them. The next database still has its keys then, or breaks its invariants.
func (v *valueLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s := v.session(18)
	defer s.drop()
	del := []string{"DEL", v.setName}
	r, err := v.ask(ctx, s, "SMEMBERS", v.setName)
	if err != nil {
		return err
	}
	v.set.Read(r.texts())
	for _, c := range []counter{v.counted, v.watched} {
		if r, err = v.ask(ctx, s, "GET", c.name); err != nil {
			return err
		}
		c.read(c.Floor(), r)
		del = append(del, c.name)
	}
	for _, l := range v.locks {
		sent := v.env.Book.Now()
		if r, err = v.ask(ctx, s, "GET", l.name); err != nil {
			return err
		}
		l.Read(v.env.lookAtLock(sent, r))
		del = append(del, l.name)
	}
	_, err = v.ask(ctx, s, del...)
	return err
}
