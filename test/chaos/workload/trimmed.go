package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/keyed"
)

const (
	trimmedEvery = 200 * time.Millisecond // between two XADDs
	cutBackEvery = 500 * time.Millisecond // between two trims
	// A trim takes up to an eighth of the entries. So the stream keeps those of six seconds or so, and some are cold.
	cutBackShare = 8
)

// trimmedLoad is the part of an era that keyed.Trimmed checks. Soon after the CONVERT, the trims empty the origin, so that it retires.
type trimmedLoad struct {
	*Era
	name  string
	model *keyed.Trimmed
}

// newTrimmedLoad creates the stream.
func (e *Era) newTrimmedLoad(ctx context.Context) (*trimmedLoad, error) {
	name := e.env.name(fmt.Sprint("trimmed-", e.number), e.env.Slots[(e.number+3)%len(e.env.Slots)])
	if !e.createGroup(ctx, name) {
		return nil, fmt.Errorf("%w: no node answered XGROUP CREATE %s within %v", ErrNotQuiet, name, createPatience)
	}
	return &trimmedLoad{Era: e, name: name, model: keyed.NewTrimmed(name, e.env.Book.Problems, &e.verdicts.Keyed)}, nil
}

// run starts the clients with the function of Era.run.
func (t *trimmedLoad) run(writer func(func(context.Context, uint64))) {
	writer(t.produce)
	writer(t.cutBack)
	writer(func(ctx context.Context, id uint64) { t.grow(ctx, id, t.name, t.load.Trimmed/5, t.model.Scaled) })
}

// produce adds entries to all partitions, and repeats no XADD.
func (t *trimmedLoad) produce(ctx context.Context, id uint64) {
	s := t.env.session(id, int(id))
	defer s.drop()
	for keys := keyed.SpreadKeys(slices.Max(smallSizes)); ctx.Err() == nil; sleep(ctx, trimmedEvery) {
		r, answered := s.try(ctx, "XADD", t.name, "NOMKSTREAM", "*", keyField, keys[s.rng.IntN(len(keys))])
		if added, ok := check.ParseID(r.text()); ok {
			t.model.Added(added)
		} else if answered {
			t.env.Book.Add("reply", "%s: XADD returned %v", t.name, r.v)
		}
	}
}

// cutBack reads the whole stream, and trims it to one of its entries.
func (t *trimmedLoad) cutBack(ctx context.Context, id uint64) {
	s := t.env.session(id, int(id))
	s.opt.Reply += fetchSlack
	defer s.drop()
	for ; ctx.Err() == nil; sleep(ctx, cutBackEvery) {
		t.model.Reading()
		r, ok := s.try(ctx, "XRANGE", t.name, "-", "+")
		if !ok {
			continue
		}
		entries := r.keyedEntries()
		if t.model.Read(entries); len(entries) == 0 {
			continue
		}
		minID := entries[(s.rng.IntN(len(entries))+cutBackShare-1)/cutBackShare].ID
		t.model.Trimming(minID)
		if r, ok := s.try(ctx, "XTRIM", t.name, "MINID", minID.String()); ok {
			t.model.Done(minID, r.int())
		}
	}
}

// finish checks the stream once more, and deletes it.
func (t *trimmedLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s := t.env.session(17, t.number)
	defer s.drop()
	t.model.Reading()
	r, err := t.ask(ctx, s, "XRANGE", t.name, "-", "+")
	if err != nil {
		return err
	}
	t.model.Read(r.keyedEntries())
	_, err = t.ask(ctx, s, "DEL", t.name)
	return err
}
