package router

import (
	"errors"
	"strconv"

	"millrace/command"
	"millrace/resp"
)

// inSteps reports whether a command names so many entry IDs that it is done in steps, and where
// they are. A malformed command is sent as a whole, because it is refused as a whole.
func (c *conn) inSteps(cmd *command.Command, argv [][]byte) (ids command.IDs, ok bool) {
	if cmd.IDs == nil || len(argv) <= c.r.lim.StepIDs {
		return ids, false
	}
	ids = cmd.IDs(argv)
	return ids, ids.To-ids.From > c.r.lim.StepIDs
}

// runIDsInSteps runs a command with many entry IDs in the writer. The shard gets Limits.StepIDs of
// them at a time, so that the commands of other clients run in between. For example, an XACK of
// 10,000 IDs is 50 records, none of which holds the shard for more than a few milliseconds. If a
// step fails after others were done, the reply is INDOUBT. It is the same once all steps are done if
// the replies of the steps are larger together than a client may get.
func (c *conn) runIDsInSteps(q *request, shard uint32, argv [][]byte, ids command.IDs) []byte {
	var sum int64
	var arrays [][]byte // the elements of all steps, encoded
	size, counts := 0, false
	for from := ids.From; from < ids.To; from += c.r.lim.StepIDs {
		to := min(from+c.r.lim.StepIDs, ids.To)
		step := append([][]byte(nil), argv[:ids.From]...)
		if ids.Count > 0 {
			step[ids.Count] = strconv.AppendInt(nil, int64(to-from), 10)
		}
		step = append(append(step, argv[from:to]...), argv[ids.To:]...)
		j, reply := q.ask(shard, kindOf(q.cmd), step, forever)
		switch {
		case errors.Is(j.res.Err, errOutput):
			size, arrays = c.r.outputHard()+1, nil // the remaining steps are done all the same
			continue
		case reply != nil:
			return failedStep(reply, from > ids.From)
		}
		reply = j.res.Reply
		if reply[0] == ':' {
			v, _, err := resp.ParseValue(reply)
			if err != nil {
				return errorReply(textInternal)
			}
			sum, counts = sum+v.Int, true
			continue
		}
		some, _, err := elements(reply)
		if err != nil {
			return errorReply(textInternal)
		}
		if size += len(reply); size > c.r.outputHard() {
			arrays = nil
			continue
		}
		arrays = append(arrays, some...)
	}
	if size > c.r.outputHard() {
		return errorReply(q.tooLarge())
	}
	if counts {
		return encode(resp.Int(sum), q.proto)
	}
	out := resp.AppendArrayLen(make([]byte, 0, size), len(arrays))
	for _, e := range arrays {
		out = append(out, e...)
	}
	return out
}

// failedStep returns the reply to a command of which one step has failed. The step's own error may
// say that nothing was done, which is wrong if earlier steps were.
func failedStep(reply []byte, begun bool) []byte {
	if begun {
		return errorReply(textInDoubt)
	}
	return reply
}

// runToEnd runs a command in the writer, again and again while it stops at the bound of one step. For
// example, an XTRIM with DELREF of 10,000 entries that are pending in three groups takes four steps.
func (c *conn) runToEnd(q *request, shard uint32, argv [][]byte) []byte {
	sum := int64(0)
	for {
		j, reply := q.ask(shard, kindOf(q.cmd), argv, forever)
		if reply != nil {
			return failedStep(reply, sum > 0)
		}
		v, _, err := resp.ParseValue(j.res.Reply)
		if err != nil || v.Kind != resp.KindInt {
			return errorReply(textInternal)
		}
		if sum += v.Int; !q.cmd.GoesOn(argv, v.Int) {
			return encode(resp.Int(sum), q.proto)
		}
	}
}

// runSteps runs a command in the writer, as the steps that command.Command.Step describes. For example, a
// ZREMRANGEBYSCORE of 50,000 members takes five.
func runSteps(q *request, shard uint32, argv [][]byte) []byte {
	name, key := []byte(q.cmd.Step.Name), argv[1]
	step, sum := append([][]byte{name}, argv[1:]...), int64(0)
	for {
		j, reply := q.ask(shard, kindOf(q.cmd), step, forever)
		if reply != nil {
			return failedStep(reply, sum > 0)
		}
		v, _, err := resp.ParseValue(j.res.Reply)
		if err != nil || len(v.Elems) == 0 {
			return errorReply(textInternal)
		}
		if sum += v.Elems[0].Int; len(v.Elems) == 1 {
			return encode(resp.Int(sum), q.proto)
		}
		step = [][]byte{name, key}
		for _, word := range v.Elems[1:] {
			step = append(step, word.Str)
		}
	}
}
