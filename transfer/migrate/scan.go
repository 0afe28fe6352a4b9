package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/singleflight"

	"millrace/admin"
	"millrace/stream/rdb"
)

var errSameCluster = errors.New("--from and --addr are the same cluster")

// Scan imports from a server that refuses replicas, with SCAN and DUMP. With Replace it skips the keys that are equal
// already. Then it compares both sides, and copies the keys again that have changed meanwhile. It returns ErrDiffers
// if clients are still writing.
func (im *Import) Scan(source Redis) error {
	if _, err := im.cluster(); err != nil { // an import never writes to Redis
		return err
	}
	if im.AllDatabases {
		return im.eachDatabaseOf(source, true, (*Import).Scan)
	}
	parts, fromMillrace, err := im.splitByKeys(source)
	if err != nil {
		return err
	}
	defer im.collect(parts)
	if err := all(parts, (*Import).checkEmpty); err != nil {
		return err
	}
	im.warnOfPolicies()
	return all(parts, func(part *Import) error { return part.scan(fromMillrace) })
}

// splitByKeys is split for a source that is read key by key. A cluster of Millrace is one part, because each of its nodes
// answers for all keys, and its leaders change. It must not be the target.
func (im *Import) splitByKeys(source Redis) (parts []*Import, fromMillrace bool, err error) {
	ctx := im.target.ctx
	c, err := source.connect(ctx, source.Addr)
	if err != nil {
		return nil, false, err
	}
	defer c.Close()
	about, _ := readInfo(c, "millrace") // split knows which errors of INFO count
	if about["cluster_id"] == "" {
		parts, err = im.split(ctx, source)
		return parts, false, err
	}
	target, err := im.target.info("millrace")
	if err != nil {
		return nil, true, err
	}
	if target["cluster_id"] == about["cluster_id"] {
		return nil, true, errSameCluster
	}
	part := NewImport(ctx, im.Options)
	part.source, part.database = &master{redis: source}, source.Database
	part.source.pool = newPool(ctx, part.source.connect)
	return []*Import{part}, true, nil
}

func (im *Import) scan(fromMillrace bool) error {
	c := &comparer{Import: im, depth: exact, excuse: true, fromMillrace: fromMillrace}
	if err := c.leaveOutDatabases(fromMillrace); err != nil {
		return err
	}
	err := c.source.eachKey(c.Match, oncePerKey(func(key string) error {
		c.Progress("copying %v", admin.Text(key))
		return c.copyUnlessEqual(key)
	}))
	if err == nil {
		err = c.copyPostponed()
	}
	if err != nil || c.DryRun {
		return err
	}
	result, err := c.mend(c.compare)
	for _, row := range result.Counts() {
		switch row.Kind {
		case different, missing, extra, retained, lacksRule:
			c.merge(row)
		}
		if row.Kind == lacksRule && c.Strict && err == nil {
			err = fmt.Errorf("key %v: %s", row.Example, row.Kind)
		}
	}
	if err != nil {
		return err
	}
	return c.copyGroupDetails()
}

// rememberedKeys is the least number of latest keys that oncePerKey remembers. SCAN repeats the keys near its cursor,
// when Redis has shrunk its table.
const rememberedKeys = 1 << 18

// oncePerKey returns visit for the keys of SCAN, which may return a key twice. It leaves out a key that is being visited,
// or that is among the latest.
func oncePerKey(visit func(key string) error) func(key string) error {
	var (
		busy          singleflight.Group
		mu            sync.Mutex
		latest, older map[xxh3.Uint128]bool // guarded by mu
	)
	return func(key string) error {
		hash := xxh3.HashString128(key)
		mu.Lock()
		seen := latest[hash] || older[hash]
		if latest == nil || len(latest) == rememberedKeys {
			latest, older = make(map[xxh3.Uint128]bool), latest
		}
		latest[hash] = true
		mu.Unlock()
		if seen {
			return nil
		}
		_, err, _ := busy.Do(key, func() (any, error) { return nil, visit(key) })
		return err
	}
}

func (c *comparer) copyUnlessEqual(key string) error {
	if c.Replace {
		v, err := c.compareKey(key)
		if err != nil {
			return err
		}
		if v.kind == equal || v.kind == retained || v.kind == lacksRule {
			c.Add("keys that were equal", key)
			return nil
		}
	}
	_, err := c.copyKey(key)
	return err
}

// copyKey replaces a key of the target with that of the source as it is now. copied is false if the source has
// no such key any more, or if it was left out or postponed.
func (c *comparer) copyKey(key string) (copied bool, err error) {
	var outcome Tally
	if err := c.fetch(&outcome, key); err != nil {
		return false, keyError(key, err)
	}
	return c.noteOutcome(key, &outcome), nil
}

// noteOutcome takes the counts of the copy of a key, and reports whether the key has arrived.
func (c *comparer) noteOutcome(key string, outcome *Tally) (copied bool) {
	for _, row := range outcome.Counts() {
		c.merge(row)
		copied = copied || row.Kind == loaded
		if row.IsLeftOut() {
			c.leftOut.Store(key, row.Kind)
		}
	}
	return copied
}

// dumpBytes is the MEMORY USAGE above which a value is read in pages. DUMP stops Redis while it runs, and its reply is in
// memory on both sides.
const dumpBytes = 4 << 20

// errNoDump says that a value must be read with ordinary commands.
var errNoDump = errors.New("DUMP cannot copy the value")

// fetch reads a key of the source, loads it, and counts it in t. The target keeps its old value until the new one is whole.
func (c *comparer) fetch(t *Tally, key string) error {
	kind, expireAtMS, err := c.source.describe(key)
	if err != nil || kind == "none" {
		return err
	}
	if typ := typeNamed(kind); typ != nil {
		return typ.fetch(c, t, kind, &rdb.Key{Name: []byte(key), ExpireAtMS: expireAtMS})
	}
	return c.load(t, &rdb.Key{Name: []byte(key), Skipped: kind})
}

// memoryUsage returns about the bytes of a key, or 0 if the server refuses to tell, as a managed one may.
func (p *pool) memoryUsage(key []byte) int64 {
	usage, _ := p.do("MEMORY", "USAGE", string(key), "SAMPLES", "100")
	return usage.Int
}

// fetchDumpOrPages copies a small value with DUMP, and any other with read, which takes it from the source in pages.
// If clients write meanwhile, the copy may differ from the source.
func (c *comparer) fetchDumpOrPages(t *Tally, kind string, k *rdb.Key, read func(*builder) error) error {
	if c.source.memoryUsage(k.Name) <= dumpBytes {
		if err := c.fetchDump(t, k, settings{}); !errors.Is(err, errNoDump) {
			return err
		}
	}
	return c.buildFromPages(t, kind, k, settings{}, read)
}

// fetchDump copies a value with DUMP, and gives a stream the settings s. It returns errNoDump if the source refuses that,
// or answers in a format that is not known here.
func (c *comparer) fetchDump(t *Tally, k *rdb.Key, s settings) error {
	payload, err := c.source.do("DUMP", string(k.Name))
	switch {
	case admin.Refused(err, "ERR") || tooLarge(err):
		return errNoDump
	case err != nil || payload.IsNull():
		return err
	}
	return c.loadPayload(t, k, payload.Str, s)
}

// loadPayload is fetchDump for a payload that is at hand.
func (c *comparer) loadPayload(t *Tally, k *rdb.Key, payload []byte, s settings) error {
	if c.fromMillrace && s.known() {
		return c.restoreAsItIs(t, k, payload, s)
	}
	read, err := rdb.ReadPayload(k.Name, payload)
	if err != nil {
		return errNoDump
	}
	read.ExpireAtMS = k.ExpireAtMS
	if typeOf(read).hasSettings && (!s.same(settings{}) || s.local != nil) { // with RESTORE, stream-policies would act before the stream has its own rules
		return c.settle(t, string(k.Name), c.build(read, s.of(read.Stream), func(b *builder) { b.value(read) }))
	}
	return c.load(t, read)
}

// buildFromPages is build and settle for a value that read takes from the source in pages. The target keeps its old
// value if the reading fails, or if a client deletes the key meanwhile.
func (im *Import) buildFromPages(t *Tally, kind string, k *rdb.Key, s settings, read func(*builder) error) error {
	key := string(k.Name)
	var readErr error
	err := im.build(k, s, func(b *builder) {
		if readErr = read(b); readErr == nil {
			var now string
			if now, _, readErr = im.source.describe(key); readErr == nil && now != kind {
				readErr = errVanished
			}
		}
		if b.wait(); b.err != nil {
			readErr = nil // the load has failed first
		}
		b.err = cmp.Or(b.err, readErr)
	})
	switch {
	case readErr == nil:
		return im.settle(t, key, err)
	case vanished(readErr): // the comparison finds the key missing if a client has replaced it
		return nil
	}
	return readErr
}
