package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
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
	// Pause is the longest time for which the source holds writes back while both sides are compared. With 0, the writers must have been stopped.
	Pause time.Duration
	// LeaveOpen lets the source take writes again after the whole Pause, for example because other applications go on using it.
	LeaveOpen bool
	// Deep compares all entries of the streams, instead of their counters and their ends.
	Deep bool
	// AllowLeftOut accepts that keys are missing because Millrace lacks their type, or they are beyond one of its limits.
	AllowLeftOut bool
}

// CutOverResult says in which state a cut-over has left its source.
type CutOverResult struct {
	// PausedUntil is the time at which CutOver.Pause is over.
	PausedUntil time.Time
	// Closed are the masters that take no more writes, or may not.
	Closed []ClosedMaster
}

// CutOver ends the import that follows the source, with all the databases that it takes. Each step is done for all
// masters before the next begins:
//
//  1. It finds a way to close the source, and waits until that import has caught up.
//  2. It pauses the writers of the source, with a lease that it renews; see [pause].
//  3. It waits for their last commands, compares both sides, and copies keys again that differ. The Tally has the result.
//  4. It closes the source to writes for good, and checks that no write has got through.
//  5. It ends the import, and deletes its positions.
//
// After an error in 1 to 4, the import goes on. After one in 1 to 3, the writers go on too, unless somebody else has
// paused them. After a later one, the result names the masters that stay closed.
func (im *Import) CutOver(source Redis, o CutOver) (result CutOverResult, err error) {
	parts, err := im.split(im.target.ctx, source)
	if err = cmp.Or(err, checkSlots(o.Spool, parts)); err != nil {
		return result, err
	}
	defer im.collect(parts)
	cuts := make(map[*Import]*cut)
	for _, part := range parts {
		cuts[part] = &cut{Import: part, options: o, spool: part.source.spoolIn(o.Spool)}
	}
	steps := func(steps ...func(*cut) error) (err error) {
		for i := 0; err == nil && i < len(steps); i++ {
			err = all(parts, func(part *Import) error { return steps[i](cuts[part]) })
		}
		return err
	}
	if ended(o.Spool) { // an earlier cut-over may have died in step 5
		return result, cmp.Or(steps((*cut).end), errEnded)
	}
	if err := steps((*cut).prepare, (*cut).approach); err != nil {
		return result, err
	}
	result.PausedUntil = time.Now().Add(o.Pause)
	pauseSource := func(c *cut) error { return c.pauseSource(result.PausedUntil) }
	err = steps(pauseSource, (*cut).settleLast, (*cut).checkQuiet, (*cut).closeSource, (*cut).checkQuiet)
	if err == nil {
		err = durable.Write(filepath.Join(o.Spool, endFile), func(io.Writer) error { return nil })
	}
	if err == nil {
		err = steps((*cut).end)
	}
	_ = steps(func(c *cut) error { c.releasePause(err != nil, ended(o.Spool)); return nil })
	for _, part := range parts {
		if c := cuts[part]; c.closed {
			result.Closed = append(result.Closed, c.closer.wayBack)
		}
	}
	return result, err
}

// cut is the cut-over of one master.
type cut struct {
	*Import
	options CutOver
	spool   string // the directory of this master
	pause   *pause // nil until the source is paused, and without options.Pause
	last    moment // after the last write of the source
	closer  closer // zero with options.LeaveOpen
	closed  bool   // the source may have got the commands of closer
}

var errSentinel = errors.New("the source is watched by Sentinel, which would take the pause for a failure and promote a replica that takes writes: " +
	"stop all Sentinels first, or stop the writers and leave out --pause-source")

// prepare refuses a source that cannot be paused or closed as the options demand, before anything is changed.
func (c *cut) prepare() error {
	if c.options.Pause == 0 && c.options.LeaveOpen {
		return nil
	}
	watched, err := c.watchedBySentinel()
	untold := admin.Refused(err, "ERR", "NOPERM")
	switch {
	case untold && c.options.Pause > 0:
		return fmt.Errorf("the source does not tell whether Sentinel watches it, which would take the pause for a failure: %w; "+
			"give its user +pubsub|numsub, or stop the writers and leave out --pause-source", err)
	case err != nil && !untold:
		return err
	case watched && c.options.Pause > 0:
		return errSentinel
	case c.options.LeaveOpen:
		return nil
	}
	c.closer, err = findCloser(c.source, watched || untold)
	return err
}

// watchedBySentinel reports whether Sentinel watches the source, which must not be paused then. The pause holds back the
// PUBLISH of a Sentinel, and the PINGs behind it on the same connection.
func (c *cut) watchedBySentinel() (bool, error) {
	listeners, err := c.source.do("PUBSUB", "NUMSUB", "__sentinel__:hello")
	return admin.Field(listeners, "__sentinel__:hello").Int > 0, err
}

// approach waits until the import is close behind the source, so that the pause is short. Without a pause, the source must be quiet.
func (c *cut) approach() error {
	for {
		began := time.Now()
		now, err := c.moment(c.spool)
		switch {
		case err != nil:
			return err
		case time.Since(began) > time.Second: // the source has gone on meanwhile
			continue
		case c.options.Pause > 0:
			return nil
		}
		tick.Sleep(c.target.ctx, quietFor)
		return c.unchanged(c.spool, now)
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

var errStillWriting = errors.New("clients still write to the source: stop them, or use --pause-source")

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
		return errStillWriting
	}
	return nil
}

func (c *cut) pauseSource(until time.Time) (err error) {
	if c.options.Pause > 0 {
		c.pause, err = beginPause(c.source, until)
	}
	return err
}

// settleLast returns nil if the target is equal to the source after its last writes.
func (c *cut) settleLast() (err error) {
	if c.last, err = c.moment(c.spool); err != nil {
		return err
	}
	c.adopt(c.last.state)
	for _, row := range c.last.Counts {
		if row.IsLeftOut() {
			c.merge(row)
		}
	}
	lines, err := c.source.info("keyspace")
	if err != nil {
		return fmt.Errorf("the source: %w", err)
	}
	keyspace := lines.keyspace()
	if err := c.checkLeftBehind(keyspace); err != nil {
		return err
	}
	return c.eachTaker(func(db *Import) error {
		if unused := db != c.Import && keyspace[db.database] == 0 && !c.last.Applied.Written.has(db.Into); unused {
			return nil // another application may have begun to use it in the cluster
		}
		return c.settleDatabase(db, lines)
	})
}

// checkLeftBehind counts the databases of the source that have keys and are not imported. For an import of all
// databases, that is a difference.
func (c *cut) checkLeftBehind(keyspace map[uint64]int64) (err error) {
	for _, number := range slices.Sorted(maps.Keys(keyspace)) {
		if c.taker(number) != nil {
			continue
		}
		nameDatabase(&c.Tally, number, keyspace[number], "")
		if c.takers != nil && !c.options.AllowLeftOut && err == nil {
			err = fmt.Errorf("%w: database %d of the source has got keys, and has no place in the cluster: "+
				"move them to another database, or go on without them with --allow-left-out", ErrDiffers, number)
		}
	}
	return err
}

// hasExpiringFields matches the line of INFO keyspace for a database with such hashes, as Redis and Valkey write it.
var hasExpiringFields = regexp.MustCompile(`\b(subexpiry|keys_with_volatile_items)=[1-9]`)

// comparerOf returns the comparer of a database. keyspace is that section of the source's INFO.
func (o CutOver) comparerOf(db *Import, keyspace info) *comparer {
	sides := &comparer{Import: db, excuse: o.AllowLeftOut, allTypes: !o.AllowLeftOut}
	sides.fieldsExpire = hasExpiringFields.MatchString(keyspace[fmt.Sprint("db", db.database)])
	if o.Deep {
		sides.depth = deep
	}
	return sides
}

// settleDatabase is settleLast for one database.
func (c *cut) settleDatabase(db *Import, keyspace info) error {
	sides := c.options.comparerOf(db, keyspace)
	// Not all changes reach a replica in a form that Millrace takes, so some keys may have to be copied again.
	result, err := sides.mend(func() (*comparison, error) {
		result, err := sides.compare()
		return result, cmp.Or(c.checkQuiet(), err)
	})
	db.merge(result.Counts()...)
	if err != nil {
		return err
	}
	return cmp.Or(db.copyGroupDetails(), db.recountAges())
}

// checkQuiet returns an error if the source has taken a write since the last one, or if the time of its pause is over.
func (c *cut) checkQuiet() error {
	err := c.unchanged(c.spool, c.last)
	switch {
	case c.pause == nil:
	case !c.closed && time.Now().After(c.pause.until):
		return errors.New("the comparison took longer than --pause-source")
	case errors.Is(err, errStillWriting):
		return fmt.Errorf("clients have written during the pause: somebody has ended it, or it could not be renewed for %v; try again", pauseLease)
	}
	return err
}

// closeSource keeps the writers out whatever becomes of this process: for good, or with LeaveOpen for the whole pause.
func (c *cut) closeSource() error {
	switch {
	case !c.options.LeaveOpen:
		c.closed = true
		_, err := c.source.doAll(c.closer.commands...)
		return err
	case c.pause != nil:
		return c.pause.keep()
	}
	return nil
}

// releasePause lets the writers go on, unless closeSource has run. Then it warns of a failure, because the error of an interrupt is not shown.
func (c *cut) releasePause(failed, importEnded bool) {
	staysPaused := c.closed
	if c.pause != nil {
		c.pause.kept = c.pause.kept || c.closed // no writer waits for the end of the lease
		c.pause.release()
		staysPaused = staysPaused || c.pause.kept && time.Now().Before(c.pause.until)
	}
	if failed && staysPaused {
		c.Log.Warn("the cut-over has failed at its end, and the source stays paused", "import_ended", importEnded)
	}
}

// end waits until the import has seen the end of its spool, and deletes its positions.
func (c *cut) end() error {
	for running(c.spool) && tick.Sleep(c.target.ctx, poll) {
		c.Progress("waiting for the import to end")
	}
	st, err := readState(c.spool)
	if err != nil {
		return err
	}
	c.adopt(st)
	return c.eachTaker((*Import).forgetPositions)
}
