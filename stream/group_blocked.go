package streams

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Blocked is an XREAD or an XREADGROUP that waits until it finds something. Its arguments were read when it arrived, and are not
// read again when the stream changes. Its methods change no state and may run beside each other.
type Blocked struct {
	Args    command.Read
	refusal *resp.Value // of the arguments
	in      keyspace.Invocation
	looked  atomic.Pointer[[]misses] // with FILTER: one for each stream
}

// misses says that no entry up to an ID has matched, in the stream with this Head.Number.
type misses struct {
	number uint64
	upTo   []byte
}

// Blocks reports whether c is a command that can wait for entries.
func Blocks(c *keyspace.Command) bool { return c == &xread || c == &xreadgroup }

// Parse reads the arguments of a call. It leaves b empty if the call is no XREAD or XREADGROUP.
func (b *Blocked) Parse(in *keyspace.Invocation) {
	if Blocks(in.Cmd) && in.Malformed == nil {
		b.in = *in
		b.Args, b.refusal = command.ParseRead(in.Args, in.Cmd == &xreadgroup)
	}
}

// Takes returns the group for which an XREADGROUP takes entries, in the form that [Tx.Stock] wants, and how many of one stream at
// most. ok is false for an XREAD, which leaves all entries to others.
func (b *Blocked) Takes() (group string, most int, ok bool) {
	if b.in.Cmd != &xreadgroup {
		return "", 0, false
	}
	if most = maxReadGroupEntries; b.Args.Count > 0 {
		most = int(min(b.Args.Count, maxReadGroupEntries))
	}
	which := stockAll
	if b.Args.NoAck {
		which = stockNew
	}
	if b.in.Enveloped {
		which = stockStamp + string(keyspace.AppendUvarints(nil, b.in.Stamp.Number, b.in.Stamp.Version)) + which
	}
	return which + string(b.Args.Group), most, true
}

// Ready reports whether the command would answer data or an error if it ran now.
func (b *Blocked) Ready(tx *TopTx) (ready bool, err error) {
	tx.DB = b.in.DB
	switch {
	case b.in.Cmd == nil || b.refusal != nil:
		return true, nil // so that it is answered with the refusal
	case b.Args.Filter != nil:
		ready, err = b.readyFiltered(&tx.Tx)
	case b.in.Cmd == &xread:
		ready, err = readyXRead(&tx.Tx, &b.Args)
	default:
		ready, err = readyXReadGroup(&tx.Tx, &b.Args)
	}
	if err != nil || ready || !b.in.Enveloped && !tx.MetPartitioned {
		return ready, err
	}
	o, err := tx.CheckKeys(&b.in)
	return o.Stands(), err
}

// Read runs an XREAD that was found Ready after it had waited. A key of another type does not end it, because Redis
// checks types only when a call is made.
func (b *Blocked) Read(tx *TopTx) (resp.Value, error) {
	if b.in.Cmd != &xread || b.refusal != nil {
		return resp.Value{}, errors.New("stream: a blocked command that cannot be read was served")
	}
	tx.DB, tx.waited, tx.Within = b.in.DB, true, waitedBytes
	out, _, err := tx.ReadChecked(&b.in, func() (resp.Value, error) {
		a, err := b.rest(&tx.Tx)
		if err != nil {
			return resp.Value{}, err
		}
		return tx.xread(&a)
	})
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: xread: %w", err)
	}
	return out, nil
}

// readyFiltered reports whether a blocked XREAD with FILTER would answer something. If not, it notes that no entry so far
// matches, so that the next look begins behind them.
func (b *Blocked) readyFiltered(tx *Tx) (bool, error) {
	a, err := b.rest(tx)
	if err != nil {
		return false, err
	}
	a.MaxCount, tx.waited = 1, true
	v, reads, err := tx.xreadSelected(&a)
	if err != nil || !v.IsNull() {
		return true, err
	}
	looked := make([]misses, len(reads))
	for i := range reads {
		if h := reads[i].h; reads[i].ready() {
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
func (b *Blocked) rest(tx *Tx) (command.Read, error) {
	a, looked := b.Args, b.looked.Load()
	if looked == nil {
		return a, nil
	}
	a.IDs = slices.Clone(a.IDs)
	for i, m := range *looked {
		h, err := tx.head(a.Keys[i])
		if err != nil {
			return a, err
		}
		if m.upTo != nil && h != nil && h.Number == m.number {
			a.IDs[i] = m.upTo
		}
	}
	return a, nil
}

// The first byte of a group's name in Stock says which entries count.
const (
	stockAll = "*"
	stockNew = ">" // only those that were never delivered, because the calls have the option NOACK
	// stockStamp and the two uvarints of a stamp come before that byte if the calls are in an envelope.
	stockStamp = "@"
)

// Stock returns how many entries of the stream at key wait for a group, as far as its limits allow. If the number is not known, it
// returns the length of the stream. Without the stream or the group, or with a stale stamp, each waiting call is to be
// answered with an error, so Stock returns the greatest number.
func (tx *Tx) Stock(key []byte, group string) (int, error) {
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
	}
	if _, must, err := tx.mustAsk(h, g); must || err != nil || tx.mustRecount(h, g) { // one read is enough for that
		return 1, err
	}
	if tx.withholdsAll(h, g) {
		return 0, nil
	}
	retries := 0
	if group[:1] == stockAll {
		if retries, err = tx.countReady(h, g); err != nil {
			return 0, err
		}
	}
	fresh := g.countFresh(h)
	if g.waits() && tx.Level >= level.GroupLedger {
		fresh = 0
	}
	return tx.allowed(h, g, retries, fresh), nil
}

// checkStock takes the stamp off a group's name in Stock. ok is false if the calls that wait would be refused for the stream h.
func checkStock(h *Head, group string) (rest string, ok bool) {
	if group[:1] != stockStamp {
		return group, h == nil || h.part == nil || h.isPartition() && h.part.phase != phaseClosed
	}
	r := keyspace.NewReader([]byte(group[1:]))
	stamp := partition.Stamp{Number: r.Uvarint(), Version: r.Uvarint()}
	return group[len(group)-len(r.Rest):], h.isPartition() && h.part.fits(stamp) && (h.part.phase != phaseClosed || h.emptyOrigin())
}
