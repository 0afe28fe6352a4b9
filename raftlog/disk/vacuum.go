package disk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/tick"
)

// VacuumOptions connects DB.Vacuum with its caller. All fields must be set.
type VacuumOptions struct {
	// Spend gets the bytes that were read or rewritten. It bounds their rate by blocking.
	Spend func(bytes uint64)
	// Report gets the present stage in words, and how much of it is done. total is 0 while the vacuum waits.
	Report func(stage string, done, total uint64)
	// Harmless reports whether the older values of a key may stay, because they never hold a user's data.
	Harmless func(key []byte) bool
}

// vacuumPoll is the time between two looks at work that Pebble or a reader has to finish.
const vacuumPoll = 20 * time.Millisecond

// vacuum is one call of DB.Vacuum.
type vacuum struct {
	VacuumOptions
	db        *DB
	horizon   pebble.SeqNum // the writes before the call have lower numbers
	rewritten uint64        // bytes of the files that were replaced
}

// Vacuum returns nil once no file has a key or a value that was deleted or overwritten before the call. It returns
// the bytes of the files that it has rewritten. Writes go on meanwhile. Only one call may run at a time.
//
// Such data is in four places, which Vacuum takes in this order:
//
//  1. Tables have old values, and tombstones, which repeat the key.
//  2. Blob files keep a value after the tables have dropped the reference to it.
//  3. The manifest has the first and the last key of tables that are long gone.
//  4. Replaced files stay while an iterator reads them, and old WALs wait to be used again.
func (db *DB) Vacuum(ctx context.Context, o VacuumOptions) (rewritten uint64, err error) {
	v := &vacuum{VacuumOptions: o, db: db}
	for _, step := range []func(context.Context) error{v.begin, v.cleanTables, v.cleanBlobFiles, v.removeOldFiles} {
		if err := step(ctx); err != nil {
			return v.rewritten, fmt.Errorf("%s database: %w", db.name, err)
		}
	}
	return v.rewritten, nil
}

// begin brings all writes into tables, and waits until compactions may drop everything that these writes have deleted.
func (v *vacuum) begin(ctx context.Context) error {
	if err := v.db.flush(ctx); err != nil {
		return err
	}
	err := v.db.withLayout(func(l *layout) error {
		v.horizon = l.nextSeq
		return nil
	})
	if err != nil {
		return err
	}
	return v.awaitViews(ctx, v.horizon)
}

// awaitViews waits until no view is open that lacks a write below seq. Compactions keep all that a view can see.
func (v *vacuum) awaitViews(ctx context.Context, seq pebble.SeqNum) error {
	for {
		if views := v.db.Metrics().Snapshots; views.Count == 0 || views.EarliestSeqNum >= seq {
			return nil
		}
		v.Report("waiting for a long read, such as that of millrace verify", 0, 0)
		if !tick.Sleep(ctx, vacuumPoll) {
			return ctx.Err()
		}
	}
}

const (
	// minBlobBatch and maxBlobBatch bound the number of blob files that Pebble may rewrite without a pause.
	minBlobBatch, maxBlobBatch = 4, 4096
	// maxIdleRounds bounds the rounds in a row that bring no awaited blob file its turn. A round takes a second if Pebble is busy.
	maxIdleRounds = 600
)

var errBlobsStarved = errors.New("clients delete or overwrite large values faster than their blob files can be rewritten: repeat the vacuum under less load")

// blobPace sizes the rounds of cleanBlobFiles. Pebble always takes the file with the largest share of garbage, so a file with
// one deleted value has its turn only in a round that outlasts all the files which clients have dirtied meanwhile.
type blobPace struct {
	batch      int64 // the files of the next round
	idleRounds int
}

// note takes the outcome of a round: whether an awaited file has had its turn, and whether Pebble has used the whole batch.
func (p *blobPace) note(advanced, usedUp bool) error {
	if advanced {
		p.idleRounds = 0
		return nil
	}
	if usedUp {
		p.batch = min(2*p.batch, maxBlobBatch)
	}
	if p.idleRounds++; p.idleRounds >= maxIdleRounds {
		return errBlobsStarved
	}
	return nil
}

// cleanBlobFiles lets Pebble rewrite blob files until those are replaced that have garbage now. Pebble chooses the order.
func (v *vacuum) cleanBlobFiles(ctx context.Context) error {
	var pending blobsWithGarbage
	err := v.db.withLayout(func(l *layout) error {
		pending = findBlobsWithGarbage(l)
		return nil
	})
	if err != nil {
		return err
	}
	defer v.db.rewrites.Store(0) // the rest of a large batch would run at no bounded rate
	total, paid := uint64(len(pending)), v.db.rewrittenBlobBytes.Load()
	pace := blobPace{batch: int64(min(len(pending), minBlobBatch))}
	for len(pending) > 0 {
		v.Report("rewriting blob files", total-uint64(len(pending)), total)
		if err := v.allowRewrites(ctx, pace.batch); err != nil {
			return err
		}
		before := maps.Clone(pending)
		if err := v.db.withLayout(pending.update); err != nil {
			return err
		}
		bytes := v.db.rewrittenBlobBytes.Load() - paid
		paid += bytes
		v.rewritten += bytes
		v.Spend(bytes)
		if err := pace.note(!maps.Equal(before, pending), v.db.rewrites.Load() <= 0); err != nil {
			return err
		}
	}
	return nil
}

// allowRewrites lets Pebble rewrite some blob files. It returns when the last of them has begun, or after a second.
func (v *vacuum) allowRewrites(ctx context.Context, files int64) error {
	v.db.rewrites.Store(max(files, v.db.rewrites.Load()))
	if err := v.db.flush(ctx); err != nil { // Pebble looks for work only at the end of a flush or a compaction
		return err
	}
	for until := time.Now().Add(time.Second); tick.Sleep(ctx, vacuumPoll); {
		if v.db.rewrites.Load() <= 0 || time.Now().After(until) {
			return nil
		}
	}
	return ctx.Err()
}

// blobsWithGarbage has the blob files that a vacuum waits for, by their IDs.
type blobsWithGarbage map[uint64]watchedBlob

type watchedBlob struct {
	name     string // of its present file
	replaced bool   // it has had another file before
}

func findBlobsWithGarbage(l *layout) blobsWithGarbage {
	found := blobsWithGarbage{}
	for _, b := range l.blobs {
		if b.liveBytes < b.valueBytes {
			found[b.id] = watchedBlob{name: b.name}
		}
	}
	return found
}

// update drops the files that are gone or clean. Later deletions may add garbage for ever, so a file also counts as clean after
// its second rewrite. The first proves nothing, because it may have begun while a table still referred to a deleted value.
func (pending blobsWithGarbage) update(l *layout) error {
	now := findBlobsWithGarbage(l)
	for id, before := range pending {
		after, hasGarbage := now[id]
		switch rewritten := after.name != before.name; {
		case !hasGarbage, rewritten && before.replaced:
			delete(pending, id)
		case rewritten:
			pending[id] = watchedBlob{name: after.name, replaced: true}
		}
	}
	return nil
}

// removeOldFiles replaces the manifest and the WALs, and waits until Pebble has deleted all files that it no longer uses.
func (v *vacuum) removeOldFiles(ctx context.Context) error {
	v.db.freshWALs.Store(true)
	defer v.db.freshWALs.Store(false)
	if err := v.db.flush(ctx); err != nil { // no WAL is being reused after this
		return err
	}
	old, err := v.db.dataFiles()
	if err != nil {
		return err
	}
	for range 2 { // Pebble keeps the manifest before the present one
		if err := v.db.rotateManifest(ctx); err != nil {
			return err
		}
	}
	for pause := vacuumPoll; ; pause = min(2*pause, time.Second) {
		if err := v.db.keepUnused(old); err != nil {
			return err
		}
		if len(old) == 0 {
			return syncDir(v.db.files, v.db.dir)
		}
		if slices.ContainsFunc(slices.Collect(maps.Keys(old)), isWAL) {
			err = v.db.flush(ctx) // the next WAL takes the place of an old one
		} else {
			v.Report("waiting for a backup or a copy that reads old files", 0, 0)
		}
		if err != nil {
			return err
		}
		if !tick.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// dataFiles returns the names of the files that can have keys or values.
func (db *DB) dataFiles() (map[string]bool, error) {
	names, err := db.files.List(db.dir)
	found := make(map[string]bool)
	for _, name := range names {
		isWrittenWAL := isWAL(name) && db.Flusher == nil
		if ext := filepath.Ext(name); ext == tableSuffix || ext == blobSuffix || isWrittenWAL || strings.HasPrefix(name, "MANIFEST-") {
			found[name] = true
		}
	}
	return found, err
}

// keepUnused takes those names out of files that are gone, and those of the present tables and blob files.
func (db *DB) keepUnused(files map[string]bool) error {
	present, err := db.dataFiles()
	if err != nil {
		return err
	}
	maps.DeleteFunc(files, func(name string, _ bool) bool { return !present[name] })
	return db.withLayout(func(l *layout) error {
		for _, name := range l.newestFirst() {
			delete(files, name)
		}
		return nil
	})
}

// anySeq is above the numbers of all writes.
const anySeq = pebble.SeqNum(math.MaxUint64)
