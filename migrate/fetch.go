package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/call"
	"millrace/resp"
	"millrace/stream/rdb"
)

// dumpBytes is the MEMORY USAGE above which a value is read in pages. DUMP stops Redis while it runs, and its reply is in
// memory on both sides.
const dumpBytes = 4 << 20

// errNoDump says that a value must be read with ordinary commands.
var errNoDump = errors.New("DUMP cannot copy the value")

// fetch reads a key of the source, loads it, and counts it in t. The target keeps its old value until the new one is whole.
func (c *comparer) fetch(t *Tally, key string) error {
	kind, expireAtMS, err := c.source.describe(key)
	k := &rdb.Key{Name: []byte(key), ExpireAtMS: expireAtMS}
	switch {
	case err != nil || kind == "none":
		return err
	case !hasType(kind):
		return c.load(t, &rdb.Key{Name: k.Name, Skipped: kind})
	case kind == "stream":
		return c.fetchStream(t, k)
	}
	usage, _ := c.source.do("MEMORY", "USAGE", key, "SAMPLES", "100") // a managed server may refuse it
	switch {
	case kind == "string" && usage.Int > 4*call.MaxBytes: // Redis may have given a string twice the room that it needs
		return c.settle(t, key, errTooLarge)
	case kind == "string" || usage.Int <= dumpBytes:
		if err := c.fetchDump(t, k, settings{}); !errors.Is(err, errNoDump) {
			return err
		}
	}
	if kind == "list" {
		return c.fetchList(t, k)
	}
	if kind != "string" {
		return c.fetchElements(t, kind, k)
	}
	text, err := c.source.do("GET", key)
	if err != nil || text.IsNull() {
		return err
	}
	return c.loadPayload(t, k, rdb.EncodeString(text.Str), settings{})
}

// fetchDump copies a value with DUMP, and gives a stream the settings s. It returns errNoDump if the source refuses that,
// or answers in a format that is not known here.
func (c *comparer) fetchDump(t *Tally, k *rdb.Key, s settings) error {
	payload, err := c.source.do("DUMP", string(k.Name))
	switch {
	case admin.Refused(err, "ERR"):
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
	if read.Stream != nil && (!s.same(settings{}) || s.local != nil) { // with RESTORE, stream-policies would act before the stream has its own rules
		return c.settle(t, string(k.Name), c.buildWith(read, s.of(read.Stream), func(b *builder) { b.value(read) }))
	}
	return c.load(t, read)
}

// restoreAsItIs hands the payload of a stream of Millrace to RESTORE, because it has parts that no other command can make.
func (c *comparer) restoreAsItIs(t *Tally, k *rdb.Key, payload []byte, s settings) error {
	key := string(k.Name)
	restore := []string{"RESTORE", key, fmt.Sprint(k.ExpireAtMS), string(payload), "REPLACE", "ABSTTL"}
	if bytesOf(restore) > call.MaxBytes {
		return errNoDump
	}
	if c.DryRun {
		return c.settle(t, key, nil)
	}
	_, err := c.target.do(restore...)
	if admin.Refused(err, "ERR") { // it has too many entries
		return errNoDump
	}
	for _, words := range s.others(key) {
		if err == nil && words[0] == "XGROUP" { // RESTORE leaves out DEAD-LETTER
			_, err = c.target.do(words...)
		}
	}
	if err == nil && s.local != nil {
		_, err = c.target.do(append([]string{"XCFGSET", key}, s.local...)...)
	}
	if vanished(err) {
		return nil
	}
	return c.settle(t, key, err)
}

// fetchStream is fetch for a stream. The copy gets the settings of the source. If the source can have none, it keeps
// those that the stream has been given in the target.
func (c *comparer) fetchStream(t *Tally, k *rdb.Key) (err error) {
	key := string(k.Name)
	s, err := readSettings(c.target, key)
	local := s.localLimits()
	if err == nil && c.fromMillrace {
		s, err = readSettings(c.source.pool, key)
	}
	if err != nil {
		return err
	}
	if s.mayTier() {
		s.local = local
	}
	if c.fromMillrace && s.partitioned() {
		return c.leaveOutStream(t, "partitioned streams, which an export or a mirror can copy", key)
	}
	if c.fromMillrace && s.tiers() {
		t.Add(withoutLocal, key)
	}
	if c.fromMillrace && s.number("cold-entries") > 0 { // DUMP refuses them
		t.Add("streams that count as large, because they have cold entries", key)
	}
	// Samples would be the oldest entries, which may be far smaller than the others. Millrace refuses to measure a
	// long stream, and a managed server may refuse any.
	usage, err := c.source.do("MEMORY", "USAGE", key, "SAMPLES", "0")
	if usage.Int <= dumpBytes && (err == nil || !c.fromMillrace) {
		if err := c.fetchDump(t, k, s); !errors.Is(err, errNoDump) {
			return err
		}
	}
	if c.fromMillrace && slices.ContainsFunc(s.groups, isOrderedRow) { // no command lists parked entries
		return c.leaveOutStream(t, "large streams with an ordered group, which an export or a mirror can copy", key)
	}
	if err := c.fetchPages(t, k, s); !vanished(err) {
		return err
	}
	return nil
}

// leaveOutStream is leaveOut for a whole stream. Its key would then be deleted in the target, so it must not be partitioned there.
func (c *comparer) leaveOutStream(t *Tally, kind, key string) error {
	if err := c.checkReplaceable(key); err != nil {
		return err
	}
	return c.leaveOut(t, kind, key)
}

// fetchPages loads a stream while it reads its entries in pages. If clients write meanwhile, the copy may differ from the source.
func (c *comparer) fetchPages(t *Tally, k *rdb.Key, s settings) error {
	key := string(k.Name)
	groups, err := c.fetchGroups(key) // first, so that no pending entry is beyond the last ID
	if err != nil {
		return err
	}
	about, err := c.source.do("XINFO", "STREAM", key)
	if err != nil {
		return err
	}
	for kind, has := range map[string]bool{
		"idempotent IDs":               admin.Field(about, "iids-tracked").Int > 0,
		"delayed or repeating entries": c.fromMillrace && s.number("scheduled") > 0,
		"deadlines of the entries":     c.fromMillrace && s.number("expiring") > 0,
	} {
		if has {
			err = cmp.Or(err, c.leaveOut(t, "the "+kind+" of a large stream", key))
		}
	}
	if err != nil {
		return err
	}
	k.Stream = streamOf(about, groups)
	var walkErr error
	k.Chunks = func(yield func(*rdb.Chunk) bool) {
		walkErr = c.source.walkEntries(key, k.Stream.Last.String(), func(rows []resp.Value) error {
			if !yield(chunkOf(rows...)) {
				return errors.New("the load has stopped")
			}
			return nil
		})
	}
	return c.buildFromPages(t, "stream", k, s.of(k.Stream), func(b *builder) error {
		b.value(k)
		return walkErr
	})
}

// buildFromPages is buildWith and settle for a value that read takes from the source in pages. The target keeps its old
// value if the reading fails, or if a client deletes the key meanwhile.
func (im *Import) buildFromPages(t *Tally, kind string, k *rdb.Key, s settings, read func(*builder) error) error {
	key := string(k.Name)
	var readErr error
	err := im.buildWith(k, s, func(b *builder) {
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
	case errors.Is(readErr, errExpiringFields):
		return im.load(t, &rdb.Key{Name: k.Name, Skipped: rdb.ExpiringHash})
	case vanished(readErr): // the comparison finds the key missing if a client has replaced it
		return nil
	}
	return readErr
}

// streamOf converts the reply of XINFO STREAM.
func streamOf(about resp.Value, groups []rdb.Group) *rdb.Stream {
	length := admin.Field(about, "length").Int
	s := &rdb.Stream{
		Length:     uint64(length),
		Added:      uint64(max(admin.Field(about, "entries-added").Int, length)),
		Last:       idOf(admin.Field(about, "last-generated-id")),
		MaxDeleted: idOf(admin.Field(about, "max-deleted-entry-id")),
		Groups:     groups,
	}
	if length > 0 {
		s.Chunks = []rdb.Chunk{*chunkOf(admin.Field(about, "first-entry"))}
	}
	if seconds := admin.Field(about, "idmp-duration").Int; seconds > 0 {
		s.IDMP = &rdb.IDMP{Seconds: uint64(seconds), MaxSize: uint64(admin.Field(about, "idmp-maxsize").Int)}
	}
	return s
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

// fetchGroups reads the groups of a stream of the source. Consumers without pending entries are left to copyGroupDetails.
func (im *Import) fetchGroups(key string) (groups []rdb.Group, err error) {
	rows, err := im.source.do("XINFO", "GROUPS", key)
	if err != nil {
		return nil, err
	}
	for _, row := range rows.Elems {
		g := rdb.Group{Name: admin.Field(row, "name").Str, Delivered: idOf(admin.Field(row, "last-delivered-id")), EntriesRead: entriesRead(row)}
		owners := map[string]int{} // indexes of consumers
		err := im.source.walkPending(key, string(g.Name), func(row []resp.Value) {
			consumer, idleMS, deliveries := row[1].Str, row[2].Int, row[3].Int
			owner, known := owners[string(consumer)]
			switch {
			case len(consumer) == 0 && idleMS < 0: // it was released
				owner = rdb.Nobody
			case !known:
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

// entriesRead returns the count in a row of XINFO GROUPS, or -1 if the server does not know it.
func entriesRead(group resp.Value) int64 {
	if read := admin.Field(group, "entries-read"); read.Kind == resp.KindInt {
		return read.Int
	}
	return -1
}

// copyGroupDetails gives all groups the consumers and the entries-read of the source. Some versions of Redis send
// neither to their replicas. The lag of a group would be wrong for good without that count.
func (im *Import) copyGroupDetails() error {
	return im.target.eachStream(im.Match, func(key string) error {
		if !im.source.slots.has(key) {
			return nil
		}
		var groups resp.Value
		here, err := readSettings(im.target, key)
		if err == nil {
			groups, err = im.source.do("XINFO", "GROUPS", key)
		}
		for i := 0; err == nil && i < len(groups.Elems); i++ {
			if !here.orders(field(groups.Elems[i], "name")) { // SETID would drop its parked entries, and its payload had the details
				err = im.copyDetailsOf(key, groups.Elems[i])
			}
		}
		if vanished(err) { // it is only in the cluster, or has expired
			return nil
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
	commands := [][]string{{"XGROUP", "SETID", key, name, field(group, "last-delivered-id"), "ENTRIESREAD", fmt.Sprint(entriesRead(group))}}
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
