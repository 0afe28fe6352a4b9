package router

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"millrace/call"
	"millrace/internal/format/op"
	"millrace/resp"
)

// subcall is the part of a command for one shard.
type subcall struct {
	shard uint32
	argv  [][]byte
}

// runSum runs DEL, UNLINK, EXISTS or TOUCH. Each shard counts its own keys, and the sum is
// the reply. Only one key is atomic. If a shard fails, the other shards have done their
// parts, and the reply is the error of the first failed shard in the order of the keys.
func runSum(c *conn, q *request, argv [][]byte) {
	calls, _, refusal := c.r.split(argv, 1)
	switch {
	case refusal != "":
		c.refuse(q, refusal)
	case len(argv)-1 > c.r.lim.StepKeys || q.writes() && c.namesPartitioned(argv[1:]):
		c.serially(q, func() []byte { return c.sumInSteps(q, calls, 0) })
	case len(calls) == 1:
		c.single(q, calls[0].shard, kindOf(q.cmd), argv)
	default:
		if q.writes() {
			q.again = deleteRest(q, calls)
		}
		c.spread(q, kindOf(q.cmd), calls, buildSum)
	}
}

// sumInSteps runs a command like DEL with many keys in the writer. Each shard gets Limits.StepKeys
// of its keys at a time, so that the commands of other clients run in between. For example, a DEL of
// 300,000 keys of one slot is 300 records, none of which holds the shard for more than a few
// milliseconds. If a step of a DEL fails after others were done, the reply is INDOUBT. The count begins at sum.
func (c *conn) sumInSteps(q *request, calls []subcall, sum int64) []byte {
	for from, left := 1, true; left; from += c.r.lim.StepKeys {
		left = false
		var list []*serialJob
		for i := range calls {
			argv := calls[i].argv
			if from >= len(argv) {
				continue
			}
			to := min(from+c.r.lim.StepKeys, len(argv))
			list = append(list, q.serialJob(calls[i].shard, kindOf(q.cmd), append(argv[:1:1], argv[from:to]...)))
			left = left || to < len(argv)
		}
		if !c.pipe.await(list, forever) {
			return nobody
		}
		q.deleteRefused(list)
		reply := firstFailure(list)
		for _, j := range list {
			if v, _, err := resp.ParseValue(j.res.Reply); err == nil && v.Kind == resp.KindInt {
				sum += v.Int
			} else if reply == nil {
				return errorReply(textInternal)
			}
		}
		if reply != nil {
			return failedStep(reply, kindOf(q.cmd) == call.Write && sum > 0)
		}
	}
	return encode(resp.Int(sum), q.proto)
}

// runMGet runs MGET, whose reply is an array with an element for each key, in the order of
// the keys. Only one key is atomic.
func runMGet(c *conn, q *request, argv [][]byte) {
	calls, of, refusal := c.r.split(argv, 1)
	switch {
	case refusal != "":
		c.refuse(q, refusal)
	case len(calls) == 1:
		c.single(q, calls[0].shard, kindOf(q.cmd), argv)
	case len(argv)-1 > c.r.lim.FanOut:
		c.refuse(q, textWide(c.r.lim.FanOut))
	default:
		c.spread(q, kindOf(q.cmd), calls, func(q *request) []byte { return buildInOrder(q, of) })
	}
}

// split makes one call for each shard, with its keys of argv. The keys are the words from
// first on. Element i of the result of is the index of the call with key i. For example,
// with a and c on one shard, MGET a b c becomes the calls MGET a c and MGET b, and of is
// 0, 1, 0.
func (r *Router) split(argv [][]byte, first int) (calls []subcall, of []int, refusal string) {
	at := make(map[uint32]int)
	of = make([]int, 0, len(argv)-first)
	for _, key := range argv[first:] {
		shard, refusal := r.locate(key)
		if refusal != "" {
			return nil, nil, refusal
		}
		i, ok := at[shard]
		if !ok {
			i = len(calls)
			at[shard] = i
			calls = append(calls, subcall{shard, append([][]byte(nil), argv[:first]...)})
		}
		calls[i].argv = append(calls[i].argv, key)
		of = append(of, i)
	}
	return calls, of, ""
}

// DBSIZE is the sum over all shards that the connection sees.
func runDBSize(c *conn, q *request, _ [][]byte) {
	calls, refusal := c.scope.seenShards(op.DBSize())
	if refusal != "" {
		c.refuse(q, refusal)
		return
	}
	c.spread(q, call.Read, calls, buildSum)
}

// spread sends parts of q to shards. build makes the reply from their answers. Without any
// call, build gets no parts and makes the reply at once.
func (c *conn) spread(q *request, kind call.Kind, calls []subcall, build func(*request) []byte) {
	if len(calls) == 0 {
		c.answerBytes(q, build(q))
		return
	}
	q.build = build
	q.parts = make([]part, len(calls))
	q.spread = make([]job, len(calls))
	q.waiting = len(calls)
	for i, sub := range calls {
		q.spread[i].set(i, sub.shard, kind, sub.argv)
	}
	c.launch(q)
}

// buildSum answers the sum of the parts' numbers.
func buildSum(q *request) []byte {
	sum, reply := sumOf(q)
	if reply != nil {
		return reply
	}
	return encode(resp.Int(sum), q.proto)
}

// sumOf adds up the numbers of the parts. reply is the first error, nil if there is none. If
// other parts have changed something, the reply does not say that nothing was done.
func sumOf(q *request) (sum int64, reply []byte) {
	kind := kindOf(q.cmd)
	for _, p := range q.parts {
		if failed := failure(kind, p); failed != nil {
			if reply == nil || errors.Is(p.err, call.ErrInDoubt) {
				reply = failed
			}
			continue
		}
		v, _, err := resp.ParseValue(p.reply)
		if err != nil || v.Kind != resp.KindInt {
			return 0, errorReply(textInternal)
		}
		sum += v.Int
	}
	if reply != nil {
		return 0, failedStep(reply, kind == call.Write && sum > 0)
	}
	return sum, nil
}

// buildInOrder makes one array from the elements of the parts' arrays. Element i comes
// from part of[i].
func buildInOrder(q *request, of []int) []byte {
	size := 0
	left := make([][][]byte, len(q.parts))
	for i, p := range q.parts {
		if reply := failure(kindOf(q.cmd), p); reply != nil {
			return reply
		}
		var err error
		if left[i], _, err = elements(p.reply); err != nil {
			return errorReply(textInternal)
		}
		size += len(p.reply)
	}
	out := resp.AppendArrayLen(make([]byte, 0, size), len(of))
	for _, i := range of {
		if len(left[i]) == 0 {
			return errorReply(textInternal)
		}
		out = append(out, left[i][0]...)
		left[i] = left[i][1:]
	}
	return out
}

// failure returns the error reply of a part, nil if the part has a proper answer.
func failure(kind call.Kind, p part) []byte {
	switch {
	case p.err != nil:
		return errorReply(errorText(kind, p.err))
	case len(p.reply) == 0:
		return errorReply(textInternal)
	case p.reply[0] == '-':
		return p.reply
	}
	return nil
}

// errShape is the error for an answer that has not the shape of its command's replies.
var errShape = errors.New("router: reply of another shape")

// elements returns the encoded elements of an encoded array, or the encoded pairs of an
// encoded map; nil for a null. keys holds the first value of each pair, in a map as well
// as in an array of pairs. For example, the reply to an XREAD has the streams as pairs of
// a name and entries, so keys are the names. The values are not decoded, because a decoded
// reply of many small values takes ten times the memory.
func elements(b []byte) (raw [][]byte, keys [][]byte, err error) {
	if isNull(b) {
		return nil, nil, nil
	}
	n, rest, err := openArray(b)
	if err != nil {
		return nil, nil, err
	}
	step := 1
	if b[0] == '%' {
		step = 2
	}
	if room := min(n, len(rest)/len("_\r\n")); room > 0 { // no element is shorter
		raw, keys = make([][]byte, 0, room), make([][]byte, 0, room)
	}
	for range n {
		size := 0
		for range step {
			var f resp.Framer
			used, done, err := f.Next(rest[size:])
			if err != nil || !done {
				return nil, nil, errors.Join(errShape, err)
			}
			size += used
		}
		key, err := firstOf(rest[:size])
		if err != nil {
			return nil, nil, err
		}
		raw, keys = append(raw, rest[:size]), append(keys, key)
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return nil, nil, fmt.Errorf("%w: %d bytes follow it", errShape, len(rest))
	}
	return raw, keys, nil
}

// openArray returns the number of elements of the array, or of pairs of the map, at the start of
// b, and the bytes after its first line.
func openArray(b []byte) (n int, rest []byte, err error) {
	if len(b) == 0 || b[0] != '*' && b[0] != '%' {
		return 0, nil, errShape
	}
	line, rest, ok := bytes.Cut(b[1:], []byte("\r\n"))
	if n, err = strconv.Atoi(string(line)); err != nil || !ok || n < 0 {
		return 0, nil, errShape
	}
	return n, rest, nil
}

// firstOf returns the bytes of the string at the start of b, or of the first element if b starts
// with an array. It returns nil for other values.
func firstOf(b []byte) ([]byte, error) {
	if b[0] == '*' {
		n, rest, err := openArray(b)
		if err != nil || n == 0 {
			return nil, nil //nolint:nilerr // a null array has no first element
		}
		b = rest
	}
	if b[0] == '*' || b[0] == '%' || b[0] == '~' {
		return nil, nil
	}
	v, _, err := resp.ParseValue(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errShape, err)
	}
	return v.Str, nil
}
