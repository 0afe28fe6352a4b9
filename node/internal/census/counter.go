package census

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// A counter pays for its work with pauses. Work is counted in rows that were read, and never in the time that passed,
// because on a busy machine most of that time is a wait for a processor. A row takes about 5 µs.
const (
	// interval is the time between two counts that nobody has asked for.
	interval = 5 * time.Second
	// countPrice stretches that interval: 100,000 rows fill it.
	countPrice = 50 * time.Microsecond
	// savings is the unused time that counts may spend at once.
	savings = time.Second
	// quickWork is the work up to which Refresh asks for another count.
	quickWork = 2000

	// firstWalkPrice lets the first walks of a node take about one processor, because their shards have no figures yet.
	firstWalkPrice = 8 * time.Microsecond
	// slowWalkPrice lets all later walks take about an eightieth of one.
	slowWalkPrice = 400 * time.Microsecond

	// callWork is the work of a command beside its rows.
	callWork = 10
	// As much work as one row are so many keys of a walk or of the feed, or so many rows that a table copies.
	keysPerRow   = 16
	copiesPerRow = 256
	// maxNames bounds the keys that one command names.
	maxNames = 128
)

// counter keeps the table of one shard. Other goroutines use only its atomic fields and its channels.
type counter struct {
	census *Census
	shard  uint32
	began  time.Time
	table  atomic.Pointer[Table]     // nil until the first walk has ended
	quick  atomic.Pointer[time.Time] // from when Refresh may ask; nil: it may not
	asked  chan chan struct{}        // run closes the inner channel after the next count
	quit   chan struct{}

	feed      *changes.Feed
	rows      *ledger
	walk      *walk    // nil unless one is under way
	silent    sync.Map // see partitionCount; each count empties it
	work      int      // since it was last paid for
	paidUntil time.Time
	restartAt time.Time // a walk after lost changes begins no sooner
}

// walk is a pass over all keys of a shard.
type walk struct {
	cursor []byte
	first  bool // the ledger lacks the keys from the cursor on
	sums   Totals
	drops  int // ledger.drops at its beginning
	work   int
	next   time.Time // of its next step
}

func newCounter(c *Census, shard uint32) *counter {
	log := changes.NewLog()
	if c.cfg.Changes != nil {
		log = c.cfg.Changes(shard)
	}
	k := &counter{census: c, shard: shard, began: time.Now(), asked: make(chan chan struct{}), quit: make(chan struct{}), feed: log.Watch()}
	k.quick.Store(&k.began)
	k.restart()
	return k
}

// age returns the age of the table, or for how long there has been none.
func (k *counter) age() time.Duration {
	if t := k.table.Load(); t != nil {
		return time.Since(t.At)
	}
	return time.Since(k.began)
}

// isQuick reports whether a count is likely to end within refreshWait.
func (k *counter) isQuick() bool {
	from, limit := k.quick.Load(), interval+refreshWait
	if k.table.Load() == nil {
		limit = refreshWait
	}
	return from != nil && !time.Now().Before(*from) && k.age() <= limit
}

// run counts until ctx ends or quit is closed.
func (k *counter) run(ctx context.Context) {
	defer k.feed.Close()
	defer k.endWalk()
	var asker chan struct{}
	for due := nextCount(time.Now()); ; {
		wakeAt, asked := due, k.asked
		if k.walk != nil && k.walk.next.Before(due) {
			wakeAt = k.walk.next
		}
		if asker != nil {
			asked = nil
		}
		counts := false
		select {
		case <-ctx.Done():
			return
		case <-k.quit:
			return
		case <-k.feed.Filling:
			k.takeChanges()
		case asker = <-asked:
			counts = true
		case <-time.After(time.Until(wakeAt)):
			counts = k.walk != nil && k.step(ctx)
		}
		began := time.Now()
		if counts || !began.Before(due) {
			if k.count(ctx) && asker != nil {
				close(asker)
				asker = nil
			}
			k.pay(began)
		}
		if !began.Before(due) {
			due = latest(nextCount(began), k.paidUntil)
		}
	}
}

// nextCount returns the time of the count after one that began at a time. It falls on a tick of the node. Time.Truncate
// would drop the monotonic clock, so that a step back of the other one would stop the census.
func nextCount(began time.Time) time.Time {
	return began.Add(interval - time.Duration(began.Nanosecond()))
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// pay pays for the work of a count that began at a time.
func (k *counter) pay(began time.Time) {
	k.paidUntil = latest(k.paidUntil, began.Add(-savings)).Add(time.Duration(k.work) * countPrice)
	var quick *time.Time
	if k.work <= quickWork {
		quick = new(k.paidUntil)
	}
	k.quick.Store(quick)
	k.work = 0
}

// restart forgets all rows, and begins a first walk. The last table stays until that has ended.
func (k *counter) restart() {
	k.endWalk()
	k.rows, k.walk = newLedger(k.shard), &walk{first: true, next: k.restartAt}
	k.census.starting.Add(1)
}

// endWalk ends the walk, if there is one. Lost changes can follow each other quickly, so a first walk delays the next one.
func (k *counter) endWalk() {
	if w := k.walk; w != nil && w.first {
		k.census.starting.Add(-1)
		k.restartAt = latest(k.restartAt, time.Now().Add(2*time.Duration(w.work)*firstWalkPrice))
	}
	k.walk = nil
}

// takeChanges brings the rows up to date with the feed, as far as that needs no read.
func (k *counter) takeChanges() {
	keys, lost := k.feed.Take()
	for name, key := range keys {
		k.rows.change(admin.Text(name), key)
		if w := k.walk; w != nil && bytes.Compare(keyspace.MetaKey([]byte(name)), w.cursor) < 0 { // the walk has passed it
			w.sums.addChange(key)
		}
	}
	k.work += len(keys) / keysPerRow
	k.fit()
	if lost || len(k.rows.unread) > maxUnread {
		k.restart()
	}
}

// fit keeps the rows within this shard's part of the memory.
func (k *counter) fit() { k.rows.fit(k.bytes()) }

func (k *counter) bytes() int { return k.census.cfg.Bytes / k.census.shards() }

// count reads the keys that have changed, and reports whether it has made a new table. After an error the old table
// stays, and shows its age.
func (k *counter) count(ctx context.Context) bool {
	began := time.Now()
	k.takeChanges()
	k.silent.Clear()
	parts := newPartitionCount(&k.census.cfg, &k.silent)
	defer func() { k.work += int(parts.work.Load()) }()
	for name := range k.rows.roots {
		if row := k.rows.streams[name]; row.stamp == 0 || row.stamp != parts.stamp(ctx, row.layout, row.deadStreams()) {
			k.rows.unread[name] = struct{}{}
		}
	}
	k.rows.markSenders()
	maps.Copy(k.rows.unread, k.rows.limited)
	err := k.readStreams(ctx, slices.Collect(maps.Keys(k.rows.unread)), parts, nil)
	if incomplete := k.walk != nil && k.walk.first; err != nil || incomplete {
		return false
	}
	names, err := k.readQueues(ctx)
	if err != nil {
		return false
	}
	k.rows.mirrors, err = k.readMirrors(ctx)
	if err != nil {
		return false
	}
	k.work += k.rows.size() / copiesPerRow
	k.table.Store(k.rows.publish(began, names))
	switch {
	case k.census.cfg.Changes == nil:
		k.restartAt = began.Add(interval)
		k.restart()
	case k.walk == nil && k.rows.needsWalk():
		k.walk, k.rows.streamsChanged, k.rows.queuesGone = new(walk), false, false
	}
	return true
}

// step walks over some keys if that is due, and reports whether the shard can now have its first table.
func (k *counter) step(ctx context.Context) (ready bool) {
	k.takeChanges() // so that no key is added to the sums both by a page and as a change
	if time.Now().Before(k.walk.next) {
		return false
	}
	w, began, paid := k.walk, time.Now(), k.work
	if w.cursor == nil {
		w.sums, w.drops = Totals{SummedAt: began}, k.rows.drops
	}
	last, err := k.readPage(ctx, w)
	work := k.work - paid
	k.work, w.work = paid, w.work+work
	price := slowWalkPrice * time.Duration(k.census.shards())
	if w.first {
		price = firstWalkPrice * time.Duration(k.census.starting.Load())
	}
	w.next = began.Add(time.Duration(work) * price)
	if err != nil {
		w.next = latest(w.next, began.Add(retryPause))
	}
	if !last {
		return false
	}
	k.rows.noteWalk(w.sums, w.drops == k.rows.drops)
	k.endWalk()
	return w.first
}

// retryPause follows a step that has failed, because the replica is starting, stopping or overloaded.
const retryPause = 100 * time.Millisecond

// readPage adds the next keys of w to the rows and to its sums, and reports whether they were the last.
func (k *counter) readPage(ctx context.Context, w *walk) (last bool, err error) {
	v, err := k.read(ctx, op.Census(w.cursor))
	if err != nil {
		return false, err
	}
	keys, err := changes.Decode(v.Elems[2].Str)
	if err != nil {
		return false, err
	}
	k.work += int(v.Elems[1].Int) / keysPerRow
	sums := w.sums
	var unread []admin.Text
	for name, key := range keys {
		if k.rows.discover(admin.Text(name), key, &sums) {
			unread = append(unread, admin.Text(name))
		}
	}
	k.fit()
	parts := newPartitionCount(&k.census.cfg, &k.silent)
	err = k.readStreams(ctx, unread, parts, &sums)
	k.work += int(parts.work.Load())
	if err != nil {
		return false, err
	}
	w.cursor, w.sums = v.Elems[0].Str, sums
	return v.Elems[0].IsNull(), nil
}

// read runs a command on the shard.
func (k *counter) read(ctx context.Context, cmd op.Command) (resp.Value, error) {
	k.work += callWork
	v, err := k.census.cfg.Read(ctx, k.shard, cmd.Strings()...)
	return v, cmp.Or(err, ctx.Err())
}

// readEach runs a command that answers for the first of some keys, until f has got the answers for all.
func (k *counter) readEach(ctx context.Context, names []admin.Text, cmd func(keys []string) op.Command, f func(admin.Text, resp.Value) error) error {
	for len(names) > 0 {
		var keys []string
		for size := 0; len(keys) < min(len(names), maxNames) && size < maxNames*maxName; size += len(keys[len(keys)-1]) {
			keys = append(keys, string(names[len(keys)]))
		}
		v, err := k.read(ctx, cmd(keys))
		if err != nil {
			return err
		}
		for i, answer := range v.Elems {
			if err := f(names[i], answer); err != nil {
				return err
			}
		}
		names, k.work = names[len(v.Elems):], k.work+len(v.Elems)
	}
	return nil
}
