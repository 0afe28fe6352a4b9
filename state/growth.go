package state

import (
	"github.com/zeebo/xxh3"

	"millrace/internal/format/growth"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

var errGrowth = resp.Err("NOSPACE The disks are nearly full, and the result is too large. The command was not done.")

// LimitGrowth sets the limit that the leader has written into the call that s applies next.
func (s *State) LimitGrowth(l growth.Limit) { s.growthLimit = l }

// Growth returns the report of the last call of Apply.
func (s *State) Growth() growth.Report { return s.growth }

// noteGrowth counts the bytes that a command which needs room has written. before is tx.Written at its start.
//
// No single count sees all writes: the meter runs only in some calls and leaves out streams, and most commands do not pay
// for a value that is among their arguments. So the largest count stands for the command. All are the same on every replica.
func (tx *call) noteGrowth(argv [][]byte, before keyspace.Written) {
	written := max(tx.Written.Paid-before.Paid, tx.Written.Metered-before.Metered)
	replaced := tx.Written.Replaced - before.Replaced // APPEND and PFADD write the whole string again
	tx.added += max(argBytes(argv), written-replaced)
}

func argBytes(argv [][]byte) (n int) {
	for _, arg := range argv {
		n += len(arg)
	}
	return n
}

const (
	// moveFactor times the removed bytes count as moved, because a script may wrap a job, and a sorted set stores it twice.
	moveFactor = 4
	// elementBytes is added for each removed element. A script that moves only the ID of a job also notes an event and a state.
	elementBytes = 128
)

// removals estimates the bytes that a call has removed, as far as it could store them elsewhere.
//
// The removal of a range or a key does not visit its elements, so their size is unknown. But a call can only move what it has
// named, popped or read. For example, Laravel reads 100 jobs with ZRANGEBYSCORE, and ZREMRANGEBYRANK of that key then answers 100.
// So all the bytes that were read count as removed. If it answered 1, a hundredth of them would.
type removals struct {
	bytes int
	reads [8]keyRead // a further key takes the place of the smallest
}

// A keyRead has what a call has read from one key, and not removed yet.
type keyRead struct {
	keyHash         uint64
	bytes, elements int
}

// readOf returns the read of a key, or else the smallest read and false.
func (r *removals) readOf(keyHash uint64) (_ *keyRead, found bool) {
	smallest := &r.reads[0]
	for i := range r.reads {
		read := &r.reads[i]
		if read.keyHash == keyHash {
			return read, true
		}
		if read.bytes < smallest.bytes {
			smallest = read
		}
	}
	return smallest, false
}

// firstKeyHash returns the hash of the first key of a command. It is zero if that key has no fixed place.
func firstKeyHash(c *command.Command, argv [][]byte) uint64 {
	if c.Keys.First <= 0 || c.Keys.First >= len(argv) {
		return 0
	}
	return xxh3.Hash(argv[c.Keys.First])
}

// noteRead notes the reply of a command that only reads.
func (r *removals) noteRead(c *command.Command, argv [][]byte, reply *resp.Value) {
	if !keyspace.HasString(*reply) {
		return
	}
	keyHash := firstKeyHash(c, argv)
	read, found := r.readOf(keyHash)
	if !found {
		*read = keyRead{keyHash: keyHash}
	}
	read.bytes += keyspace.ReplyMemory(reply)
	read.elements += max(len(reply.Elems), 1)
}

// noteRemoval notes a command that has removed something.
func (r *removals) noteRemoval(c *command.Command, argv [][]byte, reply *resp.Value) {
	read, found := r.readOf(firstKeyHash(c, argv))
	if !found {
		read = new(keyRead)
	}
	var elements int
	switch {
	case keyspace.Pops(c):
		elements = max(len(reply.Elems), 1)
	case reply.Kind == resp.KindInt && c.Group != "generic":
		elements = int(reply.Int)
	default: // DEL and LTRIM do not say how many
		elements = max(read.elements, 1)
	}
	wereRead := min(elements, read.elements)
	readBytes := read.bytes * wereRead / max(read.elements, 1)
	read.bytes, read.elements = read.bytes-readBytes, read.elements-wereRead
	r.bytes += elements*elementBytes + max(readBytes, argBytes(argv), keyspace.ReplyMemory(reply))
}
