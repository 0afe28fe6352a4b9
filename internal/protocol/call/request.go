package call

// A RequestID names one attempt of a Write, so that its sender can learn the outcome after ErrInDoubt.
// The record of the Write carries the request ID, and every replica keeps the reply for a while.
//
// A Read with a RequestID is an inquiry. The leader runs none of its commands, and replies with a Verdict.
// While it still leads in the request ID's term and has not applied the Write, it answers ErrTimeout.
type RequestID struct {
	Term   uint64 // of the Write
	Sender uint64 // random, for each process
	// Serial rises with each attempt of a sender. Serials are close to the time in nanoseconds, because a replica
	// remembers only the greatest one that it has dropped. A wrong clock causes Forgotten, but no wrong verdict.
	Serial uint64
}

// Verdict is the first byte of the reply to an inquiry.
type Verdict byte

const (
	// Applied says that the Write was done. Its reply follows.
	Applied Verdict = 'a'
	// NeverApplied says that the Write was not done, and never will be.
	NeverApplied Verdict = 'n'
	// Forgotten says that the leader cannot tell.
	Forgotten Verdict = 'f'
)
