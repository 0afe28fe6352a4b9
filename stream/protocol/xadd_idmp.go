package protocol

import (
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The bounds of the settings for idempotent producers.
const (
	MinIDMPSeconds, MaxIDMPSeconds = 1, 86400
	MinIDMPSize, MaxIDMPSize       = 1, 10000
)

// Refusals of idempotent IDs.
var (
	errIDMPTwice   = resp.Err("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
	errIDMPNoPID   = resp.Err("ERR syntax error, IDMP requires a non-empty producer ID")
	errIDMPNoIID   = resp.Err("ERR syntax error, IDMP requires a non-empty idempotent ID")
	errIDMPAutoPID = resp.Err("ERR syntax error, IDMPAUTO requires a non-empty producer ID")
	errIDMPOnlyNew = resp.Err("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
)

// idempotency reads IDMP or IDMPAUTO at argv[i] and returns the index of its last word, or
// i-1 when there is neither.
func (a *AddArgs) idempotency(argv [][]byte, i int) (int, *resp.Value) {
	more := len(argv) - 1 - i
	auto := command.IsWord(argv[i], "IDMPAUTO")
	switch {
	case auto && more >= 1 || command.IsWord(argv[i], "IDMP") && more >= 2:
	default:
		return i - 1, nil
	}
	if a.PID != nil {
		return i, &errIDMPTwice
	}
	a.PID, a.autoIID = argv[i+1], auto
	switch {
	case len(a.PID) == 0 && auto:
		return i, &errIDMPAutoPID
	case len(a.PID) == 0:
		return i, &errIDMPNoPID
	case !auto:
		a.iid = argv[i+2]
		if len(a.iid) == 0 {
			return i, &errIDMPNoIID
		}
		i++
	}
	return i + 1, nil
}

// IdempotentID returns the idempotent ID. With IDMPAUTO it is computed.
func (a *AddArgs) IdempotentID() []byte {
	if !a.autoIID || a.iid != nil {
		return a.iid
	}
	a.iid = AutoIID(a.Words)
	if a.TimedIID {
		option := byte('A')
		if a.Delay.relative {
			option = 'D'
		}
		a.iid = binary.BigEndian.AppendUint64(append(a.iid, option), uint64(a.Delay.ms))
	}
	return a.iid
}

// HasTimedIID reports whether DELAY or AT is a part of the idempotent ID. With the value 0, they change nothing.
func (a *AddArgs) HasTimedIID(featureLevel uint8) bool {
	return a.autoIID && a.Delay.ms > 0 && featureLevel >= level.AutoIDsHaveTimes
}

// AutoIID returns the idempotent ID that IDMPAUTO gives an entry: a hash of its fields and
// values that does not depend on the order of the fields. It is the same as in Redis, so that
// it is still known after DUMP and RESTORE. The rule is that of createIdempotencyHash in redis
// src/t_stream.c.
func AutoIID(words [][]byte) []byte {
	var sum, xor xxh3.Uint128 // of the pairs' hashes, each half by itself
	var buf []byte
	for i := 0; i+1 < len(words); i += 2 {
		buf = binary.LittleEndian.AppendUint64(append(buf[:0], words[i]...), uint64(len(words[i])))
		buf = append(buf, words[i+1]...)
		pair := xxh3.Hash128(buf)
		sum.Lo, sum.Hi = sum.Lo+pair.Lo, sum.Hi+pair.Hi
		xor.Lo, xor.Hi = xor.Lo^pair.Lo, xor.Hi^pair.Hi
	}
	out := binary.LittleEndian.AppendUint64(nil, sum.Lo^bits.RotateLeft64(xor.Hi, 1))
	return binary.LittleEndian.AppendUint64(out, sum.Hi^bits.RotateLeft64(xor.Lo, 1))
}
