package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XREPLAY dead-key key [READD] IDS numids id [id …]: gives the entries of dead letters back to the groups that gave them up, and
// deletes these letters. It answers a number for each ID; see the constants below.
//
// The stream is a word of the command although each letter names it. Otherwise a forged letter could reach a stream to
// which the user has no right.
var xreplay = keyspace.Command{
	Command: command.Command{
		Name: "xreplay", Arity: -6, Flags: command.Write | command.DenyOOM | command.Large,
		Usage:      "dead:key key [READD] IDS ids:(numids:int id...)",
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW update"},
		Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Gives dead letters back to their groups, which deliver the entries again.",
		Complexity: "O(N) for letters of N bytes.",
		Check: func(argv [][]byte) *resp.Value {
			_, _, refusal := ParseReplay(argv)
			return refusal
		},
	},
	Work: keyspace.Work{Fixed: 100 + 4*keyspace.PointDeleteMax + 2*twinUnits, Word: 40, WordGroup: 8},
	Run:  withTx(runXReplay),
}

// The answers for one ID.
const (
	replayNoLetter = -1 // there is no such letter, or it is of another stream
	replayGone     = 0  // the entry, the group or its retry policy is gone, or its filter still fails; the letter stays
	replayPending  = 1  // the entry is pending again, under its old ID and with no deliveries, unless the mended filter rejects it
	replayAdded    = 2  // the entry was gone, and READD has added it anew for all groups
)

const maxReplayIDs = 1000

var errReplayMany = resp.Err(fmt.Sprintf("ERR XREPLAY takes at most %d IDs", maxReplayIDs))

// ParseReplay reads the IDs and the option of XREPLAY.
func ParseReplay(argv [][]byte) (ids []ID, readd bool, refusal *resp.Value) {
	words := argv[3:]
	if readd = command.IsWord(words[0], "READD"); readd {
		words = words[1:]
	}
	switch n, ok := command.ParseInt(words[1]); {
	case bytes.Equal(argv[1], argv[2]):
		refusal = &keyspace.ErrSameObject
	case !command.IsWord(words[0], "IDS"):
		refusal = detail.Got(errIDsRequired, words[0])
	case !ok || n < 1:
		refusal = detail.Got(errNumIDs, words[1])
	case n != int64(len(words)-2):
		refusal = &errNumIDsCount
	case n > maxReplayIDs:
		refusal = &errReplayMany
	default:
		ids, refusal = parseNamedIDs(words[2:])
	}
	return ids, readd, refusal
}

func runXReplay(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, readd, refusal := ParseReplay(argv)
	if refusal != nil {
		return *refusal, nil
	}
	dead, refusal, err := tx.namedStream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	h, refusal, err := tx.namedStream(argv[2])
	if h != nil && readd {
		refusal, err = tx.admitsLetters(h, dead, ids)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	answers := make([]resp.Value, len(ids))
	var added readded
	filters := replayFilters{}
	source := tx.nameInLetters(argv[2])
	if h != nil {
		source = tx.nameInLetters(h.rootName())
	}
	for i, id := range ids {
		answer := int64(replayNoLetter)
		l, ok, err := tx.letter(dead, id)
		switch {
		case !ok || !bytes.Equal(l.stream, source):
		case added.has(&l):
			answer = replayAdded
		default:
			if answer, err = tx.replay(h, &l, readd, filters); answer == replayAdded && tx.Level >= level.Three {
				added.add(id, &l)
			}
		}
		if err == nil && answer >= replayPending {
			err = tx.discard(dead, id)
		}
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(answer)
	}
	return resp.Array(answers...), tx.discardTwins(h, &added)
}

// admitsLetters is Tx.admits for XREPLAY with READD. A full stream refuses the command only for the entries that it would add anew.
func (tx *Tx) admitsLetters(h, dead *Head, ids []ID) (*resp.Value, error) {
	refusal, err := tx.admits(h)
	if err != nil || refusal == nil || h.Fence != 0 || tx.Level < level.Three {
		return refusal, err
	}
	var w write
	for _, id := range ids {
		l, ok, err := tx.letter(dead, id)
		if err != nil {
			return nil, err
		}
		if !ok || !bytes.Equal(l.stream, tx.nameInLetters(h.rootName())) || h.compaction.field != "" {
			continue
		}
		there, err := tx.hasEntryOf(h, &l)
		if err != nil {
			return nil, err
		}
		if !there {
			w.entries = append(w.entries, l.words)
		}
	}
	if ok, err := tx.makesRoom(h, &w); ok || err != nil {
		return nil, err
	}
	return refusal, nil
}

// letter returns the entry id of the stream dead, which may be nil, and reports whether it is a dead letter.
func (tx *Tx) letter(dead *Head, id ID) (letter, bool, error) {
	if dead == nil {
		return letter{}, false, nil
	}
	raw, ok, err := tx.getEntry(dead, id)
	if err = keyspace.FirstError(err, tx.StepWrite(len(raw))); err != nil || !ok {
		return letter{}, false, err
	}
	words, err := entryWords(bytes.Clone(raw))
	l, ok := parseLetter(words)
	return l, ok, err
}

// replay gives the entry of a letter back to the stream h, which may be nil, and returns the answer.
func (tx *Tx) replay(h *Head, l *letter, readd bool, filters replayFilters) (int64, error) {
	if h == nil {
		return replayGone, nil
	}
	g, err := tx.group(h, l.group)
	if err != nil || g == nil {
		return replayGone, err
	}
	switch there, err := tx.hasEntryOf(h, l); {
	case err != nil:
		return 0, err
	case !there && readd && h.Last != MaxID && h.compaction.field == "": // it would replace a newer entry
		return replayAdded, tx.appendOwn(h, h.Name, l.words, 0)
	case !there, !g.retry.on():
		return replayGone, nil
	case g.delivered.Less(l.id) && tx.Level < level.Three:
		return replayPending, nil
	}
	switch matches, undecided, err := tx.refilterLetter(h, g, l, filters); {
	case err != nil, undecided:
		return replayGone, err
	case !matches:
		return replayPending, nil
	}
	f := tx.finder(h, 1)
	r, err := f.releasable(g, l.id, true)
	if err = f.close(err); err != nil {
		return 0, err
	}
	// After XGROUP SETID the entry may be on its way already: the group has it pending again, or will come to it.
	underWay := g.delivered.Less(l.id)
	if r.pending {
		underWay = g.retry.ruling(r.p, tx.NowMS) != rulingSpent || r.p.state == turnUnfiltered
	}
	if underWay && tx.Level >= level.Three {
		return replayPending, nil
	}
	if g.ordered() && !r.pending {
		if free, err := tx.admitReplayed(h, g, l.id); err != nil || !free {
			return replayPending, err
		}
	}
	tx.TouchKey(&h.Key)
	return replayPending, tx.release(h, g, l.id, &r, &nackArgs{retries: 0})
}

// hasEntryOf reports whether h has the entry of a letter. After a DEL, another entry may have its ID.
func (tx *Tx) hasEntryOf(h *Head, l *letter) (bool, error) {
	raw, ok, err := tx.getEntry(h, l.id)
	if err = keyspace.FirstError(err, tx.StepRead(len(raw))); err != nil || !ok || tx.ended(h, raw) {
		return false, err
	}
	words, err := entryWords(raw)
	return slices.EqualFunc(ownWords(words), l.words, bytes.Equal), err
}
