package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/durable"
	"millrace/internal/tick"
)

// CutOver ends the import that follows the source with a spool in dir:
//
//  1. It waits until that import has caught up.
//  2. It pauses the writers of the source, unless pause is 0. Then they must have been stopped.
//  3. It waits for their last commands, and compares both sides. The Tally has the result.
//  4. It ends the import, and deletes its positions.
//
// It returns the time at which the pause ends. After an error in 1 to 3, the pause is over and the import goes on.
func (im *Import) CutOver(source Server, dir string, pause time.Duration, deep bool) (until time.Time, err error) {
	from := newPool(im.target.ctx, source)
	before, err := im.caughtUp(from, dir)
	if err == nil && pause == 0 && tick.Sleep(im.target.ctx, quietFor) {
		err = im.unchanged(from, dir, before)
	}
	if err != nil {
		return until, err
	}
	if until = time.Now().Add(pause); pause > 0 {
		if _, err := from.do("CLIENT", "PAUSE", fmt.Sprint(pause.Milliseconds()), "WRITE"); err != nil {
			return until, fmt.Errorf("pause the source: %w", err)
		}
	}
	err = im.mend(from, dir, deep)
	if err == nil && pause > 0 && time.Now().After(until) {
		err = errors.New("the comparison took longer than --pause-source")
	}
	if err == nil {
		return until, im.end(dir)
	}
	if pause > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // also after an interrupt
		defer cancel()
		_, e := newPool(ctx, source).do("CLIENT", "UNPAUSE")
		err = errors.Join(err, e)
	}
	return until, err
}

// caughtUp waits until the import has applied all that the source has done so far.
func (im *Import) caughtUp(from *pool, dir string) (state, error) {
	id, err := infoField(from, "replication", "master_replid")
	text, err2 := infoField(from, "replication", "master_repl_offset")
	cluster, err3 := im.cluster()
	offset, err4 := strconv.ParseInt(text, 10, 64)
	for err = cmp.Or(err, err2, err3, err4); err == nil; err = im.target.ctx.Err() {
		st, err := readState(dir)
		switch {
		case err != nil:
			return st, err
		case !running(dir):
			return st, errors.New("no import follows with this spool")
		case !st.Loaded || st.Source != id || st.Cluster != cluster:
			return st, errors.New("the import has yet to load its snapshot, or is between other servers")
		case st.Applied.Offset >= offset:
			return st, nil
		}
		im.Progress("the import is %s behind", admin.Size(uint64(offset-st.Applied.Offset)))
		tick.Sleep(im.target.ctx, poll)
	}
	return state{}, err
}

func running(dir string) bool {
	s, err := openSpool(dir)
	if err == nil {
		s.close()
	}
	return errors.Is(err, errSpoolInUse)
}

// maxMended bounds the keys that a cut-over copies again.
const maxMended = 10_000

// mend is agree, but copies the keys again that differ, because not all changes reach a replica in a form that Millrace takes.
func (im *Import) mend(from *pool, dir string, deep bool) error {
	wrong := make(chan string, maxMended)
	err := im.agree(from, dir, deep, func(key string) {
		select {
		case wrong <- key:
		default:
		}
	})
	if close(wrong); !errors.Is(err, ErrDiffers) {
		return err
	}
	for key := range wrong {
		im.Log.Info("a key differs, and is copied again", "key", admin.Text(key))
		if err := im.copyKey(from, key); err != nil {
			return err
		}
	}
	return im.agree(from, dir, deep, func(string) {})
}

// agree returns nil if both sides are equal, and nobody has written meanwhile.
func (im *Import) agree(from *pool, dir string, deep bool, wrong func(key string)) error {
	before, err := im.caughtUp(from, dir)
	if err != nil {
		return err
	}
	im.id, im.Match = before.ID, before.Match
	im.kinds = slices.DeleteFunc(before.Counts, func(c Count) bool { return !strings.HasPrefix(c.Kind, LeftOut) })
	differs := im.compare(from, deep, wrong)
	if err = cmp.Or(im.unchanged(from, dir, before), differs); err != nil {
		return err
	}
	return im.copyReadCounts(from)
}

// quietFor is how long a source without a pause must have had no write.
const quietFor = 3 * time.Second

func (im *Import) unchanged(from *pool, dir string, before state) error {
	after, err := im.caughtUp(from, dir)
	if err == nil && after.Applied.LastWrite != before.Applied.LastWrite {
		return errors.New("clients still write to the source: stop them, or use --pause-source")
	}
	return err
}

// copyReadCounts sets entries-read of all groups. Some versions of Redis do not send it to replicas, whose lags are then wrong for good.
func (im *Import) copyReadCounts(from *pool) error {
	return from.eachKey(im.Match, func(key string) error {
		kind, err := from.do("TYPE", key)
		if admin.Plain(kind) != "stream" {
			return err
		}
		groups, err := from.do("XINFO", "GROUPS", key)
		for i := 0; err == nil && i < len(groups.Elems); i++ {
			field := func(name string) string { return admin.Plain(admin.Field(groups.Elems[i], name)) }
			_, err = im.target.do("XGROUP", "SETID", key, field("name"), field("last-delivered-id"), "ENTRIESREAD", cmp.Or(field("entries-read"), "-1"))
		}
		return err
	})
}

func (im *Import) end(dir string) error {
	if err := durable.Write(filepath.Join(dir, endFile), func(io.Writer) error { return nil }); err != nil {
		return err
	}
	for running(dir) && tick.Sleep(im.target.ctx, poll) {
		im.Progress("waiting for the import to end")
	}
	return im.forgetPositions()
}
