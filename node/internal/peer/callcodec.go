package peer

import (
	"encoding/binary"
	"errors"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/protocol/call"
)

// The payloads of calls, replies and probes. A call's shard is in the head of its frame.
//
//	call   | Term u64 | Kind u8 | flags u8 | Proto u8 | TimeoutMS u32 | Lane u32 | BlockMS u64 | n u32 | n × command |
//	command| m u32 | m × word b32 |
//	reply  | code u8 | then, by code: |
//	           0 reply bytes
//	           1 not the leader: Term u64 | Leader b8
//	           2… one of errorCodes: error text, for humans to read
//	           254 run times, and then a reply; see run_times.go
//	           255 replies to several commands: n u32 | n × end u32 | reply bytes
//	probe  | n u16 | n × shard u32 |
//	answer | n u16 | n × ( hosted u8 | draining u8 | activity u8 | Term u64 | LastIndex u64 | Applied u64 | Leader b8 ) |
//
// activity is 1 for Halted. From level 4 on, it is 2 for Working.
//
// Flag 1 is Multi. With flag 2, | TraceID 16 | SpanID 8 | stands before n.
// With flag 4, from level 3 on, a request ID follows that: | Term u64 | Sender u64 | Serial u64 |.
// From level 5 on, the flags 8 and 16 are the two bits of UserStage.

const callFixed = 8 + 1 + 1 + 1 + 4 + 4 + 8 + 4

const (
	flagMulti = 1
	flagTrace = 2

	flagRequestID = 4
	requestIDSize = 3 * 8

	stageShift = 3
	stageFlags = 3 << stageShift
)

const (
	codeReply     = 0
	codeNotLeader = 1
	codeRunTimes  = 254 // this one and the next are above all errorCodes
	codeReplies   = 255
)

// errorCodes lists the errors that have a code of their own. A code is never reused.
var errorCodes = [...]error{
	2: call.ErrOverloaded,
	3: call.ErrTimeout,
	4: call.ErrStopping,
	5: call.ErrNoShard,
	6: call.ErrNotSent,
	7: call.ErrTooLarge,
	8: call.ErrInDoubt,
	9: call.ErrCanceled,

	10: call.ErrNoSpace,
	11: call.ErrMoved,
	12: call.ErrCold, // only at feature level 3
}

// callSize returns the length of a call's payload.
func callSize(c *call.Call) int {
	n := callFixed
	if t := c.Trace; t != nil {
		n += len(t.TraceID) + len(t.SpanID)
	}
	if c.RequestID != nil {
		n += requestIDSize
	}
	for _, cmd := range c.Cmds {
		n += 4
		for _, w := range cmd {
			n += 4 + len(w)
		}
	}
	return n
}

func appendCall(b []byte, c *call.Call) []byte {
	b = binary.BigEndian.AppendUint64(b, c.Term)
	flags := c.UserStage << stageShift & stageFlags
	if c.Multi {
		flags |= flagMulti
	}
	if c.Trace != nil {
		flags |= flagTrace
	}
	if c.RequestID != nil {
		flags |= flagRequestID
	}
	b = append(b, byte(c.Kind), flags, c.Proto)
	b = binary.BigEndian.AppendUint32(b, c.TimeoutMS)
	b = binary.BigEndian.AppendUint32(b, c.Lane)
	b = binary.BigEndian.AppendUint64(b, c.BlockMS)
	if t := c.Trace; t != nil {
		b = append(append(b, t.TraceID[:]...), t.SpanID[:]...)
	}
	if r := c.RequestID; r != nil {
		b = binary.BigEndian.AppendUint64(b, r.Term)
		b = binary.BigEndian.AppendUint64(b, r.Sender)
		b = binary.BigEndian.AppendUint64(b, r.Serial)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.Cmds)))
	for _, cmd := range c.Cmds {
		b = binary.BigEndian.AppendUint32(b, uint32(len(cmd)))
		for _, w := range cmd {
			b = appendBytes32(b, w)
		}
	}
	return b
}

// callKind reads only the kind of a call, which decides in which memory the call is
// kept. It returns 0 for a payload that is too short.
func callKind(payload []byte) call.Kind {
	if len(payload) < callFixed {
		return 0
	}
	return call.Kind(payload[8])
}

// decodeCall fills c from payload. The words of c are slices of payload; the lists of
// commands and of words come from the arena words.
func decodeCall(c *call.Call, payload []byte, words *wordArena) error {
	r := newReader(payload)
	c.Term = r.U64()
	c.Kind = call.Kind(r.U8())
	flags := r.U8()
	c.Proto = r.U8()
	c.TimeoutMS = r.U32()
	c.Lane = r.U32()
	c.BlockMS = r.U64()
	c.Multi, c.UserStage = flags&flagMulti != 0, flags&stageFlags>>stageShift
	if flags&flagTrace != 0 {
		t := new(call.Trace)
		copy(t.TraceID[:], r.Take(uint64(len(t.TraceID))))
		copy(t.SpanID[:], r.Take(uint64(len(t.SpanID))))
		c.Trace = t
	}
	if flags&flagRequestID != 0 {
		c.RequestID = &call.RequestID{Term: r.U64(), Sender: r.U64(), Serial: r.U64()}
		r.Require(c.Kind == call.Write || c.Kind == call.Read)
	}
	if c.Kind < call.Read || c.Kind > call.Follow || flags&^(flagMulti|flagTrace|flagRequestID|stageFlags) != 0 || c.Proto != 2 && c.Proto != 3 {
		r.Bad = true
	}
	n := int(r.U32())
	if n > len(r.Rest)/4 { // every command takes at least the 4 bytes of its word count
		r.Bad = true
	}
	if r.Bad {
		return r.done("a call")
	}
	c.Cmds = cut(&words.cs, words.chunk, n)
	for i := range c.Cmds {
		m := int(r.U32())
		if m > len(r.Rest)/4 { // every word takes at least the 4 bytes of its length
			r.Bad = true
			break
		}
		cmd := cut(&words.ws, words.chunk, m)
		for j := range cmd {
			cmd[j] = r.Take(uint64(r.U32())) // an empty word is not nil
		}
		c.Cmds[i] = cmd
	}
	return r.done("a call")
}

// wordArena cuts small slices from large allocations, so that decoding a call needs
// few allocations. A chunk is freed when none of its slices is in use any more. The
// zero wordArena makes one allocation for each slice.
type wordArena struct {
	chunk int // words, or commands, in one allocation
	ws    [][]byte
	cs    [][][]byte
}

// arenaWords is the chunk of a connection's arena.
const arenaWords = 512

// cut returns n elements of free, which it replaces by a new chunk if they are not there.
func cut[T any](free *[]T, chunk, n int) []T {
	if n > chunk/4 {
		return make([]T, n)
	}
	if n > len(*free) {
		*free = make([]T, chunk)
	}
	s := (*free)[:n:n]
	*free = (*free)[n:]
	return s
}

// byteArena cuts copies of small byte slices from large allocations, as wordArena does
// with words. The zero byteArena is ready to use.
type byteArena struct{ rest []byte }

// arenaBytes is the size of one allocation. A single byte in use keeps as many from
// being freed.
const arenaBytes = 32 << 10

func (a *byteArena) copy(b []byte) []byte {
	n := len(b)
	if n > arenaBytes/8 {
		return append(make([]byte, 0, n), b...)
	}
	if n > len(a.rest) {
		a.rest = make([]byte, arenaBytes)
	}
	s := a.rest[:n:n]
	a.rest = a.rest[n:]
	copy(s, b)
	return s
}

// replySize returns the expected length of a reply's payload.
func replySize(res *call.Result) int {
	if res.Err != nil {
		return 1 + maxErrorText
	}
	return 1 + 4 + 4*len(res.Ends) + len(res.Reply)
}

func appendResult(b []byte, res *call.Result) []byte {
	switch {
	case res.Err != nil:
	case res.Ends == nil:
		b = append(b, codeReply)
		return wire.Append(b, res.Reply)
	default:
		b = append(b, codeReplies)
		b = binary.BigEndian.AppendUint32(b, uint32(len(res.Ends)))
		for _, end := range res.Ends {
			b = binary.BigEndian.AppendUint32(b, uint32(end))
		}
		return wire.Append(b, res.Reply)
	}
	if nl, ok := errors.AsType[*call.NotLeader](res.Err); ok {
		b = append(b, codeNotLeader)
		b = binary.BigEndian.AppendUint64(b, nl.Term)
		return appendBytes8(b, nl.Leader)
	}
	text := res.Err.Error()
	text = text[:min(len(text), maxErrorText-1)]
	for code, known := range errorCodes {
		if known != nil && errors.Is(res.Err, known) {
			return append(append(b, byte(code)), text...)
		}
	}
	// An error without a code does not show that nothing was done.
	return append(append(b, codeOf(call.ErrInDoubt)), text...)
}

// codeOf returns the code of one of errorCodes.
func codeOf(err error) byte {
	for code, known := range errorCodes {
		if known == err { //nolint:errorlint // the table's own values
			return byte(code)
		}
	}
	panic("peer: error without a code: " + err.Error())
}

// decodeResult reads a reply. The reply bytes are copied into a; if a is nil they
// remain a slice of payload.
func decodeResult(payload []byte, a *byteArena) (call.Result, error) {
	if len(payload) == 0 {
		return call.Result{}, fmt.Errorf("%w: an empty reply", ErrMalformed)
	}
	code, rest := payload[0], payload[1:]
	switch {
	case code == codeReply:
		if a != nil {
			rest = a.copy(rest)
		}
		return call.Result{Reply: rest}, nil
	case code == codeReplies:
		return decodeReplies(rest, a)
	case code == codeNotLeader:
		r := newReader(rest)
		nl := &call.NotLeader{Term: r.U64(), Leader: r.str8()}
		return call.Result{Err: nl}, r.done("a reply")
	case int(code) < len(errorCodes) && errorCodes[code] != nil:
		base := errorCodes[code]
		if len(rest) == 0 || string(rest) == base.Error() {
			return call.Result{Err: base}, nil
		}
		return call.Result{Err: fmt.Errorf("%w (%s)", base, rest)}, nil
	}
	return call.Result{}, fmt.Errorf("%w: reply code %d", ErrMalformed, code)
}

// decodeReplies reads the replies to several commands. Each ends behind the one before.
func decodeReplies(payload []byte, a *byteArena) (call.Result, error) {
	r := newReader(payload)
	n := int(r.U32())
	if n > len(r.Rest)/4 {
		r.Bad = true
		return call.Result{}, r.done("replies")
	}
	ends := make([]int, n)
	last := 0
	for i := range ends {
		ends[i] = int(r.U32())
		r.Bad = r.Bad || ends[i] <= last
		last = ends[i]
	}
	reply := r.Take(uint64(len(r.Rest)))
	if r.Bad || last != len(reply) {
		r.Bad = true
		return call.Result{}, r.done("replies")
	}
	if a != nil {
		reply = a.copy(reply)
	}
	return call.Result{Reply: reply, Ends: ends}, nil
}

// maxProbeShards is the largest number of probes in a frame.
const maxProbeShards = 1024

func appendProbe(b []byte, shards []uint32) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(shards)))
	for _, s := range shards {
		b = binary.BigEndian.AppendUint32(b, s)
	}
	return b
}

func decodeProbe(payload []byte) ([]uint32, error) {
	r := newReader(payload)
	n := int(r.U16())
	if n > maxProbeShards || n > len(r.Rest)/4 {
		r.Bad = true
		return nil, r.done("a probe")
	}
	shards := make([]uint32, n)
	for i := range shards {
		shards[i] = r.U32()
	}
	return shards, r.done("a probe")
}

// minProbeAnswer is the size of the answer for one shard, without the ID of its leader.
const minProbeAnswer = 28

const (
	activityHalted  = 1
	activityWorking = 2
)

func activityOf(p *call.Probe) byte {
	switch {
	case p.Halted:
		return activityHalted
	case p.Working:
		return activityWorking
	}
	return 0
}

func appendProbes(b []byte, ps []call.Probe) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(ps)))
	for i := range ps {
		p := &ps[i]
		b = wire.AppendBool(b, p.Hosted)
		b = wire.AppendBool(b, p.Draining)
		b = append(b, activityOf(p))
		b = binary.BigEndian.AppendUint64(b, p.Term)
		b = binary.BigEndian.AppendUint64(b, p.LastIndex)
		b = binary.BigEndian.AppendUint64(b, p.Applied)
		b = appendBytes8(b, p.Leader[:min(len(p.Leader), maxNodeID)])
	}
	return b
}

func decodeProbes(payload []byte) ([]call.Probe, error) {
	r := newReader(payload)
	n := int(r.U16())
	if n > maxProbeShards || n > len(r.Rest)/minProbeAnswer {
		r.Bad = true
		return nil, r.done("a probe's answer")
	}
	ps := make([]call.Probe, n)
	for i := range ps {
		hosted, draining, activity := r.Bool(), r.Bool(), r.U8()
		r.Require(activity <= activityWorking)
		ps[i] = call.Probe{
			Hosted: hosted, Draining: draining, Halted: activity == activityHalted, Working: activity == activityWorking,
			Term: r.U64(), LastIndex: r.U64(), Applied: r.U64(), Leader: r.str8(),
		}
	}
	return ps, r.done("a probe's answer")
}
