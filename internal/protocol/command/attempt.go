package command

import "encoding/binary"

// An Attempt names one sending of an XREADGROUP from a router to a shard, so that the router can ask what it has delivered.
// It is the value of the option _ATTEMPT, with big-endian integers:
//
//	+-------------+------------+
//	| session u64 | serial u64 |
//	+-------------+------------+
type Attempt struct {
	// Session is random. It has one attempt at a time, and a further one only after the router has got the reply.
	Session uint64
	// Serial rises within a session, and is never zero. Serials are close to the time in nanoseconds, because a consumer
	// remembers only the greatest one that it has forgotten. A wrong clock can leave an outcome unknown, but never makes it wrong.
	Serial uint64
}

// AttemptBytes is the length of an encoded Attempt.
const AttemptBytes = 16

// AttemptOption is the word before an encoded Attempt. It must not be changed.
var AttemptOption = []byte("_ATTEMPT")

// IsZero reports whether a names no attempt.
func (a Attempt) IsZero() bool { return a.Serial == 0 }

// Append appends the encoded attempt to b.
func (a Attempt) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, a.Session)
	return binary.BigEndian.AppendUint64(b, a.Serial)
}

// parseAttempt returns the attempt in a word, or zero if the word is none.
func parseAttempt(word []byte) Attempt {
	if len(word) != AttemptBytes {
		return Attempt{}
	}
	return Attempt{Session: binary.BigEndian.Uint64(word), Serial: binary.BigEndian.Uint64(word[8:])}
}
