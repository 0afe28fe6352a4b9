package router

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"

	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/state"
	"millrace/stream/protocol"
)

// A stepFunc takes the results of one step, and returns the calls of the next one, or none at the end. It reports
// whether the step has changed something, also if a part of it has failed.
type stepFunc func(r round) (next []fanout.Call, changed bool, err error)

// inSteps does the work of a serial request in rounds of bounded cost, so that the commands of other clients run in
// between. calls are the first step. The first error ends the work; after a change, it becomes INDOUBT.
func (q *request) inSteps(step stepFunc, calls ...fanout.Call) error {
	for begun := false; len(calls) > 0; {
		r, err := q.do(forever, calls...)
		changed := false
		if r != nil {
			calls, changed, err = step(r)
		}
		if begun = begun || changed; err != nil {
			return fanout.AfterChanges(begun, err)
		}
	}
	return nil
}

// coldStepIDs is so many IDs that one write may need a full cold block for each.
const coldStepIDs = 120

// stepIDs returns how many entry IDs one step of a command can have, even if they are cold.
func (r *Router) stepIDs(cmd *command.Command) int {
	if r.tiered && cmd.Name != "xack" {
		return min(r.lim.StepIDs, coldStepIDs)
	}
	return r.lim.StepIDs
}

// manyIDs reports whether a command names so many entry IDs that it is done in steps, and where
// they are. A malformed command is sent as a whole, because it is refused as a whole.
func (c *conn) manyIDs(cmd *command.Command, argv [][]byte) (ids command.IDs, ok bool) {
	if cmd.IDs == nil || len(argv) <= c.r.stepIDs(cmd) {
		return ids, false
	}
	ids = cmd.IDs(argv)
	return ids, ids.To-ids.From > c.r.stepIDs(cmd)
}

// withIDs returns argv with only some of its IDs.
func withIDs(argv [][]byte, ids command.IDs, some [][]byte) [][]byte {
	step := slices.Concat(argv[:ids.From], some, argv[ids.To:])
	if ids.Count > 0 {
		step[ids.Count] = strconv.AppendInt(nil, int64(len(some)), 10)
	}
	return step
}

// idsInSteps runs a command with many entry IDs, Limits.StepIDs of them at a time. For example, an XACK of
// 10,000 IDs is 50 records, none of which holds the shard for more than a few milliseconds. If the
// replies of the steps are larger together than a client may get, all steps are done, and the reply is INDOUBT.
// But an XCLAIM ends once its reply is full, and leaves the other entries to their owners. A step that needs too many cold
// blocks, or too large a reply, is halved.
func (q *request) idsInSteps(shard uint32, argv [][]byte, ids command.IDs) ([]byte, error) {
	if err := q.rehearseSteps(argv, ids); err != nil {
		return nil, err
	}
	rest, hard := argv[ids.From:ids.To], q.c.pipe.mostReply(q)
	var some [][]byte // the first IDs of rest, which the current step has
	most, course := q.c.r.lim.StepIDs, stepCourse{q: q}
	next := func() []fanout.Call {
		rest = rest[len(some):]
		if some = rest[:min(len(rest), most)]; len(some) == 0 {
			return nil
		}
		return []fanout.Call{newCall(shard, kindOf(q.cmd), course.address(withIDs(argv, ids, some)))}
	}
	var elems [][]byte // of the steps that answer arrays
	sum, size, counts := int64(0), 0, false
	err := q.inSteps(func(r round) (_ []fanout.Call, _ bool, err error) {
		switch j := &r[0]; {
		case errors.Is(j.res.Err, errOutput):
			size = hard + 1
		case len(some) > 1 && hasTooManyIDs(j.res.Reply):
			most, some = len(some)/2, nil
			return next(), false, nil
		case len(rest) < ids.To-ids.From && course.followsToOrigin(j.err()):
			some = nil
			return next(), false, nil
		case j.err() != nil:
			return nil, false, j.err()
		case j.res.Reply[0] == ':':
			var n int64
			n, err = j.integer()
			sum, counts = sum+n, true
		default:
			var got [][]byte
			got, err = j.elements()
			size, elems = size+len(j.res.Reply), append(elems, got...)
		}
		if size > hard {
			elems = nil
		}
		if q.hasClaimedEnough(size) {
			return nil, true, err
		}
		return next(), err == nil, err
	}, next()...)
	switch {
	case err == nil && size > hard:
		return nil, q.tooLarge()
	case counts:
		return q.count(sum, err)
	}
	return encoded.Array(elems), err
}

// hasTooManyIDs reports whether a reply refuses a command that may succeed with fewer IDs.
func hasTooManyIDs(reply []byte) bool {
	isTooLarge := bytes.HasPrefix(reply, []byte("-ERR")) && bytes.HasSuffix(reply, []byte(state.TextFewerIDs+"\r\n"))
	return isTooLarge || bytes.HasPrefix(reply, []byte("-"+protocol.TextTooCold))
}

// hasClaimedEnough reports whether q is an XCLAIM that takes no further step after answers of so many bytes.
func (q *request) hasClaimedEnough(size int) bool {
	return q.cmd.Name == "xclaim" && size >= q.c.pipe.deliveryRoom()
}

// sumInSteps runs a command like DEL with many keys. Each shard gets Limits.StepKeys of the keys in its call at a time.
// For example, a DEL of 300,000 keys of one slot is 300 records. The count begins at sum.
func (q *request) sumInSteps(calls []fanout.Call, sum int64) ([]byte, error) {
	from, most := 1, q.c.r.lim.StepKeys
	next := func() (step []fanout.Call) {
		for _, c := range calls {
			if argv := c.Cmds[0]; from < len(argv) {
				step = append(step, newCall(c.Shard, c.Kind, append(argv[:1:1], argv[from:min(from+most, len(argv))]...)))
			}
		}
		from += most
		return step
	}
	err := q.inSteps(func(r round) ([]fanout.Call, bool, error) {
		q.deleteRefused(r)
		n, err := r.sum()
		sum += n
		return next(), q.writes() && sum > 0, err
	}, next()...)
	return q.count(sum, err)
}

// followSteps runs a command as the steps that command.Command.Step describes. For example, a
// ZREMRANGEBYSCORE of 50,000 members takes five.
func (q *request) followSteps(shard uint32, argv [][]byte) ([]byte, error) {
	sum, name, kind := int64(0), []byte(q.cmd.Step.Name), kindOf(q.cmd)
	err := q.inSteps(func(r round) (next []fanout.Call, changed bool, err error) {
		v, err := r[0].value()
		if len(v.Elems) == 0 {
			return nil, false, cmp.Or(err, fanout.ErrShape)
		}
		if sum += v.Elems[0].Int; len(v.Elems) > 1 {
			step := [][]byte{name, argv[1]}
			for _, arg := range v.Elems[1:] {
				step = append(step, arg.Str)
			}
			next = append(next, newCall(shard, kind, step))
		}
		return next, sum > 0, nil
	}, newCall(shard, kind, append([][]byte{name}, argv[1:]...)))
	return q.count(sum, err)
}
