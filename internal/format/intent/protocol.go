package intent

import (
	"strconv"

	"millrace/internal/kv"
	"millrace/resp"
)

// The commands of the protocol. Each has the words
//
//	NAME slot causeMS payload [word …]
//
// and goes to the shard that has the slot. It has no keys, so nothing that befalls a key can refuse it. causeMS is the
// cut time of the step that it follows; package txn defines that. A shard whose cut time is lower answers [NotYet], so that a backup, which
// cuts all shards at one time, never holds a step without its cause. The reply is an [Answer], or an error.
const (
	// CmdBegin commits the Intent in the payload. It answers the ID, and the intent's time is that of the answer.
	// An intent with Keys needs level 7. Its command ends the call that runs the coordinator's own commands, and a refusal undoes
	// them. The answer also has the IDs of After.
	CmdBegin = "_BEGIN"
	// CmdDeliver runs the Delivery in the payload, unless it has run. It answers the replies, one after another, in RESP2.
	// From level 4 on, further words are the TIERLOST replies to earlier tries. A command that needs such a block gets that reply.
	CmdDeliver = "_DELIVER"
	// CmdEnd deletes the intent with the ID in the payload, and runs its Then with the further words. It answers
	// Then's reply in RESP3.
	CmdEnd = "_END"
	// CmdForget deletes the receipts in the section of the slot that lie below the floors in the payload.
	CmdForget = "_FORGET"
	// CmdRehearse runs the commands of the Delivery in the payload and undoes them, so that the leader loads their cold
	// blocks. It needs level 4.
	CmdRehearse = "_REHEARSE"

	// CmdMayMiss reads whether the commands of the Delivery in the payload may need cold blocks. If so, the answer
	// has a payload. It needs level 4.
	CmdMayMiss = "_MAYMISS"
	// CmdRoom reads whether the shard would take a part now. A leader without disk room refuses it like a write.
	// Further words name the streams to which the part adds entries.
	CmdRoom = "_ROOM"
	// CmdAbandoned reads the IDs of the intents that the leader should drive, after the ID in the payload, if there is one.
	// With a further word, it reads those of all open intents.
	CmdAbandoned = "_ABANDONED"
	// CmdLoad reads the intent with the ID in the payload.
	CmdLoad = "_LOADINTENT"
	// CmdFloors reads the floor of each section that has had intents: an ID below which all have ended.
	CmdFloors = "_FLOORS"
	// CmdReceipts reads which receipts the shard keeps, as pairs of IDs. The first ID of a pair has the home of a section,
	// and the second is the floor that this section knows of a coordinator, from which on it has receipts.
	CmdReceipts = "_RECEIPTS"
)

// CmdSettled is a guard at the head of a transaction that one shard runs without an intent. It answers null if
// one of the keys that follow it has an open intent, which the transaction must not overtake. It needs level 7.
const CmdSettled = "_SETTLED"

// HeadWords is the number of words up to and with the payload.
const HeadWords = 4

// Command returns the words of a command of the protocol.
func Command(name string, slot uint16, causeMS int64, payload []byte) [][]byte {
	return [][]byte{[]byte(name), strconv.AppendUint(nil, uint64(slot), 10), strconv.AppendInt(nil, causeMS, 10), payload}
}

// Address returns the slot and the time of the cause of a command of the protocol. For other commands
// ok is false, which takes a few comparisons.
func Address(argv [][]byte) (slot uint16, causeMS int64, ok bool) {
	if len(argv) < HeadWords || len(argv[0]) == 0 || argv[0][0] != '_' {
		return 0, 0, false
	}
	switch string(argv[0]) {
	case CmdBegin, CmdDeliver, CmdEnd, CmdForget, CmdRoom, CmdAbandoned, CmdLoad, CmdFloors, CmdReceipts, CmdRehearse, CmdMayMiss:
	default:
		return 0, 0, false
	}
	n, errSlot := strconv.ParseUint(string(argv[1]), 10, 16)
	causeMS, errCause := strconv.ParseInt(string(argv[2]), 10, 64)
	return uint16(n), causeMS, errSlot == nil && errCause == nil && n < kv.Slots
}

// Status says how far a shard has come with a command.
type Status int64

// The statuses. Their numbers travel between nodes.
const (
	// Done says that the command is complete, now or since earlier.
	Done Status = iota
	// More says that the command has reached the bound of one step. The next call goes on.
	More
	// NotYet says that nothing was done, because the shard's cut time is below that of the cause, or a stream is changing.
	NotYet
	// Forgotten says that the intent has ended, and that its answers are gone.
	Forgotten
)

// Answer is the reply to a command of the protocol.
type Answer struct {
	Status  Status
	NowMS   int64 // the shard's cut time
	Payload []byte
}

// Value returns a as an array of its three fields.
func (a Answer) Value() resp.Value {
	return resp.Array(resp.Int(int64(a.Status)), resp.Int(a.NowMS), resp.Bulk(a.Payload))
}

// AnswerIn reads the result of [Answer.Value].
func AnswerIn(v resp.Value) (Answer, error) {
	e := v.Elems
	if len(e) != 3 || e[0].Kind != resp.KindInt || e[1].Kind != resp.KindInt || e[2].Kind != resp.KindBulk {
		return Answer{}, ErrFormat
	}
	return Answer{Status(e[0].Int), e[1].Int, e[2].Str}, nil
}

const wordBegun = "_INTENT"

// Begun returns the reply of a command that has committed an encoded intent, which its caller should drive.
func Begun(encoded []byte) resp.Value { return resp.Array(resp.Simple(wordBegun), resp.Bulk(encoded)) }

// BegunIn returns the encoded intent in a reply of [Begun]. For other replies ok is false.
func BegunIn(v resp.Value) (encoded []byte, ok bool) {
	if len(v.Elems) != 2 || v.Elems[0].Kind != resp.KindSimple || string(v.Elems[0].Str) != wordBegun {
		return nil, false
	}
	return v.Elems[1].Str, true
}

// SameAs begins an error among the replies of a part that stands for an earlier one, whose index follows. A
// redirect holds a whole layout, and thousands of commands may get the same.
const SameAs = "_SAMEAS "

// seqShift is the number of low bits of a Seq that count within a millisecond.
const seqShift = 16

// FirstSeq returns the lowest Seq of an intent that is committed at nowMS. Because the numbers follow the time, a
// shard that has lost its newest records in a recovery does not use them again.
func FirstSeq(nowMS int64) uint64 { return uint64(max(nowMS, 0)) << seqShift }

// TimeOf returns the time at which the intent with a Seq was committed.
func TimeOf(seq uint64) (ms int64) { return int64(seq >> seqShift) }
