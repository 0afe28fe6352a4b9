package dispatch

import (
	"errors"

	"millrace/internal/base/mutant"
	"millrace/internal/protocol/call"
)

// ErrOvertaken ends a write that was refused while a later job of its lane was accepted. It
// was not done, and sending it again would change the order.
var ErrOvertaken = errors.New("dispatch: overtaken by a later command")

// errNoLeader ends a job that no node has refused, because no leader was found in time.
var errNoLeader error = &call.NotLeader{}

// errDeferred is the answer for a read that the shard has left for another call; see call.Result.
var errDeferred = errors.New("dispatch: the read was left for another call")

// outcome tells whether a call was done, and whether it may be sent again.
type outcome uint8

const (
	done     outcome = iota // there is a reply
	refused                 // not done; may be sent again
	inDoubt                 // may have been done; not sent again, unless an inquiry finds that it was not
	rejected                // not done, and not worth sending again
)

// judge returns the outcome of a call that ended with err.
//
// A read has no effect, so a read in doubt counts as refused. So does a blocking call that is not
// tracked, such as a pop, which may run twice. [Job.MayHaveRun] reports this case.
func judge(kind call.Kind, err error) outcome {
	switch {
	case err == nil:
		return done
	case errors.Is(err, call.ErrInDoubt):
		if (kind == call.Write || kind == call.Admin) && !mutant.RetryInDoubt {
			return inDoubt
		}
		return refused
	case errors.Is(err, call.ErrTooLarge), errors.Is(err, call.ErrCanceled):
		return rejected
	}
	return refused
}

// Busy reports whether err is the refusal of a leader that may well take the call later.
func Busy(err error) bool {
	return errors.Is(err, call.ErrOverloaded) || errors.Is(err, call.ErrNoSpace)
}

// leaderless reports whether a call ended with err for lack of a leader.
func leaderless(kind call.Kind, err error) bool {
	return judge(kind, err) == refused && !Busy(err) && !errors.Is(err, call.ErrTimeout) && !errors.Is(err, call.ErrMoved) &&
		!errors.Is(err, call.ErrCold)
}

// notLeader reports whether err is the refusal of a replica that does not lead.
func notLeader(err error) bool {
	_, ok := errors.AsType[*call.NotLeader](err)
	return ok
}
