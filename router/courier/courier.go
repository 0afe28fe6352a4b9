// Package courier drives intents: it delivers their parts, ends them, and lets the participants forget them.
//
// A courier keeps no state that matters. Each of its calls may be lost or repeated, and any number of couriers may drive
// one intent at once, because the shards run each step once and give all couriers the same answer. The router that begins
// an intent drives it, with [Finish] or [Deliver]. The coordinator's leader is the fallback, with [Sweep].
package courier

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
)

// Finish drives the intent in a reply, and those that follow from it, and returns the reply of the last Then. It returns
// any other reply as it is. Each error is a call.ErrInDoubt: the coordinator's leader will do the rest.
func Finish(c fanout.Cluster, reply resp.Value) (resp.Value, error) {
	encoded, ok := intent.BegunIn(reply)
	if !ok {
		return reply, nil
	}
	in, err := intent.Decode(encoded)
	if err != nil {
		return resp.Value{}, inDoubt(err)
	}
	t := newTrip(in)
	newDriver(c, clientPatience).drive([]*trip{t})
	return t.reply, inDoubt(t.err)
}

// Begin commits in, which needs a part, on the shard of its first part. It sets the ID and the time of in. An error
// means that no part will ever run, unless it is a call.ErrInDoubt.
func Begin(c fanout.Cluster, in *intent.Intent) error {
	_, err := BeginWith(c, in, nil)
	return err
}

// BeginWith is Begin for a transaction with conditions. The shard of in.Keys runs the commands own and commits in, both or neither.
// BeginWith returns the replies to own, and also sets in.After.
func BeginWith(c fanout.Cluster, in *intent.Intent, own [][][]byte) ([]resp.Value, error) {
	slot := in.Parts[0].Slot
	if len(in.Keys) > 0 {
		slot = kv.Slot(in.Keys[0])
	}
	one, ok := step{call.Write, slot, intent.Command(intent.CmdBegin, slot, 0, in.Append(nil))}.call(c)
	if !ok {
		return nil, fanout.ErrNoShard
	}
	one.Cmds, one.Multi = slices.Concat(own, one.Cmds), len(own) > 0
	v, err := fanout.Decode(c.Do([]fanout.Call{one})[0])
	replies := v.Elems
	if !one.Multi {
		replies = []resp.Value{v}
	}
	switch {
	case errors.Is(err, fanout.ErrShape), err == nil && len(replies) != len(own)+1:
		return nil, inDoubt(fanout.ErrShape)
	case err != nil:
		return nil, err
	}
	return replies[:len(own)], takeBegin(in, replies[len(own)])
}

// takeBegin completes in with the reply to its _BEGIN.
func takeBegin(in *intent.Intent, reply resp.Value) error {
	a, err := intent.AnswerIn(reply)
	if err != nil {
		return inDoubt(err)
	}
	if a.Status != intent.Done {
		return call.ErrTimeout
	}
	ids, err := intent.DecodeIDs(a.Payload)
	if err != nil || len(ids) == 0 {
		return inDoubt(fanout.ErrShape)
	}
	in.ID, in.After, in.AtMS = ids[0], ids[1:], a.NowMS
	return nil
}

// Deliver runs the parts of a committed intent without a Then, behind those of its predecessors, and returns the replies of each part.
// end is the call that deletes the intent. The caller need not wait for its answer. Each error is a call.ErrInDoubt.
func Deliver(c fanout.Cluster, in *intent.Intent) (replies [][]resp.Value, end fanout.Call, err error) {
	return newDriver(c, clientPatience).deliver(newTrip(in))
}

func (d *driver) deliver(t *trip) (replies [][]resp.Value, end fanout.Call, err error) {
	t.leaveOpen = true
	d.drive([]*trip{t})
	if t.err != nil {
		return nil, end, inDoubt(t.err)
	}
	for _, p := range t.parts {
		if p.forgotten() {
			return nil, end, inDoubt(errForgotten)
		}
		replies = append(replies, p.results())
	}
	end, _ = t.end().call(d.cluster) // the parts have found their shards, so there is a map
	return replies, end, nil
}

var (
	errForgotten = errors.New("courier: the intent has ended, and its replies are gone")
	errPatience  = errors.New("courier: a shard is not ready for its step")
	errBehind    = errors.New("courier: an earlier transaction of the same key cannot be delivered")
)

// inDoubt hides the type of err, because a refusal of one step does not mean that nothing was done.
func inDoubt(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", call.ErrInDoubt, err.Error())
}

// step is one command of the protocol.
type step struct {
	kind call.Kind
	slot uint16
	argv [][]byte
}

func read(name string, slot uint16, payload []byte) step {
	return step{call.Read, slot, intent.Command(name, slot, 0, payload)}
}

func staleRead(name string, slot uint16, payload []byte) step {
	return step{call.ReadStale, slot, intent.Command(name, slot, 0, payload)}
}

func (s step) call(c fanout.Cluster) (fanout.Call, bool) {
	shard, ok := c.ShardOf(s.slot)
	one := fanout.Call{Shard: shard, Kind: s.kind, Cmds: [][][]byte{s.argv}, Proto: 3}
	if s.kind == call.ReadStale {
		one.Kind, one.Stale = call.Read, true
	}
	return one, ok
}

func ask(c fanout.Cluster, s step) (intent.Answer, error) {
	one, ok := s.call(c)
	if !ok {
		return intent.Answer{}, fanout.ErrNoShard
	}
	return answerIn(c.Do([]fanout.Call{one})[0])
}

func answerIn(res call.Result) (intent.Answer, error) {
	v, err := fanout.Decode(res)
	if err != nil {
		return intent.Answer{}, err
	}
	a, err := intent.AnswerIn(v)
	if err != nil {
		return a, fanout.ErrShape
	}
	return a, nil
}

// patience bounds the waits of a driver.
type patience struct {
	pauses   time.Duration // the sum of the pauses since the last progress
	failures int           // rounds in a row in which one shard fails; the cluster has repeated each call for seconds
}

var (
	clientPatience = patience{pauses: 10 * time.Second, failures: 3}
	// sweepPatience is short, because other intents wait, and the next sweep tries again.
	sweepPatience = patience{pauses: 250 * time.Millisecond, failures: 1}
)

// The first and the longest pause after a round without progress.
const (
	firstPause = 2 * time.Millisecond
	maxPause   = 250 * time.Millisecond
)

// driver makes rounds of steps. It gives up on a shard that fails, and goes on with the others.
type driver struct {
	cluster  fanout.Cluster
	patience patience
	failures map[uint32]int   // rounds in a row, by shard
	lost     map[uint32]error // the shards that it has given up on
	// trips has the trips that others may wait for, so that each predecessor is loaded and delivered once.
	trips map[intent.ID]*trip

	board       *Board // nil: it shares nothing with other drivers
	wait        Wait   // for the claims of the board
	interrupted bool   // whether the caller has cut a pause short, as when its client has left

	hold func(*intent.Intent) // counts the memory of an intent that it has loaded; may be nil
}

func newDriver(c fanout.Cluster, p patience) *driver {
	return &driver{cluster: c, patience: p, failures: make(map[uint32]int), lost: make(map[uint32]error), trips: make(map[intent.ID]*trip)}
}

// outcome is the result of a step. An error is final. A step that is worth repeating has the status NotYet.
type outcome struct {
	intent.Answer
	err error
}

// round takes steps at once.
func (d *driver) round(steps []step) []outcome {
	out := make([]outcome, len(steps))
	var calls []fanout.Call
	var of []int // the step of each call
	for i, s := range steps {
		one, ok := s.call(d.cluster)
		if out[i].err = d.lost[one.Shard]; !ok {
			out[i].err = fanout.ErrNoShard
		}
		if out[i].err == nil {
			calls, of = append(calls, one), append(of, i)
		}
	}
	if len(calls) == 0 {
		return out
	}
	failed := make(map[uint32]error)
	for i, res := range d.cluster.Do(calls) {
		o := &out[of[i]]
		switch {
		case res.Err == nil:
			o.Answer, o.err = answerIn(res)
		case errors.Is(res.Err, call.ErrTooLarge):
			o.err = res.Err
		case errors.Is(res.Err, call.ErrCold) && d.patience == sweepPatience: // the shard serves the other intents
			o.err = res.Err
		case errors.Is(res.Err, call.ErrMoved), errors.Is(res.Err, call.ErrOverloaded):
			o.Status = intent.NotYet
		default:
			o.Status, failed[calls[i].Shard] = intent.NotYet, res.Err
		}
	}
	for _, one := range calls {
		if failed[one.Shard] == nil {
			delete(d.failures, one.Shard)
		}
	}
	for shard, err := range failed {
		if d.failures[shard]++; d.failures[shard] >= d.patience.failures {
			d.lost[shard] = fmt.Errorf("shard %d: %w", shard, err)
		}
	}
	return out
}

// drive takes the steps of all trips until each has arrived or has an error. It delivers their predecessors first.
func (d *driver) drive(trips []*trip) {
	trips = slices.Clip(trips)
	var paused time.Duration
	for {
		var steps []step
		var waiting []stop
		for i := 0; i < len(trips); i++ {
			t := trips[i]
			if t.held != nil && t.delivered() {
				d.release(t)
			}
			trips = append(trips, d.passPredecessors(t)...)
			for _, s := range t.next() {
				steps, waiting = append(steps, s.step()), append(waiting, s)
			}
		}
		if len(steps) == 0 {
			if d.await(trips) {
				continue
			}
			for _, t := range trips {
				if len(t.after) > 0 {
					t.err = errBehind
				}
				d.release(t)
			}
			return
		}
		progress := false
		for i, o := range d.round(steps) {
			progress = progress || o.err != nil || o.Status != intent.NotYet
			t := waiting[i].trip
			loads := t.in == nil
			waiting[i].take(o)
			if hasLoaded := loads && t.in != nil; hasLoaded && d.hold != nil {
				d.hold(t.in)
			}
		}
		if progress {
			paused = 0
			continue
		}
		pause := min(max(paused, firstPause), maxPause)
		paused += pause
		exhausted := paused > d.patience.pauses
		if exhausted || !d.cluster.Sleep(pause) {
			d.interrupted = d.interrupted || !exhausted
			for _, s := range waiting {
				s.take(outcome{err: errPatience})
			}
		}
	}
}

// passPredecessors lets t stop waiting for the predecessors that have been delivered. It returns new trips for those that the
// driver has not met yet. Their own routers end them, or else the sweep does.
func (d *driver) passPredecessors(t *trip) (added []*trip) {
	t.after = slices.DeleteFunc(t.after, func(id intent.ID) bool {
		before := d.trips[id]
		if before == nil {
			before = &trip{id: id, leaveOpen: true}
			if d.board != nil {
				before.held, before.awaited = d.board.claim(id, nil)
			}
			d.trips[id], added = before, append(added, before)
		}
		if !before.delivered() {
			return false
		}
		t.follow(before.causeMS)
		return true
	})
	return added
}
