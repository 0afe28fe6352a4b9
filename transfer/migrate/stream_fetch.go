package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// fetch gives the copy the settings of the source. If the source can have none, the copy keeps those that the stream has
// been given in the target.
func (streamType) fetch(c *comparer, t *Tally, _ string, k *rdb.Key) error {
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
	if c.fromMillrace && s.tiers() {
		t.Add(withoutLocal, key)
	}
	if c.fromMillrace && s.inheritsAcked() {
		policies, _ := c.targetPolicies()
		s = s.keepingAcked(protocol.RuleFor(policies, c.storedName(k.Name)))
	}
	// Samples would be the oldest entries, which may be far smaller than the others. Millrace refuses to measure a
	// long stream, and a managed server may refuse any.
	usage, err := c.source.do("MEMORY", "USAGE", key, "SAMPLES", "0")
	if usage.Int <= dumpBytes && (err == nil || !c.fromMillrace) && !s.partitioned() {
		if err := c.fetchDump(t, k, s); !errors.Is(err, errNoDump) {
			return err
		}
	}
	if c.fromMillrace {
		switch later, err := c.postpone(key, s); {
		case later || err != nil:
			return err
		case s.partitioned():
			return c.leaveOutStream(t, "partitioned streams, which an export or a mirror can copy", key)
		case slices.ContainsFunc(s.groups, isOrderedRow): // no command lists parked entries
			return c.leaveOutStream(t, "large streams with an ordered group, which an export or a mirror can copy", key)
		}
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
		"times and states of retries":  c.fromMillrace && slices.ContainsFunc(groups, func(g rdb.Group) bool { return len(releaseOrder(&g)) > 0 }),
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
	k.Chunks = c.source.chunksOf(key, k.Stream.Last, func(err error) { walkErr = err })
	return c.buildFromPages(t, "stream", k, s.of(k.Stream), func(b *builder) error {
		b.value(k)
		return walkErr
	})
}

// chunksOf yields the entries of a stream up to an ID, in pages. It calls done with the result, unless its caller stops it.
func (p *pool) chunksOf(key string, last streamid.ID, done func(error)) iter.Seq[*rdb.Chunk] {
	errStopped := errors.New("the load has stopped")
	return func(yield func(*rdb.Chunk) bool) {
		err := p.walkEntries(key, last.String(), func(rows []resp.Value) error {
			if !yield(chunkOf(rows...)) {
				return errStopped
			}
			return nil
		})
		if !errors.Is(err, errStopped) {
			done(err)
		}
	}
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
		var groups, copied resp.Value
		here, err := readSettings(im.target, key)
		if err == nil && !here.partitioned() { // one position does not describe its groups
			groups, err = im.source.do("XINFO", "GROUPS", key)
		}
		if err == nil && len(groups.Elems) > 0 {
			copied, err = im.target.do("XINFO", "GROUPS", key)
		}
		for i := 0; err == nil && i < len(groups.Elems); i++ {
			if !here.orders(field(groups.Elems[i], "name")) { // SETID would drop its parked entries, and its payload had the details
				err = im.copyDetailsOf(key, groups.Elems[i], copied.Elems)
			}
		}
		if vanished(err) { // it is only in the cluster, or has expired
			return nil
		}
		return keyError(key, err)
	})
}

// copyDetailsOf is copyGroupDetails for a row of XINFO GROUPS. copied has the rows of the target.
func (im *Import) copyDetailsOf(key string, group resp.Value, copied []resp.Value) error {
	name := field(group, "name")
	isSame := func(row resp.Value) bool {
		return !slices.ContainsFunc([]string{"name", "consumers", "last-delivered-id", "entries-read"}, func(f string) bool { return field(row, f) != field(group, f) })
	}
	if slices.ContainsFunc(copied, isSame) {
		return nil
	}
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

// The functions below read streams in pages, with commands that Redis 5 has too. So no range begins with "(".

// walk calls visit with each page of a reply whose rows begin with rising IDs. ask returns the command for count rows from an ID on.
func (p *pool) walk(ask func(from, count string) []string, visit func(rows []resp.Value) error) error {
	for from, count := "-", admin.Page; ; {
		page, err := p.do(ask(from, strconv.Itoa(count))...)
		if (tooLarge(err) || admin.Refused(err, "ERR")) && count > 1 { // Millrace has several refusals for a large reply
			count /= 2
			continue
		}
		if err != nil || len(page.Elems) == 0 {
			return err
		}
		if err := visit(page.Elems); err != nil {
			return err
		}
		next, exists := idAfter(idOf(page.Elems[len(page.Elems)-1].Elems[0]))
		if !exists || len(page.Elems) < count {
			return nil
		}
		from = next.String()
		count = admin.NextCount(count, page)
	}
}

// walkEntries visits the entries of a stream up to the ID last, as XRANGE returns them.
func (p *pool) walkEntries(key, last string, visit func(rows []resp.Value) error) error {
	return p.walk(func(from, count string) []string { return []string{"XRANGE", key, from, last, "COUNT", count} }, visit)
}

// walkPending visits the pending entries of a group. A row has the ID, the consumer, the idle time and the deliveries.
func (p *pool) walkPending(key, group string, visit func(row []resp.Value)) error {
	ask := func(from, count string) []string { return []string{"XPENDING", key, group, from, "+", count} }
	return p.walk(ask, func(rows []resp.Value) error {
		for _, row := range rows {
			visit(row.Elems)
		}
		return nil
	})
}

// idOf returns the ID in a reply, or 0-0 for null.
func idOf(v resp.Value) (id streamid.ID) {
	ms, seq, _ := strings.Cut(string(v.Str), "-")
	id.MS, _ = strconv.ParseUint(ms, 10, 64)
	id.Seq, _ = strconv.ParseUint(seq, 10, 64)
	return id
}

func idAfter(id streamid.ID) (next streamid.ID, exists bool) {
	succ, err := id.Succ()
	return succ, err == nil
}

// fitPayload prepares the payload of a stream of Millrace with the settings s for the target.
func (c *comparer) fitPayload(t *Tally, key string, payload []byte, s settings) ([]byte, error) {
	v, err := rdb.Decode(payload, rdb.Budget{Left: math.MaxInt})
	if err != nil || v.Stream == nil { // the target may be of a later release, and understand it
		return payload, nil
	}
	if s.keepsAcked {
		if err := ownAcked(v.Stream); err != nil {
			return nil, err
		}
	}
	if err := c.fitZones(t, key, v.Stream); err != nil {
		return nil, err
	}
	err = c.fitCounts(t, key, v.Stream)
	return rdb.EncodeStream(v.Stream), err
}

// restoreAsItIs hands the payload of a stream of Millrace to RESTORE, because it has parts that no other command can make.
func (c *comparer) restoreAsItIs(t *Tally, k *rdb.Key, payload []byte, s settings) error {
	key := string(k.Name)
	payload, err := c.fitPayload(t, key, payload, s)
	if err != nil {
		return err
	}
	restore := []string{"RESTORE", key, fmt.Sprint(k.ExpireAtMS), string(payload), "REPLACE", "ABSTTL"}
	if bytesOf(restore) > call.MaxBytes {
		return errNoDump
	}
	if c.DryRun {
		return c.settle(t, key, nil)
	}
	_, err = c.target.do(restore...)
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
