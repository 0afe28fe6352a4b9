package courier

import (
	"cmp"

	"millrace/internal/format/intent"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// trip is the way of an intent and its follow-ups: first all parts, then the end.
type trip struct {
	in        *intent.Intent
	parts     []*part
	causeMS   int64 // the latest time of a shard that has run a part
	leaveOpen bool  // the caller ends the intent

	ended bool
	reply resp.Value // of Then, once the trip has ended
	err   error      // the first one; parts that have none go on
}

func newTrip(in *intent.Intent) *trip {
	t := &trip{in: in, causeMS: in.AtMS, reply: resp.OK}
	for i, p := range in.Parts {
		t.parts = append(t.parts, &part{Part: p, path: intent.Below(nil, i), causeMS: in.AtMS})
	}
	return t
}

// stop is a step of a trip: the delivery of a part, or the end if part is nil.
type stop struct {
	trip *trip
	part *part
}

// next returns the steps that can be taken now.
func (t *trip) next() (stops []stop) {
	for _, p := range t.parts {
		if due := p.due(); due != nil && !due.failed {
			stops = append(stops, stop{t, due})
		}
	}
	if len(stops) == 0 && t.err == nil && !t.ended && !t.leaveOpen {
		return []stop{{trip: t}}
	}
	return stops
}

func (s stop) step() step {
	p, in := s.part, s.trip.in
	if p == nil {
		return s.trip.end()
	}
	d := intent.Delivery{ID: in.ID, Path: p.path, Cmds: p.Cmds}
	if p.depth == 0 { // forwarded commands have the tail already
		d.Tail = in.Tail
	}
	argv := intent.Command(intent.CmdDeliver, p.Slot, p.causeMS, d.Append(nil))
	for _, text := range p.lost { // a shard below level 4 ignores further words
		argv = append(argv, []byte(text))
	}
	return step{call.Write, p.Slot, argv}
}

func (t *trip) end() step {
	argv := intent.Command(intent.CmdEnd, t.in.ID.Home, t.causeMS, t.in.ID.Append(nil))
	if t.in.Then != nil {
		for _, p := range t.parts {
			argv = append(argv, resp.Encode(resp.Array(p.results()...), 2))
		}
	}
	return step{call.Write, t.in.ID.Home, argv}
}

// take notes the outcome of the step.
func (s stop) take(o outcome) {
	t, err := s.trip, o.err
	switch {
	case err != nil && s.part != nil && s.part.noteLost(err):
		return
	case err != nil || o.Status == intent.NotYet || o.Status == intent.More:
	case s.part == nil:
		err = t.takeEnd(o.Answer)
	default:
		t.causeMS = max(t.causeMS, o.NowMS)
		err = s.part.take(o.Answer, t.in.Tail)
	}
	if err != nil && s.part != nil {
		s.part.failed = true
	}
	t.err = cmp.Or(t.err, err)
}

// takeEnd ends the trip, or turns it to the intent that Then has begun.
func (t *trip) takeEnd(a intent.Answer) (err error) {
	switch t.ended = true; {
	case t.in.Then == nil:
		return nil
	case a.Status == intent.Forgotten:
		return errForgotten
	}
	if t.reply, _, err = resp.ParseValue(a.Payload); err != nil {
		return err
	}
	encoded, ok := intent.BegunIn(t.reply)
	if !ok {
		return nil
	}
	in, err := intent.Decode(encoded)
	if err == nil {
		*t = *newTrip(in)
	}
	return err
}
