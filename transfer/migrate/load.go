package migrate

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/resp"
	"millrace/stream/rdb"
)

const (
	// wholeBytes is the memory of a value up to which one RESTORE loads it. Larger ones would hold their shard for too long.
	wholeBytes = 512 << 10
	// A task ends after taskKeys, or when its values have taskBytes.
	taskKeys  = 100
	taskBytes = 128 << 10
)

// loaded is the kind of the Count of keys that have arrived.
const loaded = "keys"

// checkpoint is how far the load of a snapshot has come.
type checkpoint struct {
	Checking rdb.Checked `json:"checking"` // how far the first reading has come
	Checked  bool        `json:"checked"`  // the whole file was read once, and is sound
	Place    rdb.Place   `json:"place"`    // all keys before it are in the target, and are counted
}

// task is a run of keys of a snapshot that one goroutine loads.
type task struct {
	from, to rdb.Place
	keys     []*rdb.Key // those that match
	bytes    int
	counts   Tally
}

// loader hands the keys of a snapshot to goroutines, and follows their progress.
type loader struct {
	*Import
	fileBytes int
	save      func(checkpoint) error // nil: the load cannot be resumed

	mu       sync.Mutex
	loaded   rdb.Place           // guarded by mu, as all below
	finished map[rdb.Place]*task // the tasks after loaded, by their start
	savedAt  time.Time
}

// loadSnapshot loads the keys of an RDB file after a checkpoint, and returns the bytes after the file. It changes nothing
// if the file is damaged. It calls save, unless that is nil, with a new checkpoint about once a second.
func (im *Import) loadSnapshot(file []byte, from checkpoint, save func(checkpoint) error) (rest []byte, err error) {
	l := &loader{Import: im, fileBytes: len(file), save: save, loaded: from.Place, finished: make(map[rdb.Place]*task)}
	if !from.Checked {
		if err := l.check(file, from.Checking); err != nil {
			return nil, err
		}
	}
	im.warnOfPolicies()
	g, ctx := errgroup.WithContext(im.target.ctx)
	g.SetLimit(connections)
	next := &task{from: from.Place, to: from.Place}
	start := func() {
		t := next
		next = &task{from: t.to, to: t.to}
		g.Go(func() error { return l.run(t) })
	}
	rest, err = rdb.ReadFile(file, from.Place, func(k *rdb.Key) error {
		next.to = k.End
		if im.Match.has(string(k.Name)) {
			if k.Database == im.database {
				im.replay.firstUse(string(k.Name))
			}
			next.keys = append(next.keys, k)
			next.bytes += k.Memory + len(k.String)
		}
		if len(next.keys) == taskKeys || next.bytes > taskBytes {
			start()
		}
		return ctx.Err()
	})
	if err == nil && next.from != next.to {
		start()
	}
	if err = cmp.Or(g.Wait(), err); err != nil {
		return nil, err
	}
	// The positions of large values are deleted only after a checkpoint has made them needless.
	if err := l.checkpoint(); err != nil {
		return nil, err
	}
	return rest, im.eachTaker((*Import).forgetPositions)
}

// check reads the whole file, because its checksum is at the end. That takes seconds for each GiB, so it saves checkpoints too.
func (l *loader) check(file []byte, from rdb.Checked) error {
	err := rdb.CheckFile(file, from, func(at rdb.Checked) error {
		l.Progress("checking the snapshot: %d %%", 100*int64(at.Offset)/int64(l.fileBytes))
		if err := l.target.ctx.Err(); err != nil || l.save == nil || time.Since(l.savedAt) < time.Second {
			return err
		}
		l.savedAt = time.Now()
		return l.save(checkpoint{Checking: at})
	})
	if err != nil {
		return err
	}
	return l.checkpoint()
}

// run loads the keys of a task. Tasks end in any order, so it is counted only when all before it have ended too.
func (l *loader) run(t *task) error {
	own, err := l.ownKeys(&t.counts, t.keys)
	if err != nil {
		return err
	}
	for db, keys := range own {
		db.loads.Store(true)
		if err := db.load(&t.counts, keys...); err != nil {
			return err
		}
	}
	t.keys = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finished[t.from] = t
	for t := l.finished[l.loaded]; t != nil; t = l.finished[l.loaded] {
		delete(l.finished, t.from)
		l.merge(t.counts.Counts()...)
		l.loaded = t.to
	}
	l.Progress("loading the snapshot: %s of %s", admin.Size(uint64(l.loaded.Offset)), admin.Size(uint64(l.fileBytes)))
	if time.Since(l.savedAt) < time.Second {
		return nil
	}
	return l.checkpoint()
}

// checkpoint saves the progress. The caller holds mu, unless no task runs.
func (l *loader) checkpoint() error {
	if l.save == nil {
		return nil
	}
	l.savedAt = time.Now()
	return l.save(checkpoint{Checked: true, Place: l.loaded})
}

// load replaces keys of the target, and counts them in t. It is safe to repeat.
func (im *Import) load(t *Tally, keys ...*rdb.Key) error {
	var restores [][]string
	for _, k := range keys {
		var err error
		key := string(k.Name)
		k.ExpireAtMS = im.replay.postponed(k.ExpireAtMS)
		switch {
		case k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli():
			t.Add("keys that have expired", key)
			err = im.dropReplaced(key)
		case k.Damage != nil:
			err = im.leaveOutDamaged(t, key, k.Damage)
		case k.Skipped != "":
			err = im.leaveOut(t, "keys of the type "+k.Skipped, key)
			if err == nil {
				err = im.dropReplaced(key)
			}
		case k.TooLarge || len(k.String)+len(key) > limit.CommandBytes:
			err = im.settle(t, key, errTooLarge)
		case k.Memory > wholeBytes && !typeOf(k).oneRecord:
			err = im.settle(t, key, im.build(k, settings{}, func(b *builder) { b.value(k) }))
		default:
			restore := []string{"RESTORE", key, fmt.Sprint(k.ExpireAtMS), string(k.Payload()), "REPLACE", "ABSTTL"}
			if bytesOf(restore) > limit.CommandBytes {
				err = im.settle(t, key, errTooLarge)
			} else {
				restores = append(restores, restore)
			}
		}
		if err != nil {
			return err
		}
	}
	return im.restore(t, restores)
}

// restore sends RESTORE commands in one pipeline.
func (im *Import) restore(t *Tally, commands [][]string) error {
	if len(commands) == 0 {
		return nil
	}
	if im.DryRun {
		return im.rehearseRestores(t, commands)
	}
	var replies []resp.Value
	err := im.target.with(func(c *admin.Conn) (err error) {
		replies, err = c.Pipeline(commands...)
		for i := 0; im.onSent != nil && i < len(commands); i++ {
			if err != nil || !replies[i].IsErr() {
				im.onSent(commands[i][1])
			}
		}
		for _, v := range replies {
			if refusal := admin.Refusal(v.Str); v.IsErr() && admin.Passing(refusal) {
				return refusal
			}
		}
		return err
	})
	for i := 0; err == nil && i < len(commands); i++ {
		err = im.settle(t, commands[i][1], firstRefusal(replies[i:i+1]))
	}
	return err
}

// settle counts a key whose load has ended with err. A key beyond a limit of Millrace is left out; other errors are returned.
func (im *Import) settle(t *Tally, key string, err error) error {
	if err == nil && im.DryRun {
		return im.foresee(t, key)
	}
	if err == nil {
		t.Add(loaded, key)
		return nil
	}
	if !admin.Refused(err, "ERR") {
		return err
	}
	if strings.HasSuffix(err.Error(), "on a partitioned stream") {
		return keyError(key, errPartitionedTarget)
	}
	if err := im.leaveOut(t, fmt.Sprintf("keys that were refused (%.60s)", err), key); err != nil {
		return err
	}
	return im.dropReplaced(key)
}

// dropReplaced deletes the old value of a key whose new value does not arrive, so that clients do not take it for the new one.
func (im *Import) dropReplaced(key string) error {
	if !im.Replace {
		return nil
	}
	if err := im.checkReplaceable(key); err != nil {
		return keyError(key, err)
	}
	if im.DryRun {
		return im.foreseeDrop(key)
	}
	return im.drop(key)
}

// drop deletes keys of the target.
func (im *Import) drop(keys ...string) error {
	_, err := im.target.do(append([]string{"DEL"}, keys...)...)
	if admin.Refused(err, "ERR") { // Millrace cannot have a key with this name
		return nil
	}
	return err
}
