package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	unclaimedEvery   = 25 * time.Millisecond // between two XADDs
	unclaimedKeys    = 16
	unclaimedWorkers = 2 // of each group
	// slowRead is the time from which a read may have met a change of leader, so that its worker's pending entries are checked.
	slowRead = 100 * time.Millisecond
)

// unclaimedLoad is the part of an era that keyed.Deliveries checks. Its stream is converted and scaled meanwhile.
type unclaimedLoad struct {
	*Era
	name   string
	groups []unclaimedGroup
}

type unclaimedGroup struct {
	name  string
	model *keyed.Deliveries
}

// newUnclaimedLoad creates the stream, with a plain group and an ordered one.
func (e *Era) newUnclaimedLoad(ctx context.Context) (*unclaimedLoad, error) {
	u := &unclaimedLoad{Era: e, name: e.env.name(fmt.Sprint("unclaimed-", e.number), e.env.Slots[(e.number+5)%len(e.env.Slots)])}
	s := e.env.session(21, e.number)
	defer s.drop()
	for _, words := range [][]string{{"plain", "0", "MKSTREAM"}, {"ordered", "0", "ORDERED", keyField}} {
		// An earlier attempt with an unknown outcome may have created the group.
		if r, err := e.ask(ctx, s, slices.Concat([]string{"XGROUP", "CREATE", u.name}, words)...); err != nil && !r.refusedAs("BUSYGROUP") {
			return nil, err
		}
		u.groups = append(u.groups, unclaimedGroup{words[0], keyed.NewDeliveries(u.name+" "+words[0], e.env.Book.Problems, &e.verdicts.Keyed)})
	}
	return u, nil
}

// run starts the clients with the functions of Era.run.
func (u *unclaimedLoad) run(writer, reader func(func(context.Context, uint64))) {
	writer(u.produce)
	writer(func(ctx context.Context, id uint64) { u.grow(ctx, id, u.name, u.load.Unclaimed/3, func(int) {}) })
	for _, g := range u.groups {
		for range unclaimedWorkers {
			reader(func(ctx context.Context, id uint64) { u.work(ctx, id, g) })
		}
	}
}

func (u *unclaimedLoad) produce(ctx context.Context, id uint64) {
	s := u.env.session(id, int(id))
	defer s.drop()
	for ; ctx.Err() == nil; sleep(ctx, unclaimedEvery) {
		s.try(ctx, "XADD", u.name, "NOMKSTREAM", "*", keyField, strconv.Itoa(s.rng.IntN(unclaimedKeys)))
	}
}

// work is a worker that rereads its pending entries only after an unknown outcome. It then takes a new name, because the lost
// read may still deliver to the old one.
func (u *unclaimedLoad) work(ctx context.Context, id uint64, g unclaimedGroup) {
	s := u.env.session(id, int(id))
	defer s.drop()
	for life, n := 0, 0; ctx.Err() == nil; n++ {
		consumer := fmt.Sprintf("w%d-%d", id, life)
		words := []string{"XREADGROUP", "GROUP", g.name, consumer, "COUNT", "2"}
		if n%4 != 0 {
			words = append(words, "BLOCK", millis(consumerBlock))
		}
		began := time.Now()
		r, outcome := s.attempt(ctx, append(words, "STREAMS", u.name, ">")...)
		took := time.Since(began)
		err := u.acknowledge(ctx, s, g, r)
		if outcome == client.Unknown {
			g.model.InDoubt(consumer)
			life++
			err = u.read(ctx, s, g, consumer, "0")
		} else if err == nil && took > slowRead {
			_, err = u.audit(ctx, s, g, consumer)
		}
		if err != nil && ctx.Err() == nil {
			u.env.Book.Add("reply", "%v", err)
		}
	}
}

// read reads for a consumer from an ID until a node replies, and acknowledges the entries.
func (u *unclaimedLoad) read(ctx context.Context, s *session, g unclaimedGroup, consumer, from string) error {
	r, err := u.ask(ctx, s, "XREADGROUP", "GROUP", g.name, consumer, "STREAMS", u.name, from)
	if err != nil {
		return err
	}
	return u.acknowledge(ctx, s, g, r)
}

// acknowledge records and acknowledges the entries in a reply of XREADGROUP.
func (u *unclaimedLoad) acknowledge(ctx context.Context, s *session, g unclaimedGroup, r reply) error {
	entries := r.at(0).at(1).keyedEntries()
	if len(entries) == 0 {
		return nil
	}
	g.model.Seen(entries)
	_, err := u.ask(ctx, s, xackOf(u.name, g.name, entries)...)
	return err
}

// audit checks the pending entries of one consumer, or else of all, and returns their owners.
func (u *unclaimedLoad) audit(ctx context.Context, s *session, g unclaimedGroup, consumer ...string) (owners []string, err error) {
	r, err := u.ask(ctx, s, append([]string{"XPENDING", u.name, g.name, "-", "+", strconv.Itoa(pageCount)}, consumer...)...)
	for i := range r.len() {
		owner := r.at(i).at(1).text()
		g.model.Pending(owner, r.at(i).at(0).id())
		owners = append(owners, owner)
	}
	slices.Sort(owners)
	return slices.Compact(owners), err
}

// drain finishes the work of a group's stopped workers, without a claim.
func (u *unclaimedLoad) drain(ctx context.Context, s *session, g unclaimedGroup) error {
	const last = "last"
	g.model.InDoubt(last) // because read repeats its call
	for {
		owners, err := u.audit(ctx, s, g)
		if err != nil {
			return err
		}
		for _, owner := range owners {
			if err := u.read(ctx, s, g, owner, "0"); err != nil {
				return err
			}
		}
		if err := u.read(ctx, s, g, last, ">"); err != nil {
			return err
		}
		groups, err := u.ask(ctx, s, "XINFO", "GROUPS", u.name)
		if err != nil || groups.showsDrained(g.name) {
			return err
		}
	}
}

// finish checks that the workers of each group have seen all entries, and deletes the stream.
func (u *unclaimedLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s := u.env.session(22, u.number)
	defer s.drop()
	all, err := u.ask(ctx, s, "XRANGE", u.name, "-", "+") // first, because an XADD with an unknown outcome may still arrive
	if err != nil {
		return err
	}
	for _, g := range u.groups {
		if err := u.drain(ctx, s, g); err != nil {
			return fmt.Errorf("drain the group %s of %s: %w", g.name, u.name, err)
		}
		g.model.Check(all.keyedEntries())
	}
	_, err = u.ask(ctx, s, "DEL", u.name)
	return err
}
