package stream

import (
	"fmt"
	"math"

	"millrace/kv"
	"millrace/resp"
)

// A command that writes often finds nothing to do: an XACK of entries that were acknowledged
// before, or an XDEL of entries that are gone. Such a command can run as a read, without a record
// in the log. It runs on trial: on a view, with a State of its own. At its first change the trial
// ends with kv.ErrReadOnly, and the command has to go through the log.

// viewBatch is a batch that refuses all writes.
type viewBatch struct{ kv.Reader }

func (viewBatch) Set(_, _ []byte) error         { return kv.ErrReadOnly }
func (viewBatch) Delete(_ []byte) error         { return kv.ErrReadOnly }
func (viewBatch) DeleteRange(_, _ []byte) error { return kv.ErrReadOnly }
func (viewBatch) Mark() kv.Mark                 { return kv.Mark{} }
func (viewBatch) Undo(kv.Mark) error            { return nil }

// try runs the writing command c on trial. The error wraps kv.ErrReadOnly if c would change
// something.
func (tx *Tx) try(c *Command, argv [][]byte) (resp.Value, error) {
	b := viewBatch{tx.kv}
	s, err := tx.trialState(b)
	if err != nil {
		return resp.Value{}, err
	}
	s.tx = Tx{NowMS: tx.NowMS, Level: max(tx.Level, s.sys.level), firstSlot: s.firstSlot, lastSlot: s.lastSlot, kv: b, batch: b, state: s, budget: math.MaxInt}
	out, err := c.Run(&s.tx, argv)
	if err == nil {
		err = s.tx.end()
	}
	err = firstError(err, s.tx.closeSearches())
	if err == nil {
		err = s.Flush(b) // changes that are only in memory so far
	}
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: %s on trial: %w", c.Name, err)
	}
	if tx.notes != nil {
		tx.notes.trial = s // it is as stored, so the next trial can go on with it
	}
	return out, nil
}

// trialState returns the State for a trial: that of the one before on the same view, or a new one.
func (tx *Tx) trialState(b viewBatch) (*State, error) {
	if n := tx.notes; n != nil && n.trial != nil {
		s := n.trial
		n.trial = nil
		return s, nil
	}
	s := NewState(tx.firstSlot, tx.lastSlot)
	var err error
	s.sys, err = loadSystem(b, s.firstSlot)
	return s, err
}
