package stream

import (
	"bytes"
	"maps"
	"slices"
)

// Several groups can give up the same entry, and each makes a letter. XREPLAY READD adds the entry anew for all groups. If the
// other letters, its twins, were replayed too, each group would get the job once for each letter. So READD deletes the twins.
//
// Letters have no index by entry, and twins are made at about the same time. So the search begins at the time of the replayed
// letter, goes both ways in each stream of letters, and ends after twinUnits.

// twinUnits bounds the search for twins. A small letter takes one unit.
const twinUnits = 100_000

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
		dead, _, err := tx.stream([]byte(name))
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
	prefix := appendRetryKey(nil, h.prefix, nil)
	err := tx.scan(prefix, after(prefix), func(key, _ []byte) (bool, error) {
		g, err := tx.group(h, key[len(prefix):])
		if err == nil && g != nil && g.retry != nil && g.retry.deadLetter != "" && g.retry.deadLetters > 0 {
			if writers[g.retry.deadLetter] == nil {
				writers[g.retry.deadLetter] = map[string]bool{}
			}
			writers[g.retry.deadLetter][string(g.name)] = true
		}
		return true, firstError(err, tx.step(1))
	})
	return writers, err
}

// findTwins returns the letters in dead that one of the groups has made of an entry in added. It spends about so many units
// in each direction, but no more than a quarter of the rest of the budget.
func (tx *Tx) findTwins(dead *Head, groups map[string]bool, added *readded, units int) (twins []ID, err error) {
	for _, reverse := range [...]bool{false, true} {
		from, to, end := added.first, MaxID, tx.spent+min(units, (tx.budget-tx.spent)/4)
		if reverse {
			from, to = ID{}, added.first
		}
		err = tx.eachEntry(dead, from, to, reverse, func(id ID, raw []byte) (bool, error) {
			words, err := entryWords(raw)
			if l, ok := parseLetter(words); ok && groups[string(l.group)] && added.has(&l) && (!reverse || id != to) {
				twins = append(twins, id)
			}
			return tx.spent < end, firstError(err, tx.step(len(words)/64+len(raw)/readUnit))
		})
		if err != nil {
			return nil, err
		}
	}
	return twins, nil
}
