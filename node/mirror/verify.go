package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The verdicts of Verify about a stream.
const (
	Equal     = "equal"
	Behind    = "equal as far as it is copied"
	Different = "different"
	// Partly stands for Equal if one of the clusters is below level.MirrorsCarryState.
	Partly = "equal in its entries; options, delayed entries and retries cannot be copied or compared"
	// Undated stands for Equal if entries were copied below that level, and still have a deadline at the source.
	Undated = "equal, but some entries lack their deadlines"
)

const (
	// deletionGrace is how long Verify lets a mirror keep an entry that the source has deleted.
	deletionGrace = 5 * time.Second
	// maxSuspects bounds the streams for which Verify waits at once.
	maxSuspects = 10_000
)

// Verify checks that each copy has the same entries as its source up to its own last ID, and the same state. It calls report for each stream. Clients may work meanwhile.
func Verify(ctx context.Context, target, source Feed, prefix string, report func(verdict, name string)) error {
	v := verifier{target: target, source: source, report: report, grace: deletionGrace}
	return v.run(ctx, prefix)
}

type verifier struct {
	target, source Feed
	report         func(verdict, name string)
	grace          time.Duration
	suspects       []suspect
	partitioned    map[string]string // the worst verdict so far about each partitioned stream, by the name of its root
}

// judge reports the verdict about a stream. Those about a root and its partitions wait for the end, and become one.
func (v *verifier) judge(verdict string, h *protocol.FeedHead) {
	name := h.Name
	if h.IsPartition() {
		name, _, _ = partition.ParseName(name)
	}
	order := []string{Equal, Behind, Partly, Undated, Different}
	if h.Part == nil {
		v.report(verdict, string(name))
	} else if slices.Index(order, verdict) > slices.Index(order, v.partitioned[string(name)]) {
		v.partitioned[string(name)] = verdict
	}
}

// compareRoots returns the verdict about the definition of a name that is a root on one side at least.
func (p *pair) compareRoots() string {
	switch {
	case !p.here.IsRoot() || !p.there.IsRoot() || p.here.Origin.Number != p.there.Number && p.here.Origin.Number != 0:
		return Behind
	case !grewFrom(p.there.Part.Layout, p.here.Part.Layout):
		return Different
	case p.here.Part.Layout.Len() < p.there.Part.Layout.Len():
		return Behind
	}
	return Equal
}

// suspect is an entry that only the copy has, or else some doubts. It is a difference unless the mirror mends it soon.
type suspect struct {
	head   protocol.FeedHead
	id     streamid.ID
	doubts *doubts
}

func (v *verifier) run(ctx context.Context, prefix string) error {
	v.partitioned = make(map[string]string)
	for cursor := uint64(0); cursor < protocol.SlotCursor(kv.Slots); {
		l, err := list(ctx, v.target, v.source, protocol.Mirror{Prefix: prefix}, cursor)
		if err != nil {
			return err
		}
		cursor = l.next
		for _, p := range l.pairs {
			if err := v.examine(ctx, &p); err != nil {
				return err
			}
		}
		if len(v.suspects) >= maxSuspects {
			if err := v.judgeSuspects(ctx); err != nil {
				return err
			}
		}
	}
	if err := v.judgeSuspects(ctx); err != nil {
		return err
	}
	for name, verdict := range v.partitioned {
		v.report(verdict, name)
	}
	return nil
}

// examine judges one stream, or makes it a suspect.
func (v *verifier) examine(ctx context.Context, p *pair) error {
	verdict, surplus, err := v.compare(ctx, p)
	var d *doubts
	sameKind := p.here.Number != 0 && p.there.Number != 0 && p.here.IsRoot() == p.there.IsRoot()
	switch {
	case err != nil || verdict == Different || !surplus.IsZero():
	case p.there.MoreGroups: // no mirror copies these groups
		verdict = Different
	case !p.carries && p.here.Scheduled < p.there.Scheduled:
		verdict = Different
	case !p.carries && verdict == Equal:
		verdict = Partly
	case p.carries && sameKind:
		d, err = v.compareState(ctx, p)
	case p.there.Scheduled > 0 && verdict == Equal: // an origin that has retired here
		verdict = Different
	}
	head := protocol.FeedHead{Name: p.here.Name, Number: p.here.Number, Part: p.here.Part}
	switch {
	case errors.Is(err, errChanged):
		verdict = Behind
	case err != nil:
		return err
	}
	switch {
	case d != nil || !surplus.IsZero():
		v.suspects = append(v.suspects, suspect{head, surplus, d})
	case p.there.Number != 0:
		v.judge(verdict, &p.there)
	default:
		v.judge(verdict, &p.here)
	}
	return nil
}

// compare returns the verdict about the entries of one stream, or else an entry that only the copy has.
func (v *verifier) compare(ctx context.Context, p *pair) (verdict string, surplus streamid.ID, err error) {
	if p.here.IsRoot() || p.there.IsRoot() {
		err := p.skipEmptyOrigin(ctx, v.source)
		return p.compareRoots(), p.here.First, err
	}
	if (isOrigin(&p.here) || isOrigin(&p.there)) && min(p.here.Number, p.there.Number)+p.here.Length+p.there.Length == 0 { // it has retired on one side
		return Equal, streamid.ID{}, nil
	}
	if p.there.Number == 0 || p.here.Origin.Number != p.there.Number && p.here.Origin.Number != 0 {
		return Behind, p.here.First, nil
	}
	here, there := side{v.target, &p.here}, side{v.source, &p.there}
	verdict, err = compareEntries(ctx, there, here, p.carries)
	if verdict == Different && p.carries { // only deadlines may be missing
		verdict, err = compareEntries(ctx, there, here, false)
		if verdict == Equal {
			verdict = Undated
		}
	}
	if err != nil || verdict == Behind || verdict == Different {
		return verdict, streamid.ID{}, err
	}
	surplus, err = firstLacking(ctx, here, there, streamid.ID{}, p.here.Last, false)
	isBehind := p.here.Number == 0 || p.here.Last != p.there.Last
	if err != nil || isBehind && verdict == Equal {
		return Behind, surplus, err
	}
	return verdict, surplus, nil
}

// compareEntries returns Equal if the copy has all entries of the source up to its own last ID.
func compareEntries(ctx context.Context, source, copied side, deadlines bool) (verdict string, err error) {
	lacking, err := firstLacking(ctx, source, copied, streamid.ID{}, copied.head.Last, deadlines)
	if err != nil {
		return Behind, err
	}
	if lacking.IsZero() {
		return Equal, nil
	}
	// Both sides may have trimmed the entry since the source was read. It is missing only if the source still has it.
	if still, err := source.has(ctx, lacking); !still {
		return Behind, err
	}
	return Different, nil
}

// judgeSuspects reports the suspects as their entries go, and the rest as different when the grace is over.
func (v *verifier) judgeSuspects(ctx context.Context) error {
	for end := time.Now().Add(v.grace); len(v.suspects) > 0; {
		over := !time.Now().Before(end)
		var left []suspect
		for _, s := range v.suspects {
			verdict, err := v.retry(ctx, s, over)
			switch {
			case err != nil && !errors.Is(err, errChanged):
				return err
			case verdict != "":
				v.judge(verdict, &s.head)
			default:
				left = append(left, s)
			}
		}
		if v.suspects = left; len(left) > 0 && !tick.Sleep(ctx, roundPause) {
			return ctx.Err()
		}
	}
	return nil
}

// retry looks at a suspect again. It returns "" if the mirror still has time to mend it.
func (v *verifier) retry(ctx context.Context, s suspect, graceIsOver bool) (verdict string, err error) {
	var still bool
	if s.doubts != nil {
		still, err = v.recheck(ctx, s.doubts)
	} else {
		still, err = side{v.target, &s.head}.has(ctx, s.id)
	}
	switch {
	case !still:
		return Behind, err
	case !graceIsOver:
		return "", nil
	case s.doubts != nil:
		return v.verdictOnDoubts(ctx, s.doubts)
	}
	return Different, nil
}
