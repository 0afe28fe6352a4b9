package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"millrace/internal/kv"
)

// An import with takers follows FLUSHDB, FLUSHALL and SWAPDB, because an application that clears its cache must not end the
// move of the others. The target's own commands would take the positions and the keys that do not match along, so the import
// works key by key, in stages. SWAPDB has three, and a flush only the second:
//
//  1. Copy each key into the other database, under a parked name.
//  2. Delete the keys.
//  3. Give the parked keys their names.
//
// A stage is safe to repeat until anything after it has begun. So it is a round of its own, and the spool notes its end.

const (
	// parkedMark stands between the name of a position key, which keeps the slot, and the name of a key that is parked.
	parkedMark = "parked:"
	// sweepSteps is the number of steps that a stage applies together.
	sweepSteps = 16 << 10
)

// wipes reports whether a command replaces all keys of a database.
func wipes(words []string) bool {
	return len(words) > 0 && slices.ContainsFunc([]string{"FLUSHDB", "FLUSHALL", "SWAPDB"}, func(name string) bool { return strings.EqualFold(words[0], name) })
}

// wipe is such a command, while one of its stages runs.
type wipe struct {
	emptied []*Import           // the takers that lose keys
	swapped map[*Import]*Import // the takers that get keys, by the one that has them now
	written databaseSet         // place.Written after the command

	mu      sync.Mutex
	round   *round // guarded by mu, as all below
	waiting int    // steps in round
	bytes   int    // of these
}

// applyWipe is apply for the next stage of such a command, which has size bytes. n is 0 unless that stage is the last.
func (im *Import) applyWipe(words []string, size int, at *place) (n int, err error) {
	w, err := im.newWipe(words, *at)
	if err != nil {
		return 0, err
	}
	for _, db := range im.takers {
		if at.Stage > 0 || at.Written.has(db.Into) || !w.written.has(db.Into) {
			continue
		}
		// SWAPDB brings it its first keys, which do not have their names before a later stage.
		if err := im.checkUse(db, at); err != nil || at.Ceded.has(db.Into) {
			return 0, err
		}
	}
	stages := []func() error{w.deleteKeys}
	if len(w.swapped) > 0 {
		stages = []func() error{w.park, w.deleteKeys, w.unpark}
	}
	if err := stages[at.Stage](); err != nil {
		return 0, err
	}
	if err := w.round.flush(); err != nil {
		return 0, err
	}
	if at.Stage++; at.Stage < len(stages) {
		return 0, nil
	}
	at.Stage, at.Offset = 0, at.Offset+int64(size)
	at.LastWrite = at.Offset
	at.Written = w.written
	im.Add("commands", "")
	return size, nil
}

// newWipe finds the databases that a command changes. It spares those of the target into which the import has never written.
func (im *Import) newWipe(words []string, at place) (*wipe, error) {
	name := strings.ToUpper(words[0])
	numbers, err := im.wipedDatabases(name, words, at)
	if err != nil {
		return nil, err
	}
	w := &wipe{round: im.newRound(at), swapped: make(map[*Import]*Import), written: at.Written}
	for i, number := range numbers {
		db := im.taker(number)
		var other *Import
		if name == "SWAPDB" {
			other = im.taker(numbers[1-i])
		}
		switch {
		case db == nil && other != nil: // the cut-over copies its keys
			w.written.add(other.Into)
			if err := im.leaveOut(&im.Tally, "the command SWAPDB", ""); err != nil {
				return nil, err
			}
		case db == nil || !at.Written.has(db.Into):
		case db.shared || at.Shared.has(db.Into):
			return nil, db.inDatabase(fmt.Errorf("the source has run %s, and the cluster had keys there before the import wrote any, which would be lost too: begin anew", name))
		default:
			w.emptied = append(w.emptied, db)
			if other != nil {
				w.swapped[db] = other
				w.written.add(other.Into)
			}
		}
	}
	return w, nil
}

// wipedDatabases returns the databases of the source whose keys a command replaces.
func (im *Import) wipedDatabases(name string, words []string, at place) (numbers []uint64, err error) {
	switch name {
	case "FLUSHALL":
		return slices.Sorted(maps.Keys(im.takers)), nil
	case "FLUSHDB":
		return []uint64{at.Database}, nil
	}
	for _, word := range words[1:] {
		if n, err := strconv.ParseUint(word, 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	switch {
	case len(numbers) != 2:
		return nil, fmt.Errorf("%.40q does not name two databases", words)
	case numbers[0] == numbers[1]:
		return nil, nil
	}
	return numbers, nil
}

func (w *wipe) park() error {
	for from, to := range w.swapped {
		err := from.eachTargetKey(func(key string) error {
			restore, err := from.dump(key, to.positionKey(kv.Slot([]byte(key)), parkedMark+key))
			if err != nil {
				return err
			}
			return w.add(to, key, restore...)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *wipe) deleteKeys() error {
	for _, db := range w.emptied {
		if err := db.eachTargetKey(func(key string) error { return w.add(db, key, "DEL", key) }); err != nil {
			return err
		}
	}
	return nil
}

func (w *wipe) unpark() error {
	for _, db := range w.swapped {
		err := db.target.scan(Pattern(positionPrefix+db.id+":{*}"+parkedMark+"*"), "", func(names []string) error {
			for _, parked := range names {
				_, key, _ := strings.Cut(parked, "}"+parkedMark)
				if err := w.add(db, key, "RENAME", parked, key); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// add queues a command for a key of a database, and applies the queue when it is full. Several goroutines may call it.
func (w *wipe) add(db *Import, key string, words ...string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.round.queue(db, step{words: words, key: key, number: w.round.at.Offset + 1, again: true})
	w.waiting, w.bytes = w.waiting+1, w.bytes+bytesOf(words)
	if w.waiting < sweepSteps && w.bytes < roundBytes {
		return nil
	}
	w.waiting, w.bytes = 0, 0
	return w.round.flush()
}
