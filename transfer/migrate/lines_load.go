package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/stream/rdb"
)

// Lines imports the JSON lines that Export has written. It changes nothing if a line is damaged, an announced end mark is missing,
// or the target is known to refuse a partitioned stream or a DEAD-LETTER. It is safe to repeat with Replace.
func (im *Import) Lines(path string) error {
	if err := cmp.Or(checkFirstLine(path), im.checkEmpty()); err != nil {
		return err
	}
	im.warnOfPolicies()
	l := newLinesLoader(im)
	return l.finish(im.eachExported(path, l, l.key))
}

func newLinesLoader(im *Import) *linesLoader {
	l := &linesLoader{Import: im}
	l.policies, l.knowsPolicies = im.targetPolicies()
	l.restoring.SetLimit(connections)
	im.onSent = l.noteSent
	return l
}

// finish completes a load whose keys have ended with err.
func (l *linesLoader) finish(err error) error {
	if err == nil {
		err = l.flush()
	}
	err = cmp.Or(l.restoring.Wait(), err)
	l.dropDrafts(err)
	return errors.Join(err, l.setDeadLetters())
}

// checkFirstLine refuses a file of another format, so that its user is not told to add --replace first.
func checkFirstLine(path string) error {
	data, err := openRegular(path)
	if err != nil {
		return err
	}
	defer data.Close()
	if _, err := newRecordReader(data).next(); errors.Is(err, errNoExport) {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// VerifyLines is Verify for the JSON lines that Export has written.
func (im *Import) VerifyLines(path string) error {
	return im.verifyEach(func(visit func(*fileKey) error) error { return im.eachExported(path, nil, visit) })
}

// eachExported checks a whole export, and then calls visit with each key that matches. l is nil unless visit loads the keys.
func (im *Import) eachExported(path string, l *linesLoader, visit func(*fileKey) error) error {
	doing := "comparing"
	if l != nil {
		doing = "loading"
	}
	data, err := openRegular(path)
	if err != nil {
		return err
	}
	defer data.Close()
	info, err := data.Stat()
	if err != nil {
		return err
	}
	f, lines, total := &exportFile{data: data, size: info.Size(), match: im.Match}, 0, int64(0)
	show := func(doing string, offset, of int64) error {
		if lines++; lines%256 == 0 {
			im.Progress("%s the file: %s of %s", doing, admin.Size(uint64(offset)), admin.Size(uint64(of)))
		}
		return im.target.ctx.Err()
	}
	last, err := f.check(func(offset int64) error {
		total = offset
		return show("checking", offset, f.size)
	})
	for db := database.Number(1); db < database.Count && err == nil; db++ {
		if f.databases[db] {
			err = im.checkStoredNames(db, l != nil)
		}
	}
	if err == nil && l != nil {
		l.plan = f.plan
		err = l.checkPlan()
	}
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", path, err)
	}
	if f.marks.miscounted != 0 && im.Strict {
		return fmt.Errorf("%s: line %d: the file has lost or gained lines since the export; nothing was changed", path, f.marks.miscounted)
	}
	if f.marks.miscounted != 0 {
		im.Log.Warn("the file has lost or gained lines since the export", "end_mark_line", f.marks.miscounted)
	}
	if last == nil {
		im.Log.Warn("the file has no keys")
	} else if !f.marks.last {
		last.typ.warnOfEnd(im.Log, last)
	}
	look := func(_ *record, r *recordReader) error { return show(doing, r.offset, total) }
	return f.keys(look, func(k *fileKey) error {
		if !im.Match.has(string(k.Name)) {
			return nil
		}
		return visit(k)
	})
}

// linesLoader loads the keys of an export. Small ones share a pipeline, and others are loaded one at a time.
type linesLoader struct {
	*Import
	batch     [][]string // RESTORE commands
	bytes     int        // of batch
	restoring errgroup.Group
	failed    atomic.Bool // restoring has an error
	plan      loadPlan
	held      []*drafts // of the partitioned streams that wait for others of their slot
	renewedAt time.Time // when the life of held was prolonged

	policies      string // the stream-policies of the target
	knowsPolicies bool   // false if the user may not ask for them
}

func (l *linesLoader) key(k *fileKey) error {
	key := string(k.Name)
	if k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli() {
		return l.load(&l.Tally, k.Key) // which counts it as expired
	}
	if err := k.typ.beforeLoad(l, k); err != nil {
		return err
	}
	if k.partitioning != nil {
		return l.loadPartitioned(k)
	}
	if err := l.renewDrafts(); err != nil {
		return err
	}
	if k.large {
		return l.loadLarge(k)
	}
	restore := []string{"RESTORE", key, fmt.Sprint(k.ExpireAtMS), string(k.typ.encode(k.Key)), "REPLACE", "ABSTTL"}
	size := bytesOf(restore)
	// RESTORE also bounds the records of a value, and the work for its filters. A tiny value reaches neither bound.
	if size > chunkBytes && !k.typ.oneRecord && refusalOf(restore) != nil {
		k.large, k.Value = true, rdb.Value{Stream: k.Stream}
		return l.loadLarge(k)
	}
	if size > wholeBytes {
		return l.restore(&l.Tally, [][]string{restore})
	}
	if l.batch, l.bytes = append(l.batch, restore), l.bytes+size; len(l.batch) < taskKeys && l.bytes < taskBytes {
		return nil
	}
	return l.flush()
}

// flush begins to send the batch. It returns the error of an earlier one.
func (l *linesLoader) flush() error {
	if l.failed.Load() {
		return l.restoring.Wait()
	}
	batch := l.batch
	l.batch, l.bytes = nil, 0
	l.restoring.Go(func() error {
		err := l.restore(&l.Tally, batch)
		l.failed.CompareAndSwap(false, err != nil)
		return err
	})
	return nil
}

// loadLarge loads a value that one RESTORE does not make, while it reads its lines again.
func (l *linesLoader) loadLarge(k *fileKey) error {
	key := string(k.Name)
	l.Progress("loading %v", admin.Text(key))
	k.progress = func(done int64) { l.Progress("loading %v: %s lines are done", admin.Text(key), admin.Number(done)) }
	err := k.typ.loadLarge(l, k)
	if k.readErr != nil { // it is no refusal of the target
		return keyError(key, k.readErr)
	}
	if err == nil {
		l.noteSent(key)
	}
	return keyError(key, l.settle(&l.Tally, key, err))
}

// buildLarge makes such a value with ordinary commands. A stream gets the settings s.
func (l *linesLoader) buildLarge(k *fileKey, s settings) error {
	return l.build(k.Key, s, func(b *builder) {
		k.typ.build(b, k)
		b.wait()
		b.err = cmp.Or(b.err, k.readErr)
	})
}
