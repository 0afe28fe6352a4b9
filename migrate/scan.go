package migrate

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"millrace/admin"
	"millrace/call"
	"millrace/resp"
	"millrace/stream/rdb"
)

// dumpBytes is the MEMORY USAGE above which a value is read in pages. DUMP stops Redis while it runs, and its reply is in
// memory on both sides.
const dumpBytes = 4 << 20

// Scan imports from a server that refuses replicas, with SCAN and DUMP. With Replace it skips the keys that are equal
// already. Then it compares both sides, and copies the keys again that have changed meanwhile. It returns ErrDiffers
// if clients are still writing.
func (im *Import) Scan(source Redis) error {
	parts, err := im.split(im.target.ctx, source)
	if err != nil {
		return err
	}
	defer im.collect(parts)
	if err := all(parts, (*Import).checkEmpty); err != nil {
		return err
	}
	return all(parts, (*Import).scan)
}

func (im *Import) scan() error {
	databases, _ := im.source.info("keyspace") // a managed server may refuse it
	for db := range databases {
		if db == "db0" {
			continue
		}
		if err := im.leaveOut(&im.Tally, "other databases than 0", db); err != nil {
			return err
		}
	}
	c := &comparer{Import: im, depth: exact, excuse: true}
	var once singleflight.Group // SCAN may return a key twice
	err := im.source.eachKey(im.Match, func(key string) error {
		im.Progress("copying %v", admin.Text(key))
		_, err, _ := once.Do(key, func() (any, error) { return nil, c.copyUnlessEqual(key) })
		return err
	})
	if err != nil {
		return err
	}
	result, err := c.mend(c.compare)
	for _, row := range result.Counts() {
		if row.Kind == different || row.Kind == missing || row.Kind == extra {
			im.merge(row)
		}
	}
	if err != nil {
		return err
	}
	return im.copyGroupDetails()
}

func (c *comparer) copyUnlessEqual(key string) error {
	if c.Replace {
		verdict, err := c.compareKey(key)
		if err != nil {
			return err
		}
		if verdict == equal {
			c.Add("keys that were equal", key)
			return nil
		}
	}
	return c.copyKey(key)
}

// copyKey replaces a key of the target with that of the source as it is now.
func (c *comparer) copyKey(key string) error {
	var outcome Tally
	if err := c.fetch(&outcome, key); err != nil {
		return keyError(key, err)
	}
	for _, row := range outcome.Counts() {
		c.merge(row)
		if row.IsLeftOut() && c.excuse {
			c.excused.Store(key, true)
		}
	}
	return nil
}

// fetch reads a key of the source, loads it, and counts it in t.
func (im *Import) fetch(t *Tally, key string) error {
	kind, expireAtMS, err := im.source.describe(key)
	if err != nil {
		return err
	}
	samples := "100"
	if kind == "stream" { // samples would be its oldest entries, which may be far smaller than the others
		samples = "0"
	}
	usage, _ := im.source.do("MEMORY", "USAGE", key, "SAMPLES", samples) // a managed server may refuse it
	switch {
	case kind == "none":
		return nil
	case !hasType(kind):
		return im.load(t, &rdb.Key{Name: []byte(key), Skipped: kind})
	case usage.Int <= dumpBytes:
	case kind == "stream":
		return im.fetchStream(t, &rdb.Key{Name: []byte(key), ExpireAtMS: expireAtMS})
	case kind != "string":
		return im.fetchElements(t, kind, &rdb.Key{Name: []byte(key), ExpireAtMS: expireAtMS})
	case usage.Int > 4*call.MaxBytes: // Redis may have given a string twice the room that it needs
		return im.settle(t, key, errTooLarge)
	}
	payload, err := im.source.do("DUMP", key)
	if err != nil || payload.IsNull() {
		return err
	}
	k, err := rdb.ReadPayload([]byte(key), payload.Str)
	if err != nil {
		return err
	}
	k.ExpireAtMS = expireAtMS
	return im.load(t, k)
}

// fetchStream loads a stream while it reads its entries in pages. If clients write meanwhile, the copy may differ from the source.
func (im *Import) fetchStream(t *Tally, k *rdb.Key) error {
	key := string(k.Name)
	groups, err := im.fetchGroups(key) // first, so that no pending entry is beyond the last ID
	if err != nil {
		return err
	}
	about, err := im.source.do("XINFO", "STREAM", key)
	if err != nil {
		return err
	}
	if admin.Field(about, "iids-tracked").Int > 0 {
		if err := im.leaveOut(&im.Tally, "the idempotent IDs of a large stream", key); err != nil {
			return err
		}
	}
	length := admin.Field(about, "length").Int
	k.Stream = &rdb.Stream{
		Length:     uint64(length),
		Added:      uint64(max(admin.Field(about, "entries-added").Int, length)),
		Last:       idOf(admin.Field(about, "last-generated-id")),
		MaxDeleted: idOf(admin.Field(about, "max-deleted-entry-id")),
		Groups:     groups,
	}
	if length > 0 {
		k.Stream.Chunks = []rdb.Chunk{*chunkOf(admin.Field(about, "first-entry"))}
	}
	var walkErr error
	k.Chunks = func(yield func(*rdb.Chunk) bool) {
		walkErr = im.source.walkEntries(key, k.Stream.Last.String(), func(rows []resp.Value) error {
			if !yield(chunkOf(rows...)) {
				return errors.New("the load has stopped")
			}
			return nil
		})
	}
	err = im.build(k)
	return im.settleWalk(t, key, err, walkErr)
}

// chunkOf converts rows of XRANGE.
func chunkOf(rows ...resp.Value) *rdb.Chunk {
	c := new(rdb.Chunk)
	for _, row := range rows {
		e := rdb.Entry{ID: idOf(row.Elems[0])}
		for _, word := range row.Elems[1].Elems {
			e.Words = append(e.Words, word.Str)
		}
		c.Entries = append(c.Entries, e)
	}
	return c
}

// fetchGroups reads the groups of a stream of the source. Consumers without pending entries and counts of reads are left to copyGroupDetails.
func (im *Import) fetchGroups(key string) (groups []rdb.Group, err error) {
	rows, err := im.source.do("XINFO", "GROUPS", key)
	if err != nil {
		return nil, err
	}
	for _, row := range rows.Elems {
		g := rdb.Group{Name: admin.Field(row, "name").Str, Delivered: idOf(admin.Field(row, "last-delivered-id")), EntriesRead: -1}
		owners := map[string]int{} // indexes of consumers
		err := im.source.walkPending(key, string(g.Name), func(row []resp.Value) {
			consumer, idleMS, deliveries := row[1].Str, row[2].Int, row[3].Int
			owner, known := owners[string(consumer)]
			if !known {
				owner = len(g.Consumers)
				owners[string(consumer)] = owner
				g.Consumers = append(g.Consumers, rdb.Consumer{Name: consumer})
			}
			g.Pending = append(g.Pending, rdb.Pending{
				ID: idOf(row[0]), Owner: owner, DeliveredMS: time.Now().UnixMilli() - idleMS, Deliveries: uint64(deliveries),
			})
		})
		if err != nil {
			return nil, err
		}
		groups = append(groups, g)
	}
	return groups, nil
}

// copyGroupDetails gives all groups the consumers and the entries-read of the source. Some versions of Redis send
// neither to their replicas. The lag of a group would be wrong for good without that count.
func (im *Import) copyGroupDetails() error {
	return im.target.eachStream(im.Match, func(key string) error {
		if !im.source.slots.has(key) {
			return nil
		}
		groups, err := im.source.do("XINFO", "GROUPS", key)
		if admin.Refused(err, "ERR no such key", "WRONGTYPE") { // it is only in the cluster
			return nil
		}
		for i := 0; err == nil && i < len(groups.Elems); i++ {
			err = im.copyDetailsOf(key, groups.Elems[i])
		}
		return keyError(key, err)
	})
}

// copyDetailsOf is copyGroupDetails for a row of XINFO GROUPS.
func (im *Import) copyDetailsOf(key string, group resp.Value) error {
	name := field(group, "name")
	consumers, err := im.source.do("XINFO", "CONSUMERS", key, name)
	if err != nil {
		return err
	}
	read := cmp.Or(field(group, "entries-read"), "-1")
	commands := [][]string{{"XGROUP", "SETID", key, name, field(group, "last-delivered-id"), "ENTRIESREAD", read}}
	for _, c := range consumers.Elems {
		if admin.Field(c, "pending").Int == 0 {
			commands = append(commands, []string{"XGROUP", "CREATECONSUMER", key, name, field(c, "name")})
		}
	}
	for batch := range slices.Chunk(commands, batchCommands) {
		if _, err := im.target.doAll(batch...); err != nil {
			return err
		}
	}
	return nil
}
