package replicas

import (
	"encoding/json"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/founding"
	"millrace/node/internal/gather"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/shard"
	"millrace/state"
)

// DigestsRequest is an Admin call that any replica answers, with its digests and samples as JSON.
const DigestsRequest = "DIGESTS"

// asksDigests reports whether c asks for the digests of a replica.
func asksDigests(c *call.Call) bool {
	return c.Kind == call.Admin && len(c.Cmds) == 1 && len(c.Cmds[0]) == 1 && string(c.Cmds[0][0]) == DigestsRequest
}

func digestsOf(s *shard.Shard) resp.Value {
	b, err := json.Marshal(append(s.Digests(), s.Samples()...))
	if err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.Bulk(b)
}

// Submit implements call.Backend: it hands the calls to this node's replica of their shard.
// It answers call.ErrNoShard if there is none.
func (r *Set) Submit(calls ...*call.Call) {
	s := r.Get(calls[0].Shard)
	calls = r.Tracer.Follow("shard", calls)
	from := 0
	for i, c := range calls {
		res, refused := r.refuses(s, c)
		admitted := c
		if !refused {
			admitted, res = r.space.Admit(c, r.members.Level)
			refused = admitted == nil
		}
		if !refused && admitted == c && !gather.AsksPart(c) {
			continue
		}
		if from < i {
			s.Submit(calls[from:i]...)
		}
		switch from = i + 1; {
		case refused:
			c.Done(res)
		case admitted != c:
			s.Submit(admitted)
		default:
			r.Parts.Add(c)
		}
	}
	if from < len(calls) {
		s.Submit(calls[from:]...)
	}
}

// refuses reports whether s, which is nil if there is no replica, must not get c, and returns
// the answer.
func (r *Set) refuses(s *shard.Shard, c *call.Call) (res call.Result, refused bool) {
	if s == nil || c.Kind == call.ReadStale && s.Applied() < (*r.floors.Load())[c.Shard] {
		return call.Result{Err: call.ErrNoShard}, true
	}
	if asksDigests(c) {
		return call.Result{Reply: resp.AppendValue(nil, digestsOf(s), int(c.Proto))}, true
	}
	if r.Founding.Refuses(c) {
		return call.Result{Reply: resp.AppendValue(nil, founding.MistakenReply, int(c.Proto))}, true
	}
	if c.Kind == call.Write {
		// A node of a newer version may send a command that this version does not know. In
		// the log it would halt every replica of this version, so it is refused here.
		if refusal := unknownIn(c, r.members.Level()); refusal != nil {
			return call.Result{Reply: resp.AppendValue(nil, *refusal, int(c.Proto))}, true
		}
	}
	return call.Result{}, false
}

// unknownIn returns the error for the first command of c that the replicas of its shard cannot apply, or
// nil. level is the active feature level.
func unknownIn(c *call.Call, level uint8) *resp.Value {
	for _, argv := range c.Cmds {
		switch {
		case len(argv) == 0: // the shard refuses the call
		case c.Shard == placement.MetaShard:
			if refusal, ok := placement.Check(argv, level); !ok {
				return &refusal
			}
		case !state.Knows(argv):
			refusal := resp.Err("ERR unknown command '" + command.Printable(argv[0], 128) + "'")
			return &refusal
		}
	}
	return nil
}

// Cancel implements call.Backend.
func (r *Set) Cancel(c *call.Call) {
	if s := r.Get(c.Shard); s != nil {
		s.Cancel(c)
	}
}

// Probe implements a part of peer.Handler.
func (r *Set) Probe(id uint32) call.Probe {
	s := r.Get(id)
	if s == nil {
		return call.Probe{}
	}
	return s.Probe()
}
