package migrate

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/call"
	"millrace/internal/format/partition"
	"millrace/internal/state/streams"
	"millrace/stream/rdb"
)

// A partitioned stream is loaded into a draft for each partition, with XPART LOAD. Then XPART RESTORE gives all drafts their
// names at once. Until then the cluster keeps the old value, and it deletes the drafts of an import that has died.

// checkTakesPartitions returns an error unless the target can load the partitioned stream name. It changes nothing.
func (im *Import) checkTakesPartitions(name []byte) error {
	_, err := im.target.do("XPART", "LOAD", string(streams.DraftName(im.id, partition.Name(name, 0, 0))), "0", "")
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
	*Import
	names     []string
	pieces    []uint64 // that each has got
	renewedAt time.Time
}

// loadPartitioned replaces a key with the partitioned stream k, and counts it.
func (l *linesLoader) loadPartitioned(k *fileKey) error {
	key, d := string(k.Name), &drafts{Import: l.Import, renewedAt: time.Now()}
	l.Progress("loading %v", admin.Text(key))
	err := d.load(k)
	if l.DryRun {
		return cmp.Or(err, l.foreseePartitioned(key))
	}
	if err == nil {
		err = d.restore(k)
	}
	if err != nil {
		if !admin.Passing(err) {
			_ = l.drop(d.names...) // otherwise they expire
		}
		return err
	}
	l.Add(loaded, key)
	l.deferDeadLetters(k)
	return nil
}

// load builds the draft of each partition of k.
func (d *drafts) load(k *fileKey) error {
	for i, part := range k.partitions {
		d.names, d.pieces = append(d.names, string(streams.DraftName(d.id, k.partitioning.Layout.NameOf(i)))), append(d.pieces, 0)
		part.progress = func(done int64) {
			d.Progress("loading partition %d of %v: %s lines are done", i, admin.Text(k.Name), admin.Number(done))
		}
		if err := cmp.Or(eachPiece(part.Key, k.Stream.IDMP, d.send), part.readErr); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	return nil
}

// send adds a piece to the last draft, and keeps the others alive.
func (d *drafts) send(piece *rdb.Stream) error {
	last := len(d.names) - 1
	d.pieces[last]++
	words := []string{"XPART", "LOAD", d.names[last], strconv.FormatUint(d.pieces[last], 10), string(rdb.EncodeStream(piece))}
	switch {
	case bytesOf(words) > call.MaxBytes:
		return errTooLarge
	case d.DryRun:
		return refusalOf([]string{"RESTORE", words[2], "0", words[4]})
	}
	if _, err := d.target.do(words...); err != nil || time.Since(d.renewedAt) < draftRenewal {
		return err
	}
	var renewals [][]string
	for _, name := range d.names {
		renewals = append(renewals, []string{"PEXPIRE", name, strconv.Itoa(streams.DraftLifeMS)})
	}
	d.renewedAt = time.Now()
	_, err := d.target.doAll(renewals...)
	return err
}

// restore turns the drafts into the stream k. XPART RESTORE uses them up, so it is repeated only if they are still there.
func (d *drafts) restore(k *fileKey) error {
	key, sent := string(k.Name), false
	restore := []string{"XPART", "RESTORE", key, string(k.partitioning.Definition(k.Stream, d.id, d.pieces))}
	if d.Replace {
		restore = append(restore, "REPLACE")
	}
	return d.target.with(func(c *admin.Conn) error {
		// XPART INFO waits for a RESTORE that is under way.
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
		if d.Replace && errInfo == nil && admin.Refused(err, "BUSYKEY the key exists") { // it has other partitions
			if _, err = c.Do("DEL", key); err == nil {
				_, err = c.Do(restore...)
			}
		}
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
