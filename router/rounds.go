package router

import (
	"errors"
	"time"

	"millrace/call"
	"millrace/internal/service/dispatch"
	"millrace/internal/service/fanout"
)

// rounds is the fanout.Cluster of a serial request. It may be used only in the writer.
type rounds struct {
	q   *request
	end int64 // of the request's BLOCK time, or forever
}

// errGone ends the calls of a client that has left.
var errGone = errors.New("router: the client has left")

// ShardOf implements fanout.Cluster.
func (r rounds) ShardOf(slot uint16) (uint32, bool) {
	shard, refusal := r.q.c.r.locateSlot(slot)
	return shard, refusal == ""
}

// Do implements fanout.Cluster.
func (r rounds) Do(calls []fanout.Call) []call.Result {
	jobs := make([]*serialJob, len(calls))
	for i, c := range calls {
		j := &serialJob{req: r.q}
		j.Job = dispatch.Job{Owner: j, Shard: c.Shard, Kind: c.Kind, Cmds: c.Cmds, Multi: c.Multi, Proto: c.Proto}
		jobs[i] = j
	}
	present := r.q.c.pipe.await(jobs, graced(r.end))
	results := make([]call.Result, len(jobs))
	for i, j := range jobs {
		if results[i] = j.res; !present {
			results[i] = call.Result{Err: errors.Join(errGone, call.ErrInDoubt)}
		} else if j.Kind == call.Write && errors.Is(j.res.Err, errOutput) { // it was done
			results[i].Err = errors.Join(errOutput, call.ErrInDoubt)
		}
	}
	return results
}

// Sleep implements fanout.Cluster.
func (r rounds) Sleep(d time.Duration) bool { return r.q.c.pipe.sleep(d, nil) }

// failedRound returns the reply to a command of a kind whose rounds have ended with err.
func failedRound(kind call.Kind, err error) []byte {
	if refusal, ok := errors.AsType[fanout.Refusal](err); ok {
		return errorReply(string(refusal))
	}
	switch redirect := redirectIn(err); {
	case redirect != nil && !errors.Is(err, call.ErrInDoubt):
		return errorReply(redirect.Text())
	case errors.Is(err, errGone):
		return nobody
	case errors.Is(err, fanout.ErrNoShard):
		return errorReply(textNoSlot)
	case errors.Is(err, fanout.ErrShape):
		return errorReply(textInternal)
	}
	return errorReply(errorText(kind, err))
}
