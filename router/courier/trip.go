package courier

import (
	"cmp"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// trip is the way of an intent and its follow-ups: first all parts, then the end. A trip that knows only the ID begins by loading the intent.
type trip struct {
	id        intent.ID
	in        *intent.Intent // nil until it is loaded
	after     []intent.ID    // the predecessors that may not have been delivered; no part is sent before they are
	parts     []*part
	causeMS   int64 // the latest time of a shard that has run a part
	leaveOpen bool  // the caller ends the intent

	loadsStale bool // the next load may come from a replica that is behind

	held    *claim // what other couriers of the Board wait for, or nil
	awaited *claim // of the courier that delivers the intent in place of this one, or nil

	ended bool
	reply resp.Value // of Then, once the trip has ended
	err   error      // the first one; parts that have none go on
}

func newTrip(in *intent.Intent) *trip {
	t := &trip{id: in.ID}
	t.begin(in)
	return t
}

func (t *trip) begin(in *intent.Intent) {
	t.in, t.after, t.causeMS, t.reply = in, slices.Clone(in.After), in.AtMS, resp.OK
	for i, p := range in.Parts {
		t.parts = append(t.parts, &part{Part: p, path: intent.Below(nil, i), causeMS: in.AtMS})
	}
}

// delivered reports whether all parts are known to have run. causeMS is then at least the time of the last one.
func (t *trip) delivered() bool {
	if t.in == nil {
		return t.ended
	}
	return !slices.ContainsFunc(t.parts, func(p *part) bool { return p.due() != nil })
}

// follow lets no part run before the time at which a predecessor was delivered. Otherwise a backup could hold the part without it.
func (t *trip) follow(ms int64) {
	t.causeMS = max(t.causeMS, ms)
	for _, p := range t.parts {
		p.causeMS = t.causeMS
	}
}

// stop is a step of a trip: the delivery of a part. If part is nil, it loads the intent, or ends the loaded one.
type stop struct {
	trip *trip
	part *part
}

// next returns the steps that can be taken now.
func (t *trip) next() (stops []stop) {
	if len(t.after) > 0 || t.awaited != nil {
		return nil
	}
	for _, p := range t.parts {
		if due := p.due(); due != nil && !due.failed {
			stops = append(stops, stop{t, due})
		}
	}
	loadsOrEnds := t.in == nil || !t.leaveOpen
	if len(stops) == 0 && t.err == nil && !t.ended && loadsOrEnds {
		return []stop{{trip: t}}
	}
	return stops
}

func (s stop) step() step {
	p, in := s.part, s.trip.in
	if in == nil && s.trip.loadsStale {
		return staleRead(intent.CmdLoad, s.trip.id.Home, s.trip.id.Append(nil))
	}
	if in == nil {
		return read(intent.CmdLoad, s.trip.id.Home, s.trip.id.Append(nil))
	}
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
	case t.in == nil:
		err = t.takeLoad(o.Answer)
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

// takeLoad begins the trip, or ends it if another courier has ended the intent.
func (t *trip) takeLoad(a intent.Answer) error {
	if a.Status == intent.Forgotten && t.loadsStale { // the replica may not have it yet, and its successors must not pass it
		t.loadsStale = false
		return nil
	}
	if a.Status == intent.Forgotten {
		t.ended, t.causeMS = true, a.NowMS
		return nil
	}
	in, err := intent.Decode(a.Payload)
	if err == nil {
		t.begin(in)
	}
	return err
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
