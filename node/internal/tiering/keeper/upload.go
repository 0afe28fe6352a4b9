package keeper

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/stream/streamid"
)

const (
	// uploadTimeout limits the writing of one object. After it the upload fails, and begins again under another name.
	uploadTimeout = 15 * time.Minute
	// discardTimeout limits the deletion of an object that was not committed. After it, the garbage list is left to do that.
	discardTimeout = 2 * time.Second
	// commitAttempts is how often a commit is sent while its outcome is unknown. If none has counted, the next upload
	// turns the object into garbage.
	commitAttempts = 3
)

// uploadQueued runs the jobs of the queue, one at a time, until ctx ends.
func (k *Keeper) uploadQueued(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-k.queue.jobs:
			k.runJob(j)
		}
	}
}

func (k *Keeper) runJob(j job) {
	var committed bool
	var err error
	if j.term.ctx.Err() == nil && k.stats.reachable() {
		committed, err = k.upload(j)
	}
	failed := err != nil && j.term.ctx.Err() == nil && !errors.Is(err, cold.ErrAbandoned)
	k.queue.finish(j, failed, time.Now())
	switch {
	case failed:
		k.stats.update(func(s *stats) { s.counts.UploadFailures++; s.uploadErr = err })
		k.cfg.Logger.Warn("an upload to the bucket has failed, and will be repeated", "shard", j.term.shard, "error", err)
		k.recheck.Send()
	case committed:
		k.queue.add(j, time.Now()) // the stream may have more
	}
}

// upload is one attempt to write a segment. One goroutine owns it.
type upload struct {
	*Config
	job
	cold.Upload
	lags   *lags
	object string

	blocks [][]byte    // read and not yet written: one page at most
	next   streamid.ID // where the next page begins
	more   bool        // whether there is a next page
	rows   []cold.Row
	bytes  int64 // of rows
}

// upload runs the next upload of a stream, if one is due, and reports whether it was committed.
func (k *Keeper) upload(j job) (committed bool, err error) {
	cluster := k.cfg.Cluster()
	u := &upload{Config: &k.cfg, job: j, lags: &k.lags, object: cluster.ID + "/" + randomName()}
	k.writing.add(u.object) // before any shard knows the name
	defer k.writing.remove(u.object)
	if due, err := u.begin(cluster.Grace); !due {
		return false, err
	}
	if err := u.read(); err != nil {
		return false, err
	}
	if len(u.blocks) > 0 {
		if err := u.write(); err != nil {
			u.discard()
			return false, err
		}
	}
	if committed, err = u.commit(); !committed {
		return false, err
	}
	k.stats.update(func(s *stats) {
		s.uploadErr = nil
		s.counts.UploadedBytes += uint64(u.bytes)
		if len(u.rows) > 0 {
			s.counts.Uploads++
		}
		if u.Rewrite {
			s.counts.Rewrites++
		}
	})
	return true, nil
}

// randomName returns a name that no object has ever had.
func randomName() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// begin records the object in the shard, so that it becomes garbage if this node dies. It reports whether an upload is due.
func (u *upload) begin(grace time.Duration) (due bool, err error) {
	v, err := u.Do(u.term.ctx, u.term.shard, call.Write, cold.BeginCommand([]byte(u.name), u.object, grace.Milliseconds()))
	if err != nil {
		return false, fmt.Errorf("begin: %w", err)
	}
	begun, err := cold.ParseBegin(v)
	if err != nil || begun == nil {
		return false, err
	}
	u.Upload, u.next, u.more = *begun, begun.From, true
	return true, nil
}

// page reads the page that begins at from. It returns cold.ErrAbandoned if the upload is no longer that of its stream.
func (u *upload) page(kind call.Kind, from streamid.ID) (cold.Page, error) {
	v, err := u.Do(u.term.ctx, u.term.shard, kind, cold.ReadCommand([]byte(u.name), u.object, from))
	if err != nil {
		return cold.Page{}, fmt.Errorf("read the entries from %v on: %w", from, err)
	}
	return cold.ParsePage(v)
}

// read reads pages until u.blocks has a block, or the upload has no more. The local replica answers without waiting for
// the writes under way: if it knows the upload it has all of its entries, and the commit finds out which have gone since.
func (u *upload) read() error {
	for len(u.blocks) == 0 && u.more {
		p, err := u.page(call.ReadStale, u.next)
		if err != nil {
			return err
		}
		u.blocks, u.next, u.more = p.Blocks, p.Next, p.Next != streamid.ID{}
	}
	return nil
}

// write writes the object, and returns nil if it may be committed.
func (u *upload) write() error {
	// The end of the leadership stops fill, but cancels no request. The bucket could still complete a cancelled
	// one, after discard has found nothing to delete.
	ctx, cancel := context.WithTimeout(u.term.run, uploadTimeout)
	defer cancel()
	if err := u.Bucket.Put(ctx, u.object, u.fill); err != nil {
		return err
	}
	// While this node was paused, a new leader may have abandoned the upload and collected its name. Then only this
	// node can delete the object, and it may do so only before it sends a commit. If the upload is still open
	// now, the object exists before its name becomes garbage.
	_, err := u.page(call.Read, u.To)
	return err
}

// fill writes the sealed blocks to w.
func (u *upload) fill(w io.Writer) error {
	var sealer cold.Sealer
	for u.Rewrite || len(u.rows) < cold.SegmentBlocks && u.bytes < cold.SegmentBytes {
		if err := u.read(); err != nil || len(u.blocks) == 0 {
			return err
		}
		stored, row, err := sealer.Seal(u.blocks[0])
		if err != nil {
			return err
		}
		if _, err := w.Write(stored); err != nil {
			return err
		}
		u.lags.wrote(time.Now())
		u.blocks, u.rows, u.bytes = u.blocks[1:], append(u.rows, row), u.bytes+int64(len(stored))
	}
	return nil
}

// commit puts the segment into the manifest, and reports whether it is known to be there.
func (u *upload) commit() (committed bool, err error) {
	argv := cold.CommitCommand([]byte(u.name), u.object, u.rows)
	for attempt := range commitAttempts {
		v, doErr := u.Do(u.term.ctx, u.term.shard, call.Write, argv)
		if err = doErr; err != nil {
			continue
		}
		committed, err = cold.ParseCommit(v)
		// After an attempt with an unknown outcome, a refusal may mean that the segment is in use already.
		if err == nil && !committed && attempt == 0 && len(u.rows) > 0 {
			u.discard()
		}
		return committed, err
	}
	return false, fmt.Errorf("commit: %w", err)
}

// discard deletes the object, which no commit has put into the manifest or ever will. It also does so after the leadership has ended.
func (u *upload) discard() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.term.ctx), discardTimeout)
	defer cancel()
	if err := u.Bucket.Delete(ctx, u.object); err != nil {
		u.Logger.Debug("an object that was not committed is left to the garbage list", "object", u.object, "error", err)
	}
}
