package streams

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
	id            ID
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
	l.id, ok = parseID(words[n+3], 0)
	return l, ok
}

// ownWords returns the words of an entry without the six fields, if it is a dead letter.
func ownWords(words [][]byte) [][]byte {
	if l, ok := parseLetter(words); ok {
		return l.words
	}
	return words
}

// reason returns why an entry is spent, and the event that counts its dead letter.
func (t turn) reason() (string, Event) {
	switch t.state {
	case turnFailed:
		return "failed", DeadFailed
	case turnRejected:
		return "rejected", DeadRejected
	case turnUnfiltered:
		return reasonUnfiltered, DeadUnfiltered
	case turnTrimmed:
		return "trimmed", DeadTrimmed
	}
	return "timeout", DeadTimedOut
}

// The pause after the stream of dead letters has refused one doubles from the first to the second.
const (
	minStuckMS = 1000
	maxStuckMS = 5 * 60_000
)

// eachSpent is eachTurn for the entries that are spent.
func (tx *Tx) eachSpent(h *Head, g *group, f func(id ID, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	return tx.eachTurn(h, g, g.retry.finalFrom, spentBelow(tx.NowMS), f)
}

// spentBelow returns the place after the entries that are spent at nowMS.
func spentBelow(nowMS int64) claimPlace { return claimPlace{due: finalPlaces | uint64(nowMS+1)} }

// buries reports whether spent entries become dead letters at nowMS.
func (p *retryPolicy) buries(nowMS int64) bool {
	return p.deadLetter != "" && !p.paused && p.stuckUntilMS <= uint64(nowMS)
}

// burySpent turns spent entries of g into dead letters. It has the results of a duty.
func (tx *Tx) burySpent(h *Head, g *group, most int) (units int, nextMS int64, err error) {
	p, before := g.retry, tx.Spent
	buried, waits := 0, false
	next, err := tx.eachSpent(h, g, func(id ID, e pendingEntry) (bool, error) {
		if !p.buries(tx.NowMS) || buried > 0 && tx.Spent-before >= most {
			return false, nil
		}
		buried++
		left, err := tx.bury(h, g, id, e)
		if waits = tx.forgive(err); waits {
			return false, nil
		}
		return left, err
	})
	if err != nil {
		return 0, 0, err
	}
	if p.finalFrom.less(next) {
		if p.finalFrom = next; !next.less(g.local.spent) {
			g.local.spent = claimPlace{}
		}
		tx.changedGroup(h, g)
	}
	if waits && tx.Level >= level.Four {
		if more, err := tx.buryLocal(h, g, most-(tx.Spent-before)); more || err != nil {
			return tx.Spent - before, tx.NowMS, err
		}
	}
	if p.deadLetter != "" && !p.paused {
		if nextMS, err = tx.firstTurn(h, g, p.finalFrom, keptPlaces); nextMS != 0 {
			nextMS = max(nextMS, tx.NowMS, int64(p.stuckUntilMS))
		}
	}
	if waits && err == nil {
		nextMS, err = tx.NowMS+coldPauseMS, tx.wishSpent(h, g)
	}
	return tx.Spent - before, nextMS, err
}

// The bounds of wishSpent: the entries that it looks at, and the blocks that these may lie in.
const wishedSpent, wishedSpentBlocks = 256, 16

// wishSpent asks for the cold blocks of the next spent entries. Otherwise each block would cost a pause of its own.
func (tx *Tx) wishSpent(h *Head, g *group) error {
	entries, blocks, latest := wishedSpent, wishedSpentBlocks, chunk{}
	_, err := tx.eachSpent(h, g, func(id ID, _ pendingEntry) (_ bool, err error) {
		if !id.Less(h.First) && h.coldFrom(id) && (id.Less(latest.First) || latest.Last.Less(id)) {
			if _, _, err = tx.getEntry(h, id); err == nil || tx.forgive(err) {
				latest, err = tx.chunkOf(h, id)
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
func (tx *Tx) bury(h *Head, g *group, id ID, e pendingEntry) (bool, error) {
	raw, exists, err := tx.getEntry(h, id)
	if err != nil { // it may be a miss, which _DUE does not undo
		return false, err
	}
	if !exists || tx.ended(h, raw) {
		return true, tx.dropGone(h, g, id)
	}
	if added, err := tx.addLetter(h, g, id, e, raw); !added {
		return false, err
	}
	p := g.retry
	if !p.failedBeforeResume(e) && e.state != turnUnfiltered { // no worker has failed on an unfiltered entry
		p.deadRun++
	}
	if p.deadPause > 0 && p.deadRun >= p.deadPause {
		p.paused, p.deadRun = true, 0
		tx.count(GroupPaused, 1)
	}
	return true, tx.dropPending(h, g, id)
}

// addLetter adds the dead letter of the pending entry id, which has the record raw. It reports whether the stream of letters has taken it.
func (tx *Tx) addLetter(h *Head, g *group, id ID, e pendingEntry, raw []byte) (bool, error) {
	p, name := g.retry, h.beside(g.retry.deadLetter)
	tx.changedGroup(h, g)
	// A name that has expired is left to _EXPIRE, because its removal would change the agenda during the walk over it.
	to, err := tx.loadHead(name)
	if err != nil {
		return false, err
	}
	takes, err := tx.takesOwn(to, func() ([][]byte, error) { return tx.letterWords(h, g, id, e, raw) })
	if err != nil {
		return false, err
	}
	if to == h || !takes || !h.sendsLettersTo(to) || tx.mirrorOf(name) != nil { // to is h after a RENAME below level 3
		p.stuckMS = min(max(2*p.stuckMS, minStuckMS), maxStuckMS)
		p.stuckUntilMS = uint64(tx.NowMS) + p.stuckMS
		return false, tx.StepRead(len(raw))
	}
	words, err := tx.letterWords(h, g, id, e, raw)
	if err == nil {
		err = tx.appendOwn(to, name, words, 0)
	}
	if err != nil {
		return false, err
	}
	_, event := e.reason()
	tx.count(event, 1)
	p.stuckMS, p.stuckUntilMS = 0, 0
	p.deadLetters++
	return true, nil
}

// failedBeforeResume reports whether the spent entry e says nothing about the workers since the last PAUSED NO.
func (p *retryPolicy) failedBeforeResume(e pendingEntry) bool {
	if e.cid != 0 {
		return e.time < p.resumedMS
	}
	return e.at < p.resumedMS
}

// lostMS returns the time of the failure of e, which is taken from its owner at nowMS without an answer. A delivery from before
// the last PAUSED NO keeps its time, for failedBeforeResume.
func (p *retryPolicy) lostMS(e pendingEntry, nowMS int64) uint64 {
	if e.cid != 0 && e.time < p.resumedMS {
		return max(e.time, longAgoMS)
	}
	return uint64(nowMS)
}

// abandoned returns the turn of an entry whose owner is deleted at nowMS.
func (p *retryPolicy) abandoned(e pendingEntry, nowMS int64) turn {
	t := p.released(e, nowMS, 0)
	if t.final() {
		t.at = p.lostMS(e, nowMS)
	}
	return t
}

// letterWords returns the dead letter of an entry with the record raw. If the entry is a dead letter itself, its six fields are
// replaced, so that letters cannot grow for ever between two streams.
func (tx *Tx) letterWords(h *Head, g *group, id ID, e pendingEntry, raw []byte) ([][]byte, error) {
	words, err := entryWords(bytes.Clone(raw))
	if err != nil {
		return nil, err
	}
	words = ownWords(words)
	owner, err := tx.ownerName(h, g, pendingEntry{cid: cmp.Or(e.cid, e.owner)})
	if err != nil && !errors.Is(err, errNoConsumer) { // it may have been deleted
		return nil, err
	}
	reason, _ := e.reason()
	values := [len(letterFields)][]byte{tx.nameInLetters(h.rootName()), id.Append(nil), g.name, owner, strconv.AppendUint(nil, e.deliveries, 10), []byte(reason)}
	words = slices.Grow(words, 2*len(values))
	for i, v := range values {
		words = append(words, []byte(letterFields[i]), v)
	}
	return words, nil
}

// nameInLetters returns the name by which a dead letter calls its stream: the one that the clients of its database use.
func (tx *Tx) nameInLetters(key []byte) []byte {
	if tx.Level < level.Three {
		return key
	}
	return database.Of(key).Name(key)
}

// giveUp makes the pending entry id spent, because somebody asks for it although it has had all its deliveries. Its
// owner has probably crashed on it.
func (tx *Tx) giveUp(h *Head, g *group, id ID, e pendingEntry) error {
	return tx.takeAway(h, g, id, e, turn{state: turnTimedOut, at: g.retry.lostMS(e, tx.NowMS), owner: cmp.Or(e.cid, e.owner)})
}

// takeAway leaves the pending entry id without an owner until the turn t.
func (tx *Tx) takeAway(h *Head, g *group, id ID, e pendingEntry, t turn) error {
	e.turn, e.time = t, g.released
	g.released++
	tx.changedGroup(h, g)
	return tx.movePending(h, g, id, nil, e)
}

// acknowledge takes the entry id off the pending list of g, because a consumer has finished it.
func (tx *Tx) acknowledge(h *Head, g *group, id ID) error {
	if g.retry != nil {
		g.retry.deadRun = 0
	}
	return tx.dropPending(h, g, id)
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
	letters map[ID][]letter // by the old ID of the entry; after a DEL, several entries may have had it
	first   ID              // of the first of these letters
}

func (r *readded) add(id ID, l *letter) {
	if r.letters == nil {
		r.letters, r.first = map[ID][]letter{}, id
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
func (tx *Tx) discardTwins(h *Head, added *readded) error {
	if added.letters == nil {
		return nil
	}
	writers, err := tx.letterWriters(h)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(writers)) {
		dead, _, err := tx.stream(h.beside(name))
		if err != nil {
			return err
		}
		if dead == nil || dead == h || tx.mirrorOf(dead.Name) != nil {
			continue
		}
		twins, err := tx.findTwins(dead, writers[name], added, twinUnits/2/len(writers))
		for _, id := range twins {
			if err == nil {
				err = tx.discard(dead, id)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// letterWriters returns the names of the groups of h that have made letters, by the name of their DEAD-LETTER stream.
func (tx *Tx) letterWriters(h *Head) (map[string]map[string]bool, error) {
	writers := map[string]map[string]bool{}
	prefix := appendRetryKey(nil, h.Prefix, nil)
	err := tx.Scan(prefix, keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		g, err := tx.group(h, key[len(prefix):])
		if err == nil && g != nil && g.retry != nil && g.retry.deadLetter != "" && g.retry.deadLetters > 0 {
			if writers[g.retry.deadLetter] == nil {
				writers[g.retry.deadLetter] = map[string]bool{}
			}
			writers[g.retry.deadLetter][string(g.name)] = true
		}
		return true, keyspace.FirstError(err, tx.Step(1))
	})
	return writers, err
}

// findTwins returns the letters in dead that one of the groups has made of an entry in added. It spends about so many units
// in each direction, but no more than a quarter of the rest of the budget. After twinColdBytes it ends at an absent cold block.
func (tx *Tx) findTwins(dead *Head, groups map[string]bool, added *readded, units int) (twins []ID, err error) {
	for _, reverse := range [...]bool{false, true} {
		from, to, end := added.first, MaxID, tx.Spent+min(units, (tx.Budget-tx.Spent)/4)
		if reverse {
			from, to = ID{}, added.first
		}
		coldEnd := tx.coldWeight() + twinColdBytes
		err = tx.eachEntry(dead, from, to, reverse, func(id ID, raw []byte) (bool, error) {
			words, err := entryWords(raw)
			if l, ok := parseLetter(words); ok && groups[string(l.group)] && added.has(&l) && (!reverse || id != to) {
				twins = append(twins, id)
			}
			return tx.Spent < end, keyspace.FirstError(err, tx.Step(len(words)/64+len(raw)/keyspace.ReadUnit))
		})
		if err != nil && (tx.coldWeight() < coldEnd || !tx.forgive(err)) {
			return nil, err
		}
	}
	return twins, nil
}
