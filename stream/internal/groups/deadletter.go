package groups

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An entry is spent when its last delivery has failed, or when XNACK FATAL has rejected it. It stays pending, but no reader gets it. If
// the group has a DEAD-LETTER stream, _DUE adds a copy there and takes the entry off the pending list, both in one record:
//
//	XGROUP CFGSET s g ACK-TIMEOUT 30s MAX-DELIVERIES 2 DEAD-LETTER {s}:dead
//
//	0 s    c1 reads 5-1      taken
//	30 s   c2 reads 5-1      taken for the last time
//	60 s                     spent, and a moment later a dead letter with the reason "timeout"
//
// If the stream of dead letters is full or of another type, the entry stays spent, and nothing is lost.
//
// DEAD-PAUSE pauses the group after some letters in a row, and a paused group makes no letters. So at PAUSED NO many spent entries
// may wait, and the broken workers may still hold others. These get their letters, but do not count towards the next pause.

// letterFields are the fields that a dead letter has behind those of its entry.
var letterFields = [...]string{"_dead-stream", "_dead-id", "_dead-group", "_dead-consumer", "_dead-deliveries", "_dead-reason"}

// letter is a dead letter.
type letter struct {
	words         [][]byte // of the entry
	stream, group []byte
	reason        []byte
	id            streamid.ID
}

// parseLetter reads the words of a dead letter, and reports whether they are one.
func parseLetter(words [][]byte) (l letter, ok bool) {
	n := len(words) - 2*len(letterFields)
	if n < 2 {
		return l, false
	}
	for i, field := range letterFields {
		if string(words[n+2*i]) != field {
			return l, false
		}
	}
	l = letter{words: words[:n], stream: words[n+1], group: words[n+5], reason: words[n+11]}
	l.id, ok = protocol.ParseID(words[n+3], 0)
	return l, ok
}

// WithoutLetterFields returns the words of an entry without the six fields that a dead letter adds, if it is one.
func WithoutLetterFields(words [][]byte) [][]byte {
	if l, ok := parseLetter(words); ok {
		return l.words
	}
	return words
}

// letterReason returns why an entry is spent, and the event that counts its dead letter.
func letterReason(t protocol.Turn) (string, protocol.Event) {
	switch t.State {
	case protocol.TurnFailed:
		return "failed", protocol.DeadFailed
	case protocol.TurnRejected:
		return "rejected", protocol.DeadRejected
	case protocol.TurnUnfiltered:
		return protocol.ReasonUnfiltered, protocol.DeadUnfiltered
	case turnTrimmed:
		return "trimmed", protocol.DeadTrimmed
	}
	return "timeout", protocol.DeadTimedOut
}

// The pause after the stream of dead letters has refused one doubles from the first to the second.
const (
	minStuckMS = 1000
	maxStuckMS = 5 * 60_000
)

// burySpent turns spent entries of g into dead letters. It has the results of a duty.
func burySpent(tx *store.Tx, h *store.Head, g *store.Group, most int) (units int, nextMS int64, err error) {
	p, before := g.Retry, tx.Spent
	buried, waits := 0, false
	next, err := eachSpent(tx, h, g, func(id streamid.ID, e store.PendingEntry) (bool, error) {
		if !p.Buries(tx.NowMS) || buried > 0 && tx.Spent-before >= most {
			return false, nil
		}
		buried++
		left, err := bury(tx, h, g, id, e)
		if waits = tx.Forgive(err); waits {
			return false, nil
		}
		return left, err
	})
	if err != nil {
		return 0, 0, err
	}
	if p.FinalFrom.Less(next) {
		if p.FinalFrom = next; !next.Less(g.Local.Spent) {
			g.Local.Spent = store.ClaimPlace{}
		}
		tx.ChangedGroup(h, g)
	}
	if waits && tx.Level >= level.ColdEntriesArePassed {
		if more, err := buryLocal(tx, h, g, most-(tx.Spent-before)); more || err != nil {
			return tx.Spent - before, tx.NowMS, err
		}
	}
	if p.DeadLetter != "" && !p.Paused {
		if nextMS, err = tx.FirstTurn(h, g, p.FinalFrom, store.KeptPlaces); nextMS != 0 {
			nextMS = max(nextMS, tx.NowMS, int64(p.StuckUntilMS))
		}
	}
	if waits && err == nil {
		nextMS, err = tx.NowMS+store.ColdPauseMS, wishSpent(tx, h, g)
	}
	return tx.Spent - before, nextMS, err
}

// The bounds of wishSpent: the entries that it looks at, and the blocks that these may lie in.
const wishedSpent, wishedSpentBlocks = 256, 16

// wishSpent asks for the cold blocks of the next spent entries. Otherwise each block would cost a pause of its own.
func wishSpent(tx *store.Tx, h *store.Head, g *store.Group) error {
	entries, blocks, latest := wishedSpent, wishedSpentBlocks, store.Chunk{}
	_, err := eachSpent(tx, h, g, func(id streamid.ID, _ store.PendingEntry) (_ bool, err error) {
		if !id.Less(h.First) && h.ColdFrom(id) && (id.Less(latest.First) || latest.Last.Less(id)) {
			if _, _, err = tx.GetEntry(h, id); err == nil || tx.Forgive(err) {
				latest, err = tx.ChunkOf(h, id)
			}
			blocks--
		}
		entries--
		return entries > 0 && blocks > 0, err
	})
	return err
}

// bury turns the spent entry id into a dead letter, and reports whether it has left the group. An entry that was deleted from
// the stream leaves without a letter.
func bury(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry) (bool, error) {
	raw, exists, err := tx.GetEntry(h, id)
	if err != nil { // it may be a miss, which _DUE does not undo
		return false, err
	}
	if !exists || tx.Ended(h, raw) {
		return true, retention.DropGone(tx, h, g, id)
	}
	if added, err := addLetter(tx, h, g, id, e, raw); !added {
		return false, err
	}
	p := g.Retry
	if !p.FailedBeforeResume(e) && e.State != protocol.TurnUnfiltered { // no worker has failed on an unfiltered entry
		p.DeadRun++
	}
	if p.DeadPause > 0 && p.DeadRun >= p.DeadPause {
		p.Paused, p.DeadRun = true, 0
		tx.Count(protocol.GroupPaused, 1)
	}
	return true, tx.DropPending(h, g, id)
}

// addLetter adds the dead letter of the pending entry id, which has the record raw. It reports whether the stream of letters has taken it.
func addLetter(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry, raw []byte) (bool, error) {
	p, name := g.Retry, h.Beside(g.Retry.DeadLetter)
	tx.ChangedGroup(h, g)
	// A name that has expired is left to _EXPIRE, because its removal would change the agenda during the walk over it.
	to, err := tx.LoadHead(name)
	if err != nil {
		return false, err
	}
	takes, err := retention.TakesOwnEntry(tx, to, func() ([][]byte, error) { return letterWords(tx, h, g, id, e, raw) })
	if err != nil {
		return false, err
	}
	if to == h || !takes || !sendsLettersTo(h, to) || tx.MirrorOf(name) != nil { // to is h after a RENAME below level 3
		p.StuckMS = min(max(2*p.StuckMS, minStuckMS), maxStuckMS)
		p.StuckUntilMS = uint64(tx.NowMS) + p.StuckMS
		return false, tx.StepRead(len(raw))
	}
	words, err := letterWords(tx, h, g, id, e, raw)
	if err == nil {
		err = entries.AppendOwn(tx, to, name, words, 0)
	}
	if err != nil {
		return false, err
	}
	_, event := letterReason(e.Turn)
	tx.Count(event, 1)
	p.StuckMS, p.StuckUntilMS = 0, 0
	p.DeadLetters++
	return true, nil
}

// letterWords returns the dead letter of an entry with the record raw. If the entry is a dead letter itself, its six fields are
// replaced, so that letters cannot grow for ever between two streams.
func letterWords(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry, raw []byte) ([][]byte, error) {
	words, err := protocol.EntryWords(bytes.Clone(raw))
	if err != nil {
		return nil, err
	}
	words = WithoutLetterFields(words)
	owner, err := ownerName(tx, h, g, store.PendingEntry{CID: cmp.Or(e.CID, e.Owner)})
	if err != nil && !errors.Is(err, store.ErrNoConsumer) { // it may have been deleted
		return nil, err
	}
	reason, _ := letterReason(e.Turn)
	values := [len(letterFields)][]byte{nameInLetters(tx, h.RootName()), id.Append(nil), g.Name, owner, strconv.AppendUint(nil, e.Deliveries, 10), []byte(reason)}
	words = slices.Grow(words, 2*len(values))
	for i, v := range values {
		words = append(words, []byte(letterFields[i]), v)
	}
	return words, nil
}

// nameInLetters returns the name by which a dead letter calls its stream: the one that the clients of its database use.
func nameInLetters(tx *store.Tx, key []byte) []byte {
	if tx.Level < level.Databases {
		return key
	}
	return database.Of(key).Name(key)
}

// sendsLettersTo reports whether to, which may be nil, is of the kind that takes the letters of h.
func sendsLettersTo(h *store.Head, to *store.Head) bool {
	if h.IsPartition() {
		return to.IsPartition() && to.Part.Phase != store.PhaseClosed
	}
	return to == nil || to.Part == nil
}
