package stream

import (
	"fmt"
	"math"
	"sync/atomic"

	"millrace/command"
	"millrace/internal/format/partition"
	"millrace/kv"
	"millrace/resp"
)

// Blocked is a blocking command that waits until it finds something. Its words were read
// when it arrived, and are not read again when the stream changes. Its methods change
// no state and may run beside each other.
type Blocked struct {
	state   *State
	cmd     *Command // nil when the words are no blocking command
	in      invocation
	read    command.Read
	pop     *Pop                     // nil unless the command is _POP
	refusal *resp.Value              // of the words
	looked  atomic.Pointer[[]misses] // with FILTER: one for each stream
}

// Block reads the words of a blocking command, XREAD, XREADGROUP or _POP, with or without an envelope.
func (s *State) Block(argv [][]byte) *Blocked {
	in := invoke(argv)
	c := in.cmd
	if c == &popCmd && in.malformed == nil {
		p, _ := ParsePop(in.argv[popHead:]) // its first run answers the refusal
		return &Blocked{state: s, pop: &p, read: command.Read{Keys: p.Sources}}
	}
	if c == nil || in.malformed != nil || c.Blocked == nil {
		return &Blocked{state: s}
	}
	b := &Blocked{state: s, cmd: c, in: in}
	b.read, b.refusal = command.ParseRead(in.argv, c.Is(command.Write))
	return b
}

// blocks reports whether the words are those of a blocking command.
func (b *Blocked) blocks() bool { return b.cmd != nil && b.refusal == nil }

// Keys returns the keys that the command waits on.
func (b *Blocked) Keys() [][]byte { return b.read.Keys }

// Ages reports whether time alone can make the command find something. For example,
// XREADGROUP with CLAIM 1000 finds an entry when that has been pending for a second.
func (b *Blocked) Ages() bool { return b.read.Claims }

// Takes returns the group for which an XREADGROUP takes entries, in the form that Stock wants, and how many of one stream at
// most. ok is false for an XREAD, which leaves all entries to others. All pops of one type count as a group.
func (b *Blocked) Takes() (group string, most int, ok bool) {
	if b.pop != nil {
		return b.pop.stockGroup(), 1, true
	}
	if b.cmd == nil || !b.cmd.Is(command.Write) {
		return "", 0, false
	}
	if most = maxReadGroupEntries; b.read.Count > 0 {
		most = int(min(b.read.Count, maxReadGroupEntries))
	}
	which := stockAll
	if b.read.NoAck {
		which = stockNew
	}
	if b.in.enveloped {
		which = stockStamp + string(appendUvarints(nil, b.in.stamp.Number, b.in.stamp.Version)) + which
	}
	return which + string(b.read.Group), most, true
}

// Ready reports whether the command would answer data or an error if it ran at nowMS on v.
func (b *Blocked) Ready(v kv.Reader, nowMS int64) (bool, error) {
	if b.pop != nil {
		h, _, err := b.state.reading(v, nowMS).firstSource(b.pop)
		return h != nil, err
	}
	if !b.blocks() {
		return true, nil // so that it is answered with the refusal
	}
	tx := b.state.reading(v, nowMS)
	tx.db = b.in.db
	ready, err := b.finds(tx)
	if err != nil || ready || !b.in.enveloped && !tx.metPartitioned {
		return ready, err
	}
	o, err := tx.checkKeys(&b.in)
	return o.stands(), err
}

// finds is Ready without the check of the keys.
func (b *Blocked) finds(tx *Tx) (bool, error) {
	if b.read.Filter != nil {
		return b.readyFiltered(tx)
	}
	return b.cmd.Blocked.Ready(tx, &b.read)
}

// Read runs a command that does not write and was found Ready after it had waited. A key
// of another type does not end it, because Redis checks types only when a call is made.
func (b *Blocked) Read(v kv.Reader, nowMS int64) (resp.Value, error) {
	if !b.blocks() || b.cmd.Blocked.Read == nil {
		return resp.Value{}, fmt.Errorf("stream: a blocked command that cannot be read was served")
	}
	tx := b.state.reading(v, nowMS)
	tx.db = b.in.db
	tx.lookups, tx.waited, tx.within = b.state.lookups, true, waitedBytes
	out, err := tx.readChecked(&b.in, func() (resp.Value, error) {
		a, err := b.rest(tx)
		if err != nil {
			return resp.Value{}, err
		}
		return b.cmd.Blocked.Read(tx, &a)
	})
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: %s: %w", b.cmd.Name, err)
	}
	return out, nil
}

// Key returns the first key of a command, or nil. It may run beside the owner of s.
func (s *State) Key(argv [][]byte) []byte {
	if len(argv) == 0 {
		return nil
	}
	argv = partition.Inner(argv)
	c, refusal := Lookup(argv)
	if c == nil || refusal != nil {
		return nil
	}
	at := c.Keys.First
	if !c.Keys.Fixed() {
		at = 0
		if keys := c.KeyIndexes(argv); len(keys) > 0 {
			at = keys[0]
		}
	}
	if at == 0 || at >= len(argv) {
		return nil
	}
	return argv[at]
}

// Adds returns the key to which an XADD adds an entry, or a push an element. It returns nil for other commands.
func (s *State) Adds(argv [][]byte) []byte {
	if argv = partition.Inner(argv); len(argv) < 2 {
		return nil
	}
	if !command.IsWord(argv[0], "XADD") {
		return pushedKey(argv)
	}
	return argv[1]
}

// The first byte of a group's name in Stock says which entries count.
const (
	stockAll = "*"
	stockNew = ">" // only those that were never delivered, because the calls have the option NOACK
	// stockStamp and the two uvarints of a stamp come before that byte if the calls are in an envelope.
	stockStamp = "@"
)

// checkStock takes the stamp off a group's name in Stock. ok is false if the calls that wait would be refused for the stream h.
func checkStock(h *Head, group string) (rest string, ok bool) {
	if group[:1] != stockStamp {
		return group, h == nil || h.part == nil || h.isPartition() && h.part.phase != phaseClosed
	}
	r := readRecord([]byte(group[1:]))
	stamp := partition.Stamp{Number: r.Uvarint(), Version: r.Uvarint()}
	return group[len(group)-len(r.Rest):], h.isPartition() && h.part.fits(stamp) && h.part.phase != phaseClosed
}

// Stock returns how many entries of the stream at key wait for a group. If the number is not known, it
// returns the length of the stream. Without the stream or the group, or with a stale stamp, each waiting call is to be
// answered with an error, so Stock returns the greatest number.
//
// The owner of s calls it between two batches. It uses the heads and groups in memory.
func (s *State) Stock(v kv.Reader, nowMS int64, key []byte, group string) (int, error) {
	tx := s.reading(v, nowMS)
	tx.state = s
	if group == stockList || group == stockZSet {
		return tx.popStock(key, group)
	}
	h, err := tx.loadHead(key)
	group, ok := checkStock(h, group)
	if err != nil || h == nil || !ok {
		return math.MaxInt32, err
	}
	h, g, refusal, err := tx.streamGroup(key, []byte(group[1:]))
	switch {
	case err != nil:
		return 0, err
	case refusal != nil || g == nil:
		return math.MaxInt32, nil
	case g.withholds():
		return 0, nil
	}
	ready := 0
	if group[:1] == stockAll {
		if ready, err = tx.countReady(h, g); err != nil {
			return 0, err
		}
	}
	ready += g.readyParked(h)
	if !(&groupRead{h: h, g: g}).hasNew() {
		return ready, nil
	}
	n, ok := g.unread(h)
	if !ok {
		n = int64(h.Length)
	}
	return int(max(n, 1)) + ready, nil
}
