package groups

import (
	"bytes"
	"maps"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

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
		if dead == nil || dead == h || tx.MirrorOf(dead.Name) != nil {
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
