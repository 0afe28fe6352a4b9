package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/tick"
)

// quietFor is how long a source without a pause must have had no write.
const quietFor = 3 * time.Second

// CutOver says how an import ends.
type CutOver struct {
	Spool string
	// Pause is the time for which the source holds writes back. With 0, the writers must have been stopped.
	Pause time.Duration
	// Deep compares all entries of the streams, instead of their counters and their ends.
	Deep bool
	// AllowLeftOut accepts that keys are missing because they are beyond a limit of Millrace.
	AllowLeftOut bool
}

// CutOver ends the import that follows the source. Each step is done for all masters before the next begins:
//
//  1. It waits until that import has caught up.
//  2. It pauses the writers of the source.
//  3. It waits for their last commands, compares both sides, and copies keys again that differ. The Tally has the result.
//  4. It ends the import, and deletes its positions.
//
// It returns the time at which the pause ends. After an error in 1 to 3, the pause is over and the import goes on.
func (im *Import) CutOver(source Redis, o CutOver) (until time.Time, err error) {
	parts, err := im.split(im.target.ctx, source)
	if err = cmp.Or(err, checkSlots(o.Spool, parts)); err != nil {
		return until, err
	}
	defer im.collect(parts)
	step := func(do func(*Import, CutOver) error) error {
		return all(parts, func(part *Import) error {
			own := o
			own.Spool = part.source.spoolIn(o.Spool)
			return do(part, own)
		})
	}
	if ended(o.Spool) { // an earlier cut-over may have died in step 4
		return until, cmp.Or(step((*Import).end), errEnded)
	}
	if err := step((*Import).checkSentinel); err != nil {
		return until, err
	}
	if err := step((*Import).approach); err != nil {
		return until, err
	}
	until = time.Now().Add(o.Pause)
	err = step((*Import).settleLast)
	if err == nil && o.Pause > 0 && time.Now().After(until) {
		err = errors.New("the comparison took longer than --pause-source")
	}
	if err == nil {
		err = durable.Write(filepath.Join(o.Spool, endFile), func(io.Writer) error { return nil })
	}
	if err != nil {
		return until, errors.Join(err, step((*Import).unpause))
	}
	return until, step((*Import).end)
}

var errSentinel = errors.New("the source is watched by Sentinel, which would take the pause for a failure and promote a replica that takes writes: " +
	"stop all Sentinels first, or stop the writers and leave out --pause-source")

// checkSentinel refuses to pause a source that Sentinel watches. The pause holds back the PUBLISH of a Sentinel, and
// the PINGs behind it on the same connection.
func (im *Import) checkSentinel(o CutOver) error {
	if o.Pause == 0 {
		return nil
	}
	listeners, err := im.source.do("PUBSUB", "NUMSUB", "__sentinel__:hello")
	if admin.Refused(err, "ERR", "NOPERM") {
		im.Log.Warn("the source does not tell whether Sentinel watches it; Sentinel would promote a replica during the pause", "error", err)
		return nil
	}
	if err == nil && admin.Field(listeners, "__sentinel__:hello").Int > 0 {
		return errSentinel
	}
	return err
}

// approach waits until the import is close behind the source, so that the pause is short. Without a pause, the source must be quiet.
func (im *Import) approach(o CutOver) error {
	for {
		began := time.Now()
		now, err := im.moment(o.Spool)
		switch {
		case err != nil:
			return err
		case time.Since(began) > time.Second: // the source has gone on meanwhile
			continue
		case o.Pause > 0:
			return nil
		}
		tick.Sleep(im.target.ctx, quietFor)
		return im.unchanged(o.Spool, now)
	}
}

// caughtUp waits until the import with the spool in dir has applied all that the source has done so far.
func (im *Import) caughtUp(dir string) (state, error) {
	replication, err := im.source.info("replication")
	if err != nil {
		return state{}, fmt.Errorf("the source: %w", err)
	}
	if replication["role"] != "master" { // it could be paused and equal while its master takes writes
		return state{}, errors.New("the source is a replica: a cut-over needs the master in --from")
	}
	cluster, err := im.cluster()
	if err != nil {
		return state{}, err
	}
	for {
		st, err := readState(dir)
		behind := replication.number("master_repl_offset") - st.Applied.Offset
		switch {
		case err != nil:
			return st, err
		case !running(dir):
			return st, errors.New("no import follows with this spool")
		case !st.Loaded:
			return st, errors.New("the import has yet to load its snapshot")
		case st.Source != replication["master_replid"] || st.Cluster != cluster:
			return st, errors.New("the import of this spool is between other servers")
		case behind <= 0:
			return st, nil
		}
		im.Progress("the import is %s behind", admin.Size(uint64(behind)))
		if !tick.Sleep(im.target.ctx, poll) {
			return st, im.target.ctx.Err()
		}
	}
}

// moment is the state of an import that has caught up.
type moment struct {
	state
	expired int64 // keys and fields that had expired at the source before
}

// moment is caughtUp for a later call of unchanged.
func (im *Import) moment(dir string) (m moment, err error) {
	if m.expired, err = im.expired(); err == nil {
		m.state, err = im.caughtUp(dir)
	}
	return m, err
}

// expired returns the number of keys, and of fields of hashes, that have expired at the source.
func (im *Import) expired() (int64, error) {
	stats, err := im.source.info("stats")
	if err != nil {
		return 0, fmt.Errorf("the source: %w", err)
	}
	return stats.number("expired_keys") + stats.number("expired_subkeys") + stats.number("expired_fields"), nil
}

// unchanged returns an error if the source has taken a write, or has failed over, since the moment before.
// Deletions are writes only if they are more than expiry explains.
func (im *Import) unchanged(dir string, before moment) error {
	after, err := im.caughtUp(dir)
	if err != nil {
		return err
	}
	switch expired, err := im.expired(); {
	case err != nil:
		return err
	case after.Source != before.Source:
		return errors.New("the source has failed over during the cut-over")
	case after.Applied.LastWrite != before.Applied.LastWrite || after.Applied.Deletions-before.Applied.Deletions > expired-before.expired:
		return errors.New("clients still write to the source: stop them, or use --pause-source")
	}
	return nil
}

// settleLast pauses the source, and returns nil if the target is equal to it after its last writes.
func (im *Import) settleLast(o CutOver) error {
	if o.Pause > 0 {
		if _, err := im.source.do("CLIENT", "PAUSE", fmt.Sprint(o.Pause.Milliseconds()), "WRITE"); err != nil {
			return fmt.Errorf("the source refuses CLIENT PAUSE WRITE, which is new in Redis 6.2: %w; stop the writers, and leave out --pause-source", err)
		}
		im.paused = true
	}
	last, err := im.moment(o.Spool)
	if err != nil {
		return err
	}
	im.Match = last.Match
	for _, row := range last.Counts {
		if row.IsLeftOut() {
			im.merge(row)
		}
	}
	c := &comparer{Import: im, excuse: o.AllowLeftOut}
	if o.Deep {
		c.depth = deep
	}
	// Not all changes reach a replica in a form that Millrace takes, so some keys may have to be copied again.
	result, err := c.mend(func() (*comparison, error) {
		result, err := c.compare()
		return result, cmp.Or(im.unchanged(o.Spool, last), err)
	})
	im.merge(result.Counts()...)
	if err != nil {
		return err
	}
	return cmp.Or(im.copyGroupDetails(), im.recountAges(), im.unchanged(o.Spool, last))
}

// unpause lets the writers of the source go on, also after an interrupt.
func (im *Import) unpause(CutOver) error {
	if !im.paused {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if _, err := newPool(ctx, im.source.connect).do("CLIENT", "UNPAUSE"); err != nil {
		return fmt.Errorf("the source is still paused: %w", err)
	}
	return nil
}

// end waits until the import has seen the end of its spool, and deletes its positions.
func (im *Import) end(o CutOver) error {
	for running(o.Spool) && tick.Sleep(im.target.ctx, poll) {
		im.Progress("waiting for the import to end")
	}
	st, err := readState(o.Spool)
	if err != nil {
		return err
	}
	im.id = st.ID
	return im.forgetPositions()
}
