package groups

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XREPLAY dead-key key [READD] IDS numids id [id …]: gives the entries of dead letters back to the groups that gave them up, and
// deletes these letters. It answers a number for each ID; see the constants below.
//
// The stream is a word of the command although each letter names it. Otherwise a forged letter could reach a stream to
// which the user has no right.
var xreplay = keyspace.Command{
	Name: "xreplay", Arity: -6, Flags: command.Write | command.DenyOOM | command.Large,
	Usage:      "dead:key key [READD] IDS ids:(numids:int id...)",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW update"},
	Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
	Summary:    "Gives dead letters back to their groups, which deliver the entries again.",
	Complexity: "O(N) for letters of N bytes.",
	Check: func(argv [][]byte) *resp.Value {
		_, _, refusal := protocol.ParseReplay(argv)
		return refusal
	},
	Work: keyspace.Work{Fixed: 100 + 4*keyspace.PointDeleteMax + 2*twinUnits, Word: 40, WordGroup: 8},
	Run:  store.WithTx(runXReplay),
}

// The answers for one ID.
const (
	replayNoLetter = -1 // there is no such letter, or it is of another stream
	replayGone     = 0  // the entry, the group or its retry policy is gone, or its filter still fails; the letter stays
	replayPending  = 1  // the entry is pending again, under its old ID and with no deliveries, unless the mended filter rejects it
	replayAdded    = 2  // the entry was gone, and READD has added it anew for all groups
)

func runXReplay(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, readd, refusal := protocol.ParseReplay(argv)
	if refusal != nil {
		return *refusal, nil
	}
	dead, refusal, err := tx.NamedStream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	h, refusal, err := tx.NamedStream(argv[2])
	if h != nil && readd {
		refusal, err = admitsLetters(tx, h, dead, ids)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	answers := make([]resp.Value, len(ids))
	var added readded
	filters := replayFilters{}
	source := nameInLetters(tx, argv[2])
	if h != nil {
		source = nameInLetters(tx, h.RootName())
	}
	for i, id := range ids {
		answer := int64(replayNoLetter)
		l, ok, err := loadLetter(tx, dead, id)
		switch {
		case !ok || !bytes.Equal(l.stream, source):
		case added.has(&l):
			answer = replayAdded
		default:
			if answer, err = replay(tx, h, &l, readd, filters); answer == replayAdded && tx.Level >= level.ReplaysCountOnce {
				added.add(id, &l)
			}
		}
		if err == nil && answer >= replayPending {
			err = retention.Discard(tx, dead, id)
		}
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(answer)
	}
	return resp.Array(answers...), discardTwins(tx, h, &added)
}

// admitsLetters is retention.RefuseAppend for XREPLAY with READD. A full stream refuses the command only for the entries that
// it would add anew.
func admitsLetters(tx *store.Tx, h, dead *store.Head, ids []streamid.ID) (*resp.Value, error) {
	refusal, err := retention.RefuseAppend(tx, h)
	if err != nil || refusal == nil || h.Fence != 0 || tx.Level < level.ReplaysNeedNoRoom {
		return refusal, err
	}
	var w retention.Writes
	for _, id := range ids {
		l, ok, err := loadLetter(tx, dead, id)
		if err != nil {
			return nil, err
		}
		if !ok || !bytes.Equal(l.stream, nameInLetters(tx, h.RootName())) || h.Compaction.Field != "" {
			continue
		}
		there, err := hasEntryOf(tx, h, &l)
		if err != nil {
			return nil, err
		}
		if !there {
			w.Entries = append(w.Entries, l.words)
		}
	}
	if ok, err := retention.MakesRoom(tx, h, &w); ok || err != nil {
		return nil, err
	}
	return refusal, nil
}

// loadLetter returns the entry id of the stream dead, which may be nil, and reports whether it is a dead letter.
func loadLetter(tx *store.Tx, dead *store.Head, id streamid.ID) (letter, bool, error) {
	if dead == nil {
		return letter{}, false, nil
	}
	raw, ok, err := tx.GetEntry(dead, id)
	if err = keyspace.FirstError(err, tx.StepWrite(len(raw))); err != nil || !ok {
		return letter{}, false, err
	}
	words, err := protocol.EntryWords(bytes.Clone(raw))
	l, ok := parseLetter(words)
	return l, ok, err
}

// replay gives the entry of a letter back to the stream h, which may be nil, and returns the answer.
func replay(tx *store.Tx, h *store.Head, l *letter, readd bool, filters replayFilters) (int64, error) {
	if h == nil {
		return replayGone, nil
	}
	g, err := tx.Group(h, l.group)
	if err != nil || g == nil {
		return replayGone, err
	}
	switch there, err := hasEntryOf(tx, h, l); {
	case err != nil:
		return 0, err
	case !there && readd && h.Last != streamid.Max && h.Compaction.Field == "": // it would replace a newer entry
		return replayAdded, entries.AppendOwn(tx, h, h.Name, l.words, 0)
	case !there, !g.Retry.On():
		return replayGone, nil
	case g.Delivered.Less(l.id) && tx.Level < level.ReplaysCountOnce:
		return replayPending, nil
	}
	switch matches, undecided, err := refilterLetter(tx, h, g, l, filters); {
	case err != nil, undecided:
		return replayGone, err
	case !matches:
		return replayPending, nil
	}
	f := retention.NewFinder(tx, h, 1)
	r, err := findReleasable(f, g, l.id, true)
	if err = f.Close(err); err != nil {
		return 0, err
	}
	// After XGROUP SETID the entry may be on its way already: the group has it pending again, or will come to it.
	underWay := g.Delivered.Less(l.id)
	if r.pending {
		underWay = rulingFor(g.Retry, r.p, tx.NowMS) != rulingSpent || r.p.State == protocol.TurnUnfiltered
	}
	if underWay && tx.Level >= level.ReplaysCountOnce {
		return replayPending, nil
	}
	if g.Ordered() && !r.pending {
		if free, err := admitReplayed(tx, h, g, l.id); err != nil || !free {
			return replayPending, err
		}
	}
	tx.TouchKey(&h.Key)
	return replayPending, release(tx, h, g, l.id, &r, &nackArgs{retries: 0})
}

// hasEntryOf reports whether h has the entry of a letter. After a DEL, another entry may have its ID.
func hasEntryOf(tx *store.Tx, h *store.Head, l *letter) (bool, error) {
	raw, ok, err := tx.GetEntry(h, l.id)
	if err = keyspace.FirstError(err, tx.StepRead(len(raw))); err != nil || !ok || tx.Ended(h, raw) {
		return false, err
	}
	words, err := protocol.EntryWords(raw)
	return slices.EqualFunc(WithoutLetterFields(words), l.words, bytes.Equal), err
}
