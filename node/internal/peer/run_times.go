package peer

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"millrace/internal/base/timing"
	"millrace/internal/protocol/call"
)

// A reply may begin with the microseconds that the shard has worked for each reply of the call:
//
//	| 254 | n u32 | n × micros u32 | the reply, with its own code |

// runTimes is the timing.Recorder of a call from another node. The zero value records nothing.
type runTimes struct {
	micros []atomic.Uint32  // by reply
	one    [1]atomic.Uint32 // the array under micros for a single reply
}

// watch makes t record the times of c.
func (t *runTimes) watch(c *call.Call) {
	t.micros = t.one[:]
	if n := len(c.Cmds); n > 1 && !c.Multi {
		t.micros = make([]atomic.Uint32, n)
	}
}

// Ran implements timing.Recorder.
func (t *runTimes) Ran(i int, micros uint32) {
	if i < len(t.micros) {
		t.micros[i].Add(micros)
	}
}

// prefix returns f, which is the frame of the reply res, with the recorded times if it has room for them.
func (t *runTimes) prefix(f outFrame, res *call.Result) outFrame {
	size := f.size + 1 + 4 + 4*len(t.micros)
	if len(t.micros) == 0 || size > maxReplyPayload {
		return f
	}
	return outFrame{typ: f.typ, shard: f.shard, request: f.request, size: size,
		payload: func(b []byte) []byte { return appendResult(t.append(b), res) }}
}

func (t *runTimes) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(append(b, codeRunTimes), uint32(len(t.micros)))
	for i := range t.micros {
		b = binary.BigEndian.AppendUint32(b, t.micros[i].Load())
	}
	return b
}

// takeRunTimes reports the times at the start of a reply to the sender of c, and returns the rest of the reply.
// It returns a malformed payload as it is, which decodeResult then refuses.
func takeRunTimes(payload []byte, c *call.Call) []byte {
	if len(payload) < 1+4 || payload[0] != codeRunTimes {
		return payload
	}
	n, rest := uint64(binary.BigEndian.Uint32(payload[1:])), payload[1+4:]
	if n > uint64(len(c.Cmds)) || 4*n > uint64(len(rest)) {
		return payload
	}
	for i := range int(n) {
		timing.Report(c.Tag, i, time.Duration(binary.BigEndian.Uint32(rest[4*i:]))*time.Microsecond)
	}
	return rest[4*n:]
}
