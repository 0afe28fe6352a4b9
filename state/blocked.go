package state

import (
	"bytes"

	"millrace/internal/base/replybuf"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state/pop"
	"millrace/stream"
)

// Blocked is a blocking command that waits until it finds something. Its methods change no state and may run beside each other.
type Blocked struct {
	state *State
	pop   *pop.Args      // nil unless the command is _POP
	read  stream.Blocked // empty unless it is XREAD or XREADGROUP
}

// Block reads the arguments of a blocking command, XREAD, XREADGROUP or _POP, with or without an envelope.
func (s *State) Block(argv [][]byte) *Blocked {
	in := invoke(argv)
	b := &Blocked{state: s, pop: pop.Waiting(&in)}
	b.read.Parse(&in)
	return b
}

// Pops reports whether the command is a blocking pop.
func (b *Blocked) Pops() bool { return b.pop != nil }

// Keys returns the keys that the command waits on.
func (b *Blocked) Keys() [][]byte {
	if b.Pops() {
		return b.pop.Sources
	}
	return b.read.Args.Keys
}

// Ages reports whether time alone can make the command find something. For example,
// XREADGROUP with CLAIM 1000 finds an entry when that has been pending for a second.
func (b *Blocked) Ages() bool { return b.read.Args.Claims }

// Takes returns the group for which the command takes entries or elements, in the form that Stock wants, and how many of one key at
// most. ok is false for an XREAD, which leaves all entries to others. All pops of one type count as a group.
// A pop with a count is said to take one element, so that the pops behind it are served too, and no new one overtakes them.
func (b *Blocked) Takes() (group string, most int, ok bool) {
	if b.Pops() {
		return pop.GroupOf(b.pop), 1, true
	}
	return b.read.Takes()
}

// Ready reports whether the command would answer data or an error if it ran at nowMS on v.
func (b *Blocked) Ready(v kv.Reader, nowMS int64) (bool, error) {
	tx := b.state.reading(v, nowMS)
	if b.Pops() {
		return pop.Ready(tx.Keyspace(), b.pop)
	}
	return b.read.Ready(&tx.Tx)
}

// Read runs a command that does not write and was found Ready after it had waited. lists is as in [State.ReadWithin].
func (b *Blocked) Read(v kv.Reader, nowMS int64, lists *replybuf.Builder) (resp.Value, error) {
	tx := b.state.reading(v, nowMS)
	tx.Lookups, tx.Lists = b.state.lookups, lists
	return b.read.Read(&tx.Tx)
}

// Ignores reports whether a pop that has waited goes on waiting after this reply. As in Redis, it is not ended when its key
// gets a value of another type.
func (b *Blocked) Ignores(reply resp.Value) bool {
	return reply.IsErr() && bytes.Equal(reply.Str, keyspace.ErrWrongType.Str)
}

// Stock returns how many entries or elements of key wait for a group that Takes has named; see [stream.Tx.Stock].
//
// The owner of s calls it between two batches. It uses the keys and groups in memory.
func (s *State) Stock(v kv.Reader, nowMS int64, key []byte, group string) (int, error) {
	tx := s.reading(v, nowMS)
	tx.UseCaches(&s.streams)
	if pop.IsGroup(group) {
		return pop.Available(tx.Keyspace(), key, group)
	}
	return tx.Stock(key, group)
}
