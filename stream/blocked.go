package stream

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
)

// Blocked is an XREAD or an XREADGROUP that waits until it finds something. Its arguments were read when it arrived, and are not
// read again when the stream changes. Its methods change no state and may run beside each other.
type Blocked struct {
	Args    command.Read
	refusal *resp.Value // of the arguments
	in      keyspace.Invocation
	looked  atomic.Pointer[[]misses] // with FILTER: one for each stream
}

// misses says that no entry up to an ID has matched, in the stream with this store.Head.Number.
type misses struct {
	number uint64
	upTo   []byte
}

// IsGroupRead reports whether c, which may be nil, is XREADGROUP.
func IsGroupRead(c *keyspace.Command) bool { return c == &groups.XReadGroup }

// Parse reads the arguments of a call. It leaves b empty if the call is no XREAD or XREADGROUP.
func (b *Blocked) Parse(in *keyspace.Invocation) {
	if groups.Blocks(in.Cmd) && in.Malformed == nil {
		b.in = *in
		b.Args, b.refusal = command.ParseRead(in.Args, in.Cmd == &groups.XReadGroup)
	}
}

// Takes returns the group for which an XREADGROUP takes entries, in the form that [Tx.Stock] wants, and how many of one stream at
// most. ok is false for an XREAD, which leaves all entries to others.
func (b *Blocked) Takes() (group string, most int, ok bool) {
	if b.in.Cmd != &groups.XReadGroup {
		return "", 0, false
	}
	if most = groups.MaxReadGroupEntries; b.Args.Count > 0 {
		most = int(min(b.Args.Count, groups.MaxReadGroupEntries))
	}
	which := groups.StockAll
	if b.Args.NoAck {
		which = groups.StockNew
	}
	if b.in.Enveloped {
		which = groups.StockStamp + string(keyspace.AppendUvarints(nil, b.in.Stamp.Number, b.in.Stamp.Version)) + which
	}
	return which + string(b.Args.Group), most, true
}

// Ready reports whether the command would answer data or an error if it ran now.
func (b *Blocked) Ready(tx *Tx) (ready bool, err error) {
	tx.DB = b.in.DB
	switch {
	case b.in.Cmd == nil || b.refusal != nil:
		return true, nil // so that it is answered with the refusal
	case b.Args.Filter != nil:
		ready, err = b.readyFiltered(&tx.Tx)
	case b.in.Cmd == &entries.XRead:
		ready, err = entries.ReadyXRead(&tx.Tx, &b.Args)
	default:
		ready, err = groups.ReadyXReadGroup(&tx.Tx, &b.Args)
	}
	if err != nil || ready || !b.in.Enveloped && !tx.MetPartitioned {
		return ready, err
	}
	o, err := tx.CheckKeys(&b.in)
	return o.Stands(), err
}

// Read runs an XREAD that was found Ready after it had waited. A key of another type does not end it, because Redis
// checks types only when a call is made.
func (b *Blocked) Read(tx *Tx) (resp.Value, error) {
	if b.in.Cmd != &entries.XRead || b.refusal != nil {
		return resp.Value{}, errors.New("stream: a blocked command that cannot be read was served")
	}
	tx.DB, tx.Waited, tx.Within = b.in.DB, true, entries.WaitedBytes
	out, _, err := tx.ReadChecked(&b.in, func() (resp.Value, error) {
		a, err := b.rest(&tx.Tx)
		if err != nil {
			return resp.Value{}, err
		}
		return entries.ServeXRead(&tx.Tx, &a)
	})
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: xread: %w", err)
	}
	return out, nil
}

// readyFiltered reports whether a blocked XREAD with FILTER would answer something. If not, it notes that no entry so far
// matches, so that the next look begins behind them.
func (b *Blocked) readyFiltered(tx *store.Tx) (bool, error) {
	a, err := b.rest(tx)
	if err != nil {
		return false, err
	}
	a.MaxCount, tx.Waited = 1, true
	v, reads, err := entries.XReadSelected(tx, &a)
	if err != nil || !v.IsNull() {
		return true, err
	}
	looked := make([]misses, len(reads))
	for i := range reads {
		if h := reads[i].H; reads[i].Ready() {
			looked[i] = misses{h.Number, h.LastEntry.Append(nil)}
		} else if h != nil {
			looked[i] = misses{h.Number, a.IDs[i]}
		}
	}
	b.looked.Store(&looked)
	return false, nil
}

// rest returns the arguments of the call with the IDs up to which nothing has matched. A stream that was deleted
// and made again is read from the ID of the call.
func (b *Blocked) rest(tx *store.Tx) (command.Read, error) {
	a, looked := b.Args, b.looked.Load()
	if looked == nil {
		return a, nil
	}
	a.IDs = slices.Clone(a.IDs)
	for i, m := range *looked {
		h, err := tx.Head(a.Keys[i])
		if err != nil {
			return a, err
		}
		if m.upTo != nil && h != nil && h.Number == m.number {
			a.IDs[i] = m.upTo
		}
	}
	return a, nil
}
