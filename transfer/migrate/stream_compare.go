package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// readFacts leaves out the things that Redis does not tell its replicas reliably: idle consumers and entries-read.
func (streamType) readFacts(f *facts, server *pool, key string, d depth) error {
	f.sumDiffers = "its entries or its pending entries differ"
	replies, err := server.doAll([]string{"XINFO", "STREAM", key}, []string{"XINFO", "GROUPS", key})
	if err != nil {
		return err
	}
	about, groups := replies[0], replies[1].Elems
	f.length, f.positions = admin.Field(about, "length").Int, hashReplies(0, fields(about, "last-generated-id"))
	f.note(fields(about, "first-entry", "last-entry")...)
	f.added, f.maxDeleted = field(about, "entries-added"), idOf(admin.Field(about, "max-deleted-entry-id"))
	for _, g := range groups {
		f.positions += hashReplies(0, fields(g, "name", "last-delivered-id"))
		f.note(fields(g, "name", "pending")...)
	}
	if d == shallow {
		return nil
	}
	for _, g := range groups {
		name := admin.Field(g, "name")
		err := server.walkPending(key, string(name.Str), func(row []resp.Value) {
			id, consumer, deliveries := row[0], row[1], row[3]
			f.note(name, id, consumer)
			if d == exact {
				f.note(name, id, deliveries)
			}
		})
		if err != nil {
			return err
		}
	}
	f.length = 0 // Redis reports a stored length, which may be wrong
	return server.walkEntries(key, field(about, "last-generated-id"), func(rows []resp.Value) error {
		f.length += int64(len(rows))
		for _, row := range rows {
			f.note(row)
		}
		return nil
	})
}

// fields returns some values of a row of XINFO.
func fields(row resp.Value, names ...string) []resp.Value {
	values := make([]resp.Value, len(names))
	for i, name := range names {
		values[i] = admin.Field(row, name)
	}
	return values
}

// compareWithSettings returns the verdict on a key that may have settings on both sides. It excuses the entries that
// those of the target have deleted.
func (c *comparer) compareWithSettings(key string, there, here *facts) (verdict, error) {
	if here.agrees(there) && !c.fromMillrace {
		return verdict{kind: equal}, nil
	}
	s, err := readSettings(c.target, key)
	if err != nil {
		return verdict{}, err
	}
	v := verdict{kind: equal}
	if cause := here.difference(there); cause != "" {
		explained := false
		if here.differenceBesideEntries(there) == "" {
			explained, err = c.retains(key, s)
		}
		if rules := s.rules(); rules != "" {
			cause += "; in the cluster it has " + rules
		}
		if s.number("scheduled") > 0 {
			cause += "; each side adds its delayed and repeating entries by itself"
		}
		if s.number("expiring") > 0 {
			cause += "; each side deletes its expired entries by itself"
		}
		if !explained {
			return verdict{different, cause}, err
		}
		v.kind = retained
	}
	if !c.fromMillrace {
		return v, nil
	}
	if other, err := c.compareSettings(key, s); err != nil || other.kind != equal {
		return other, err
	}
	return v, nil
}

// compareSettings returns the verdict on the parts of a stream that only Millrace has.
func (c *comparer) compareSettings(key string, here settings) (verdict, error) {
	there, err := readSettings(c.source.pool, key)
	if err != nil || !there.known() {
		return verdict{kind: equal}, err
	}
	there.keepsAcked = there.inheritsAcked() && here.own("trim-refs") == "ACKED"
	if !here.same(there) {
		return verdict{different, "its retention, its fence or the retry policy of a group differs"}, nil
	}
	if !slices.EqualFunc(here.groups, there.groups, sameOrder) {
		return verdict{different, "the order of a group differs"}, nil
	}
	if _, leftOut := c.leftOut.Load(key); !leftOut {
		a, errThere := there.hashScheduled(c.source.pool, key)
		b, errHere := here.hashScheduled(c.target, key)
		if err := errors.Join(errThere, errHere); err != nil || a != b {
			return verdict{different, "its delayed or repeating entries differ"}, err
		}
	}
	if here.lacksRuleOf(there) {
		return verdict{kind: lacksRule}, nil
	}
	return verdict{kind: equal}, nil
}

func (streamType) compare(im *Import, k *fileKey) error {
	if k.partitioning != nil {
		return im.comparePartitioned(k)
	}
	if err := im.compareGroups(string(k.Name), k.Stream); err != nil {
		return err
	}
	return cmp.Or(im.compareEntries(k.Key), im.compareOptions(k))
}

// compareGroups returns a mismatch unless the target's stream has the counters, groups and pending entries of s.
func (im *Import) compareGroups(key string, s *rdb.Stream) error {
	merged, err := im.isMerged(key, s)
	if err != nil {
		return err
	}
	replies, err := im.target.doAll([]string{"XINFO", "STREAM", key}, []string{"XINFO", "GROUPS", key})
	if err != nil {
		return err
	}
	about, rows := replies[0], replies[1].Elems
	same := uint64(admin.Field(about, "length").Int) == s.Length && uint64(admin.Field(about, "entries-added").Int) == s.Added &&
		field(about, "last-generated-id") == s.Last.String() && len(rows) == len(s.Groups)
	for i := 0; same && i < len(rows); i++ { // both are in the order of names
		g, row := s.Groups[i], rows[i]
		if merged && field(row, "name") == string(g.Name) {
			if same, err = im.sameMergedPosition(key, row, g.Delivered); err != nil {
				return err
			}
			continue
		}
		same = field(row, "name") == string(g.Name) && field(row, "last-delivered-id") == g.Delivered.String() &&
			field(row, "consumers") == strconv.Itoa(len(g.Consumers)) && field(row, "pending") == strconv.Itoa(len(g.Pending))
		if !same {
			break
		}
		rest := g.Pending
		err := im.target.walkPending(key, string(g.Name), func(row []resp.Value) {
			if same = same && len(rest) > 0; !same {
				return
			}
			var owner []byte
			if rest[0].Owner != rdb.Nobody {
				owner = g.Consumers[rest[0].Owner].Name
			}
			same = idOf(row[0]) == rest[0].ID && bytes.Equal(row[1].Str, owner) && uint64(row[3].Int) == rest[0].Deliveries
			rest = rest[1:]
		})
		if err != nil {
			return err
		}
	}
	if !same {
		return mismatch("its counters, groups or pending entries are")
	}
	return nil
}

// compareEntries returns a mismatch unless the target's stream has all entries of k.
func (im *Import) compareEntries(k *rdb.Key) error {
	for c := range k.Chunks {
		first, last := c.Entries[0].ID, c.Entries[len(c.Entries)-1].ID
		rows, err := im.target.do("XRANGE", string(k.Name), first.String(), last.String(), "COUNT", strconv.Itoa(len(c.Entries)))
		if err != nil {
			return err
		}
		if !slices.EqualFunc(chunkOf(rows.Elems...).Entries, c.Entries, func(a, b rdb.Entry) bool {
			return a.ID == b.ID && slices.EqualFunc(a.Words, b.Words, bytes.Equal)
		}) {
			return mismatch("its entries are")
		}
	}
	return nil
}

// compareOptions returns a mismatch unless the target's stream has the retention, the fence, the retry policies and as
// many scheduled entries as k states. It may have more options.
func (im *Import) compareOptions(k *fileKey) error {
	s := k.Stream
	retention := protocol.RetentionOf(s)
	if len(retention) == 0 && s.Fence == 0 && s.Scheduled == nil && !slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Policy != nil || isOrdered(g) }) {
		return nil
	}
	here, err := readSettings(im.target, string(k.Name))
	if err != nil {
		return err
	}
	if s.Partitions > 0 && here.partitioned() {
		here = here.merged()
	}
	has := func(row resp.Value, o protocol.Options) bool {
		for name, value := range o {
			if cmp.Or(field(row, name), "OFF") != value {
				return false
			}
		}
		return true
	}
	same := has(here.policy, retention) && uint64(here.number("fence")) == s.Fence &&
		here.number("scheduled") == int64(len(s.Scheduled)) && len(here.groups) == len(s.Groups)
	for i := 0; same && i < len(s.Groups); i++ {
		g := &s.Groups[i]
		same = has(here.groups[i], protocol.RetryOf(g).Options) && (g.Order == nil || field(here.groups[i], orderOption(g)) == string(g.Order.Field))
	}
	if !same {
		return mismatch("its retention, fence, retry policies, ordered groups or scheduled entries are")
	}
	return nil
}

// A stream of the target may have a policy, by XCFGSET or stream-policies, that deletes entries which the source keeps.
// Such a stream never becomes equal, however often it is copied. So it is compared entry by entry, and each entry that
// it lacks must be one that its policy deletes:
//
//	TRIM-MAXLEN, -MAXBYTES, -MAXAGE   an entry before its first one; with TRIM-REFS ACKED, one that no group needs
//	COMPACT                           an entry for whose value a later one exists
//
// The trimmed entries must not be more than the policy has counted, and the newest of them must be beyond a limit that
// the stream has now: an earlier policy may have been a slip. The policy may go on during the comparison.
//
// A source that is Millrace may have TRIM-MAXAGE too, which goes on without writers. Then the target may still have
// entries before the first one of the source.

// errUnexplained ends such a comparison at a difference that no policy explains.
var errUnexplained = errors.New("the policy does not explain the difference")

// retention is the comparison of one such stream.
type retention struct {
	*comparer
	key       string
	compactBy string // the field of COMPACT; empty: none
	acked     bool   // whether the policy has TRIM-REFS ACKED
	ageing    bool   // whether the source has TRIM-MAXAGE

	read    streamid.ID          // all groups have read up to here
	pending map[streamid.ID]bool // the entries that are pending in a group of the source; only with acked
	newest  map[uint64]gap       // lacking entries, by the hash of their value of compactBy, that no later entry has replaced so far

	trimmed     int64 // lacking entries that only a trim explains
	lastTrimmed gap   // the greatest of them

	length  int64 // of the source, so far
	largest int64 // the greatest sizeAtMost of its entries
	lastGap gap   // the latest entry that the target lacks
}

// gap is an entry that the target lacks. Its numbers count all such entries up to and including this one.
type gap struct {
	id             streamid.ID
	entries, bytes int64
}

// retains reports whether the stream of the target is that of the source, less the entries that its policy has deleted.
// The caller has found their last IDs and the positions of their groups equal.
func (c *comparer) retains(key string, s settings) (bool, error) {
	r := &retention{
		comparer: c, key: key, compactBy: field(s.policy, "compact"), acked: field(s.policy, "trim-refs") == "ACKED",
		pending: make(map[streamid.ID]bool), newest: make(map[uint64]gap),
	}
	if c.fromMillrace {
		there, err := readSettings(c.source.pool, key)
		if err != nil {
			return false, err
		}
		r.ageing = field(there.policy, "trim-maxage") != ""
	}
	if s.rules() == "" && !r.ageing {
		return false, nil
	}
	err := r.explain()
	if errors.Is(err, errUnexplained) || vanished(err) {
		return false, nil
	}
	return err == nil, err
}

// explain returns errUnexplained unless the policy explains all differences.
func (r *retention) explain() error {
	if err := r.groups(); err != nil {
		return err
	}
	if err := r.entries(); err != nil {
		return err
	}
	for _, g := range r.newest {
		if err := r.noteTrimmed(g); err != nil {
			return err
		}
	}
	if r.trimmed == 0 {
		return nil
	}
	s, err := readSettings(r.target, r.key) // now that its count has all entries that were found lacking
	if err != nil {
		return err
	}
	before, err := r.target.do("XRANGE", r.key, "-", r.lastTrimmed.id.String(), "COUNT", "1")
	if err != nil {
		return err
	}
	nowMS := time.Now().UnixMilli()
	if clock, err := r.target.do("TIME"); err == nil && len(clock.Elems) > 0 { // a user who may not ask has only the local clock
		seconds, _ := strconv.ParseInt(admin.Plain(clock.Elems[0]), 10, 64)
		nowMS = (seconds + 1) * 1000
	}
	if r.trimmed > s.number("trimmed") || !r.acked && len(before.Elems) > 0 || !r.beyondLimit(s, nowMS) {
		return errUnexplained
	}
	return nil
}

// beyondLimit reports whether a limit of s would delete lastTrimmed from a stream that still had it. Later entries that
// only COMPACT has deleted count too, because a trim may have come first.
func (r *retention) beyondLimit(s settings, nowMS int64) bool {
	has := func(option string) bool { return field(s.policy, option) != "" }
	last := r.lastTrimmed
	tooMany := r.length-last.entries >= s.number("trim-maxlen")
	// A trim charges an entry the average of its chunk, which is not more than the largest entry.
	tooLarge := s.number("bytes")+r.lastGap.bytes-last.bytes+r.largest > s.number("trim-maxbytes")
	// An ID of the future is no time. Its entry ages from an arrival that nobody can ask for.
	tooOld := last.id.MS > uint64(nowMS) || int64(last.id.MS) <= nowMS-s.number("trim-maxage")
	return has("trim-maxlen") && tooMany || has("trim-maxbytes") && tooLarge || has("trim-maxage") && tooOld
}

// sizeAtMost returns an upper bound on the bytes that TRIM-MAXBYTES counts for a row of XRANGE. It includes the head of
// a chunk, because an entry may be the only one there.
func sizeAtMost(row resp.Value) int64 {
	const entryBytes, wordBytes = 64, 10
	size := entryBytes
	for _, word := range row.Elems[1].Elems {
		size += len(word.Str) + wordBytes
	}
	return int64(size)
}

// groups compares the pending entries of all groups.
func (r *retention) groups() error {
	rows, err := r.source.do("XINFO", "GROUPS", r.key)
	for i := 0; err == nil && i < len(rows.Elems); i++ {
		if id := idOf(admin.Field(rows.Elems[i], "last-delivered-id")); i == 0 || id.Compare(r.read) < 0 {
			r.read = id
		}
		err = r.group(field(rows.Elems[i], "name"))
	}
	return err
}

// group compares the pending entries of a group. The target may lack those whose entry it has deleted, unless the policy waits for them.
func (r *retention) group(name string) error {
	hash := func(row []resp.Value) uint64 {
		if r.depth == exact {
			return hashReplies(0, []resp.Value{row[1], row[3]})
		}
		return hashReplies(0, row[1:2])
	}
	lacking := make(map[streamid.ID]uint64)
	err := r.source.walkPending(r.key, name, func(row []resp.Value) {
		lacking[idOf(row[0])] = hash(row)
		if r.acked {
			r.pending[idOf(row[0])] = true
		}
	})
	if err != nil {
		return err
	}
	start, err := r.start()
	if err != nil {
		return err
	}
	same := true
	err = r.target.walkPending(r.key, name, func(row []resp.Value) {
		same = same && (lacking[idOf(row[0])] == hash(row) || idOf(row[0]).Compare(start) < 0)
		delete(lacking, idOf(row[0]))
	})
	switch {
	case err != nil || same && len(lacking) == 0:
		return err
	case !same || r.acked:
		return errUnexplained
	}
	last := streamid.ID{}
	for id := range lacking {
		if id.Compare(last) > 0 {
			last = id
		}
	}
	return r.target.walkEntries(r.key, last.String(), func(rows []resp.Value) error {
		if slices.ContainsFunc(rows, func(row resp.Value) bool { return lacking[idOf(row.Elems[0])] != 0 }) {
			return errUnexplained
		}
		return nil
	})
}

// start returns the ID before which the source may have deleted entries by their age.
func (r *retention) start() (streamid.ID, error) {
	if !r.ageing {
		return streamid.ID{}, nil
	}
	about, err := r.source.do("XINFO", "STREAM", r.key)
	if admin.Field(about, "length").Int > 0 {
		return idOf(admin.Field(about, "recorded-first-entry-id")), err
	}
	next, _ := idAfter(idOf(admin.Field(about, "last-generated-id")))
	return next, err
}

// entries compares each page of the source with the same range of the target.
func (r *retention) entries() error {
	from, more := streamid.ID{}, true
	err := r.source.walkEntries(r.key, "+", func(rows []resp.Value) error {
		if r.ageing && from == (streamid.ID{}) {
			from = idOf(rows[0].Elems[0])
		}
		last := idOf(rows[len(rows)-1].Elems[0])
		page, err := r.target.do("XRANGE", r.key, from.String(), last.String(), "COUNT", strconv.Itoa(len(rows)+1))
		if err != nil {
			return err
		}
		from, more = idAfter(last)
		return r.page(rows, page.Elems)
	})
	if err != nil || !more || r.ageing && from == (streamid.ID{}) {
		return err
	}
	rest, err := r.target.do("XRANGE", r.key, from.String(), "+", "COUNT", "1")
	if len(rest.Elems) > 0 {
		return errUnexplained
	}
	return err
}

// page compares the rows of XRANGE that the source and the target have in one range.
func (r *retention) page(there, here []resp.Value) error {
	for i, row := range there {
		value, compacted := r.valueOf(row)
		if compacted {
			delete(r.newest, value)
		}
		size := sizeAtMost(row)
		r.length, r.largest = r.length+1, max(r.largest, size)
		if len(here) > 0 && hashReplies(0, here[:1]) == hashReplies(0, there[i:i+1]) {
			here = here[1:]
			continue
		}
		r.lastGap = gap{idOf(row.Elems[0]), r.lastGap.entries + 1, r.lastGap.bytes + size}
		if compacted {
			r.newest[value] = r.lastGap
		} else if err := r.noteTrimmed(r.lastGap); err != nil {
			return err
		}
	}
	if len(here) > 0 { // the source lacks an entry, or has other fields in it
		return errUnexplained
	}
	return nil
}

// valueOf returns a hash of the value by which an entry is compacted, if it has one.
func (r *retention) valueOf(row resp.Value) (hash uint64, ok bool) {
	if r.compactBy == "" {
		return 0, false
	}
	v := admin.Field(row.Elems[1], r.compactBy)
	return xxh3.Hash(v.Str), !v.IsNull()
}

// noteTrimmed notes an entry that the target lacks, and that no later one has replaced.
func (r *retention) noteTrimmed(g gap) error {
	if r.acked && (r.pending[g.id] || g.id.Compare(r.read) > 0) {
		return errUnexplained
	}
	if r.trimmed++; g.id.Compare(r.lastTrimmed.id) > 0 {
		r.lastTrimmed = g
	}
	return nil
}
