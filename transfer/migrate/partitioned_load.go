package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// A partitioned stream is loaded into a draft for each partition, with XPART LOAD. Then XPART RESTORE checks all drafts, and only
// then puts them in the place of the old value. The cluster deletes the drafts of an import that has died.
//
// A stream and its dead letters share a slot, and must have the same partitions. So no stream is restored before all partitioned
// streams of its slot have their drafts, whatever their order in the file.

// checkTakesPartitions returns an error unless the target can load the partitioned stream name. It changes nothing.
func (im *Import) checkTakesPartitions(name []byte) error {
	_, err := im.target.do("XPART", "LOAD", string(protocol.DraftName(im.id, partition.Name(name, 0, 0))), "0", "")
	switch {
	case err == nil:
		return nil
	case admin.Refused(err, "ERR unknown", "ERR 'xpart|load' needs feature level"):
		return fmt.Errorf("%v is a partitioned stream, which only a cluster at feature level 4 can import: see millrace cluster upgrade, or leave it out with --match", admin.Text(name))
	}
	return keyError(string(name), err)
}

// drafts are those of one stream.
type drafts struct {
	*linesLoader
	key        string
	names      []string
	pieces     []uint64 // that each has got
	definition []byte   // nil until all are whole
}

// loadPartitioned builds the drafts of k. If k is the last partitioned stream of its slot, it restores all of them.
func (l *linesLoader) loadPartitioned(k *fileKey) error {
	d, slot := &drafts{linesLoader: l, key: string(k.Name)}, kv.Slot(k.Name)
	l.Progress("loading %v", admin.Text(d.key))
	if l.DryRun {
		return keyError(d.key, cmp.Or(d.load(k), l.foreseePartitioned(d.key)))
	}
	if l.plan.partitioned[d.key] == nil {
		return keyError(d.key, errors.New("its lines have changed during the import"))
	}
	l.held = append(l.held, d)
	if err := d.load(k); err != nil {
		return keyError(d.key, err)
	}
	d.definition = k.partitioning.Definition(k.Stream, l.id, d.pieces)
	if l.plan.unloaded[slot]--; l.plan.unloaded[slot] > 0 {
		return nil
	}
	return l.restoreSlot(slot)
}

// restoreSlot restores the held streams of a slot, and counts them. An old value that sends letters goes before the one that takes
// them, because only then can that one get other partitions.
func (l *linesLoader) restoreSlot(slot uint16) error {
	isHeld := func(key string) bool {
		return slices.ContainsFunc(l.held, func(d *drafts) bool { return d.key == key })
	}
	inSlot := func(d *drafts) bool { return kv.Slot([]byte(d.key)) == slot }
	for {
		i := slices.IndexFunc(l.held, func(d *drafts) bool { return inSlot(d) && !isHeld(l.plan.partitioned[d.key].oldFrom) })
		if i < 0 { // old ordinary streams may send letters in a circle
			i = slices.IndexFunc(l.held, inSlot)
		}
		if i < 0 {
			return nil
		}
		d := l.held[i]
		err := d.restore()
		if err == nil || admin.Passing(err) || l.target.ctx.Err() != nil {
			l.noteSent(d.key)
		}
		if err != nil {
			return keyError(d.key, err)
		}
		l.Add(loaded, d.key)
		l.held = slices.Delete(l.held, i, i+1)
	}
}

// renewDrafts keeps the held drafts alive.
func (l *linesLoader) renewDrafts() error {
	if len(l.held) == 0 || time.Since(l.renewedAt) < draftRenewal {
		return nil
	}
	var renewals [][]string
	for _, d := range l.held {
		for _, name := range d.names {
			renewals = append(renewals, []string{"PEXPIRE", name, strconv.Itoa(protocol.DraftLifeMS)})
		}
	}
	l.renewedAt = time.Now()
	_, err := l.target.doAll(renewals...)
	return err
}

// dropDrafts deletes the held drafts of an import that has ended with err. If the target is away, they expire.
func (l *linesLoader) dropDrafts(err error) {
	for i := 0; i < len(l.held) && !admin.Passing(err); i++ {
		err = l.drop(l.held[i].names...)
	}
}

// load builds the draft of each partition of k.
func (d *drafts) load(k *fileKey) error {
	misplaced := 0
	for i, part := range k.partitions {
		d.names, d.pieces = append(d.names, string(protocol.DraftName(d.id, k.partitioning.Layout.NameOf(i)))), append(d.pieces, 0)
		part.progress = func(done int64) {
			d.Progress("loading partition %d of %v: %s lines are done", i, admin.Text(k.Name), admin.Number(done))
		}
		send := func(piece *rdb.Stream) error {
			misplaced += noteStrays(k.partitioning, i, piece)
			return d.send(piece)
		}
		if err := cmp.Or(eachPiece(part.Key, k.Stream.IDMP, send), part.readErr); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	if misplaced > 0 {
		d.Log.Warn("entries are not in the partitions of their keys", "key", admin.Text(k.Name), "entries", misplaced)
	}
	return nil
}

// noteStrays looks in a piece of partition i for entries whose keys a SCALE has moved, because the stream must refuse COMPACT over them.
// It returns the number of entries that no SCALE of this stream explains, and that are no dead letters, which follow their source.
func noteStrays(p *protocol.Partitioning, i int, piece *rdb.Stream) (misplaced int) {
	if i == p.Layout.Len() { // an origin has all keys, and refuses COMPACT as long as it has entries
		return 0
	}
	for _, c := range piece.Chunks {
		for _, e := range c.Entries {
			key := partition.Key(e.Words, p.Layout.Field)
			if p.Layout.OfKey(key) == i {
				continue
			}
			p.Partitions[i].Stray = e.ID
			moved := slices.ContainsFunc(p.Layout.Earlier, func(n int) bool { return partition.OfKey(key, n) == i })
			if isLetter := len(partition.Key(e.Words, []byte("_dead-id"))) > 0; !moved && !isLetter {
				misplaced++
			}
		}
	}
	return misplaced
}

// send adds a piece to the last draft, and keeps the others alive.
func (d *drafts) send(piece *rdb.Stream) error {
	last := len(d.names) - 1
	d.pieces[last]++
	words := []string{"XPART", "LOAD", d.names[last], strconv.FormatUint(d.pieces[last], 10), string(rdb.EncodeStream(piece))}
	switch {
	case bytesOf(words) > limit.CommandBytes:
		return errTooLarge
	case d.DryRun:
		return refusalOf([]string{"RESTORE", words[2], "0", words[4]})
	}
	if _, err := d.target.do(words...); err != nil {
		return err
	}
	return d.renewDrafts()
}

// restore turns the drafts into their stream. XPART RESTORE uses them up, so it is repeated only if they are still there.
func (d *drafts) restore() error {
	key, sent := d.key, false
	restore := []string{"XPART", "RESTORE", key, string(d.definition)}
	if d.Replace {
		restore = append(restore, "REPLACE")
	}
	return d.target.with(func(c *admin.Conn) error {
		// XPART INFO waits for a RESTORE that has begun to use the drafts.
		_, errInfo := c.Do("XPART", "INFO", key)
		if admin.Passing(errInfo) {
			return errInfo
		}
		switch there, err := c.Do(append([]string{"EXISTS"}, d.names...)...); {
		case err != nil:
			return err
		case sent && there.Int == 0 && errInfo == nil:
			return nil
		case there.Int < int64(len(d.names)):
			return fmt.Errorf("only %d of its %d partitions are still in the cluster; repeat the import", there.Int, len(d.names))
		}
		sent = true
		_, err := c.Do(restore...)
		return err
	})
}

// foreseePartitioned is foresee for a partitioned stream, which may replace another.
func (im *Import) foreseePartitioned(key string) error {
	exists, err := im.target.do("EXISTS", key)
	switch {
	case err != nil:
		return err
	case exists.Int == 0:
		im.Add(wouldCopy, key)
	case im.Replace:
		im.Add(wouldReplace, key)
	default:
		im.Add(wouldRefuse, key)
	}
	return nil
}
