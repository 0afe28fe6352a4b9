package groups

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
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

// WithoutLetterFields returns the words of an entry without the six fields, if it is a dead letter.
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

// eachSpent is eachTurn for the entries that are spent.
func eachSpent(tx *store.Tx, h *store.Head, g *store.Group, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurn(tx, h, g, g.Retry.FinalFrom, spentBelow(tx.NowMS), f)
}

// spentBelow returns the place after the entries that are spent at nowMS.
func spentBelow(nowMS int64) store.ClaimPlace {
	return store.ClaimPlace{Due: store.FinalPlaces | uint64(nowMS+1)}
}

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
	if waits && tx.Level >= level.Four {
		if more, err := buryLocal(tx, h, g, most-(tx.Spent-before)); more || err != nil {
			return tx.Spent - before, tx.NowMS, err
		}
	}
	if p.DeadLetter != "" && !p.Paused {
		if nextMS, err = retention.FirstTurn(tx, h, g, p.FinalFrom, store.KeptPlaces); nextMS != 0 {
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
	takes, err := retention.TakesOwn(tx, to, func() ([][]byte, error) { return letterWords(tx, h, g, id, e, raw) })
	if err != nil {
		return false, err
	}
	if to == h || !takes || !h.SendsLettersTo(to) || retention.MirrorOf(tx, name) != nil { // to is h after a RENAME below level 3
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
	if tx.Level < level.Three {
		return key
	}
	return database.Of(key).Name(key)
}

// giveUp makes the pending entry id spent, because somebody asks for it although it has had all its deliveries. Its
// owner has probably crashed on it.
func giveUp(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry) error {
	return takeAway(tx, h, g, id, e, protocol.Turn{State: protocol.TurnTimedOut, At: g.Retry.LostMS(e, tx.NowMS), Owner: cmp.Or(e.CID, e.Owner)})
}

// takeAway leaves the pending entry id without an owner until the turn t.
func takeAway(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry, t protocol.Turn) error {
	e.Turn, e.Time = t, g.Released
	g.Released++
	tx.ChangedGroup(h, g)
	return tx.MovePending(h, g, id, nil, e)
}

// acknowledge takes the entry id off the pending list of g, because a consumer has finished it.
func acknowledge(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) error {
	if g.Retry != nil {
		g.Retry.DeadRun = 0
	}
	return tx.DropPending(h, g, id)
}

// Several groups can give up the same entry, and each makes a letter. XREPLAY READD adds the entry anew for all groups. If the
// other letters, its twins, were replayed too, each group would get the job once for each letter. So READD deletes the twins.
//
// Letters have no index by entry, and twins are made at about the same time. So the search begins at the time of the replayed
// letter, goes both ways in each stream of letters, and ends after twinUnits.

// twinUnits bounds the search for twins. A small letter takes one unit.
const twinUnits = 100_000

// twinColdBytes is the size of the cold blocks that the search has loaded in each direction of a stream.
const twinColdBytes = 1 << 20

// readded holds the entries that one XREPLAY has added anew.
type readded struct {
	letters map[streamid.ID][]letter // by the old ID of the entry; after a DEL, several entries may have had it
	first   streamid.ID              // of the first of these letters
}

func (r *readded) add(id streamid.ID, l *letter) {
	if r.letters == nil {
		r.letters, r.first = map[streamid.ID][]letter{}, id
	}
	r.letters[l.id] = append(r.letters[l.id], *l)
}

// has reports whether l is a letter of one of the entries.
func (r *readded) has(l *letter) bool {
	return slices.ContainsFunc(r.letters[l.id], func(o letter) bool {
		return bytes.Equal(o.stream, l.stream) && slices.EqualFunc(o.words, l.words, bytes.Equal)
	})
}

// discardTwins deletes the letters that the groups of h have made of the entries in added.
func discardTwins(tx *store.Tx, h *store.Head, added *readded) error {
	if added.letters == nil {
		return nil
	}
	writers, err := letterWriters(tx, h)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(writers)) {
		dead, _, err := tx.Stream(h.Beside(name))
		if err != nil {
			return err
		}
		if dead == nil || dead == h || retention.MirrorOf(tx, dead.Name) != nil {
			continue
		}
		twins, err := findTwins(tx, dead, writers[name], added, twinUnits/2/len(writers))
		for _, id := range twins {
			if err == nil {
				err = retention.Discard(tx, dead, id)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// letterWriters returns the names of the groups of h that have made letters, by the name of their DEAD-LETTER stream.
func letterWriters(tx *store.Tx, h *store.Head) (map[string]map[string]bool, error) {
	writers := map[string]map[string]bool{}
	prefix := store.AppendRetryKey(nil, h.Prefix, nil)
	err := tx.Scan(prefix, keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		g, err := tx.Group(h, key[len(prefix):])
		if err == nil && g != nil && g.Retry != nil && g.Retry.DeadLetter != "" && g.Retry.DeadLetters > 0 {
			if writers[g.Retry.DeadLetter] == nil {
				writers[g.Retry.DeadLetter] = map[string]bool{}
			}
			writers[g.Retry.DeadLetter][string(g.Name)] = true
		}
		return true, keyspace.FirstError(err, tx.Step(1))
	})
	return writers, err
}

// findTwins returns the letters in dead that one of the groups has made of an entry in added. It spends about so many units
// in each direction, but no more than a quarter of the rest of the budget. After twinColdBytes it ends at an absent cold block.
func findTwins(tx *store.Tx, dead *store.Head, groups map[string]bool, added *readded, units int) (twins []streamid.ID, err error) {
	for _, reverse := range [...]bool{false, true} {
		from, to, end := added.first, streamid.Max, tx.Spent+min(units, (tx.Budget-tx.Spent)/4)
		if reverse {
			from, to = streamid.ID{}, added.first
		}
		coldEnd := tx.ColdWeight() + twinColdBytes
		err = tx.EachEntry(dead, from, to, reverse, func(id streamid.ID, raw []byte) (bool, error) {
			words, err := protocol.EntryWords(raw)
			if l, ok := parseLetter(words); ok && groups[string(l.group)] && added.has(&l) && (!reverse || id != to) {
				twins = append(twins, id)
			}
			return tx.Spent < end, keyspace.FirstError(err, tx.Step(len(words)/64+len(raw)/keyspace.ReadUnit))
		})
		if err != nil && (tx.ColdWeight() < coldEnd || !tx.Forgive(err)) {
			return nil, err
		}
	}
	return twins, nil
}
