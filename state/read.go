package state

import (
	"errors"
	"fmt"
	"math"

	"millrace/internal/base/replybuf"
	"millrace/internal/base/sizes"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream"
)

// Read runs the commands of one call at nowMS on a view: a single reading command, or all
// of an EXEC that only reads. It returns one reply for each command, or the refusal of the
// whole call, as Apply does; replies behind a Guard that answered null are null.
func (s *State) Read(v kv.Reader, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	replies, refusal, _, err = s.ReadWithin(v, nowMS, cmds, 0, nil)
	return replies, refusal, err
}

// ReadWithin is Read with replies of at most so many bytes of memory. taken is what they take,
// or math.MaxInt if they would take more; then they are of no use. A short reply about a long string, as that of DIGEST,
// counts as the string. The reply of a command that its
// caller continues, such as XREAD, ends early instead, at the first entry beyond the bound. If v keeps
// notes, the replies are valid until the next command on v.
//
// A single command builds its lists of entries in lists, unless that is nil; see keyspace.Tx.ListRoom.
func (s *State) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int, lists *replybuf.Builder) (replies []resp.Value, refusal *resp.Value, taken int, err error) {
	tx := s.reading(v, nowMS)
	tx.Within, tx.Scratch = within, 0
	if len(cmds) > 1 {
		tx.Budget, tx.Memory = keyspace.MaxWork, keyspace.NewMemory(keyspace.MaxMemory, 0)
	}
	if len(cmds) == 1 {
		replies, tx.Lists = tx.reply[:], lists
	} else {
		replies = make([]resp.Value, len(cmds))
	}
	for i, argv := range cmds {
		tx.Lookups = s.lookups
		in := invoke(argv)
		tx.DB = in.DB
		v, err := tx.read(&in)
		if err != nil {
			return nil, nil, 0, err
		}
		fits := tx.SpendOn(in.Args, &v)
		switch {
		case tx.redirected:
			return nil, new(v), 0, nil
		case tx.Taken == math.MaxInt, i+1 < len(cmds) && (within > 0 && tx.Taken >= within || tx.OutgrewSmallRead()):
			return nil, nil, math.MaxInt, nil
		case tx.Memory.Exceeded:
			return nil, &errReadBudget, 0, nil
		case !fits:
			return nil, &errWork, 0, nil
		}
		replies[i] = v
		if guardFails(in.Cmd, v) {
			setNull(replies[i+1:])
			break
		}
	}
	if len(cmds) == 1 && tx.Taken > sizes.Large { // the notes must not keep a large reply
		replies, tx.reply = []resp.Value{replies[0]}, [1]resp.Value{}
	}
	return replies, nil, max(tx.Taken, tx.Scratch), nil
}

// SampleSize estimates the bytes of the records of k from so many samples of each kind, as MEMORY USAGE does. k was read from v.
func SampleSize(v kv.Reader, k *keyspace.Key, samples int64) (uint64, error) {
	return types.Content(k).Size(New(0, kv.Slots-1).reading(v, 0).Keyspace(), samples)
}

// read runs a reading command, and sets tx.redirected if its reply is a redirect.
func (tx *call) read(in *keyspace.Invocation) (out resp.Value, err error) {
	c := in.Cmd
	switch {
	case in.Malformed != nil:
		return *in.Malformed, nil
	case c == nil || c.Run == nil || c.Is(command.Write):
		return out, fmt.Errorf("stream: %q is not a reading command", command.Printable(in.Args[0], 64))
	case c.Is(command.Internal):
		tx.Lookups = nil
	}
	out, tx.redirected, err = tx.ReadChecked(in, func() (resp.Value, error) { return tx.RefuseHeavyPattern(tx.runBare(c, in.Args)) })
	if tx.IsMiss(err) {
		return resp.Value{}, tx.Miss()
	}
	if errors.Is(err, keyspace.ErrOverspent) {
		tx.Spent = tx.Budget // with the command itself it is too much
		return out, nil
	}
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: %s: %w", c.Name, err)
	}
	tx.WithoutPrefix(&out)
	return out, nil
}

// reading begins a call that reads v. The result is valid until the next one on v.
func (s *State) reading(v kv.Reader, nowMS int64) *call {
	n := notesOn(v)
	if n == nil {
		n = new(notes) // for this call only
	}
	n.tx.Reset(nil, &n.streams)
	n.tx.begin(s, v, nowMS)
	n.tx.Seen, n.tx.Draws, n.tx.Changes = n.seen, &s.draws, s.changed
	n.tx.KeySampler = s.keys
	n.tx.Journal = &s.streams.Journal
	n.tx.Moves = &s.streams.Moves
	return &n.tx
}

// notes are what the calls on a view share.
type notes struct {
	tx      call                     // the newest read; its memory is used again
	seen    map[string]*keyspace.Key // the keys that reads have decoded
	streams stream.Notes
}

// maxNotes bounds the decoded keys of a view.
const maxNotes = 64

// notesOn returns the notes about v, or nil if v keeps none.
func notesOn(v kv.Reader) *notes {
	at, ok := v.(kv.Noter)
	if !ok || at.Notes() == nil {
		return nil
	}
	n, _ := (*at.Notes()).(*notes)
	if n == nil || len(n.seen) > maxNotes || n.streams.Decoded > 16*maxNotes {
		n = &notes{seen: make(map[string]*keyspace.Key)}
		*at.Notes() = n
	}
	return n
}
