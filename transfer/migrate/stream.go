package migrate

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/internal/format/partition"
	"millrace/internal/format/timeunit"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// releasedTo is the consumer that gets released entries, because Redis before 8.8 has no pending entry without an owner.
const releasedTo = "(released)"

// defaultIDMP is the IDMP-DURATION and the IDMP-MAXSIZE of a stream that Redis loads from the file.
const defaultIDMP = 100

// streamType handles streams. Its other methods are in the files stream_*.go.
type streamType struct{ noHooks }

func (streamType) holds(k *rdb.Key) bool    { return k.Stream != nil }
func (streamType) encode(k *rdb.Key) []byte { return rdb.EncodeStream(k.Stream) }

func (streamType) collect(k *rdb.Key) bool {
	k.Memory = math.MaxInt // so that load builds it, if it gets no payload
	budget := rdb.Budget{Left: wholeBytes}
	for c := range k.Chunks {
		k.Stream.Chunks = append(k.Stream.Chunks, *c)
		for _, e := range c.Entries {
			if budget.Entry(len(e.Words), len(slices.Concat(e.Words...))) != nil {
				return false
			}
		}
	}
	return true
}

func (streamType) repeatable(name string, _ []string) bool {
	return name == "XADD" || name == "XACK" || name == "XCLAIM" || name == "XDEL" || name == "XTRIM"
}

func (streamType) translate(r *round, name string, args []string, _ []int) error {
	if name == "XSETID" { // see sequence.rewind
		r.addStep(args[1], args, true)
		return nil
	}
	if name == "XGROUP" {
		r.step(args[2], forOrdinaryStream(args)...)
		return nil
	}
	plain, idmp := plainAppend(args)
	// With these options XTRIM works in steps, and a transaction would end it after the first.
	r.addStep(args[1], plain, name == "XTRIM" && (hasOption(plain, "DELREF") || hasOption(plain, "ACKED")))
	if idmp != nil {
		r.step(args[1], idmp...)
	}
	return nil
}

// forOrdinaryStream returns an XGROUP whose MKSTREAM also works under a name that is kept for partitions. That takes ENTRIESREAD,
// and -1 is its default.
func forOrdinaryStream(words []string) []string {
	options := words[min(5, len(words)):]
	has := func(option string) bool {
		return slices.ContainsFunc(options, func(word string) bool { return strings.EqualFold(word, option) })
	}
	isRefused := partition.IsReserved([]byte(words[2])) && has("MKSTREAM") && !has("ENTRIESREAD")
	if !isRefused {
		return words
	}
	return slices.Concat(words, []string{"ENTRIESREAD", "-1"})
}

// plainAppend returns an XADD or XTRIM without two options that Redis sends to replicas, but no client may use: LIMIT after
// "~" was made exact, and IDMP with a given ID. idmp is the command that records the idempotent ID, or nil.
func plainAppend(words []string) (plain, idmp []string) {
	plain = slices.Clone(words[:2])
	rest := words[2:]
	for len(rest) > 1 && !admin.IsID(rest[0]) {
		n := optionLength(rest)
		switch option := strings.ToUpper(rest[0]); {
		case option == "LIMIT", option == "IDMPAUTO":
		case option == "IDMP" && n == 3:
			idmp = []string{"XIDMPRECORD", words[1], rest[1], rest[2]}
		default:
			plain = append(plain, rest[:n]...)
		}
		rest = rest[n:]
	}
	plain = append(plain, rest...)
	if idmp == nil || len(rest) == 0 {
		return plain, nil
	}
	return plain, append(idmp, rest[0]) // the entry's ID
}

// optionLength returns the number of words of the option of XADD or XTRIM that begins words. There are at least two.
func optionLength(words []string) int {
	switch strings.ToUpper(words[0]) {
	case "LIMIT", "IDMPAUTO":
		return 2
	case "IDMP":
		return min(3, len(words))
	case "MAXLEN", "MINID":
		if words[1] == "=" || words[1] == "~" {
			return min(3, len(words))
		}
		return 2
	}
	return 1
}

func (streamType) export(t *Tally, k *rdb.Key, asRDB bool, write func() error) error {
	if k.Stream.Partitions > 0 {
		t.Add(LeftOut+lostPartitions, string(k.Name))
		t.noteMergedGroups(k)
	}
	if k.Stream.Tiered {
		t.Add(withoutLocal, string(k.Name))
	}
	if asRDB {
		t.rewindParked(k)
		adoptReleased(k.Stream)
		defer t.losses(k) // deadlines of entries show only while these are written
	}
	return write()
}

// adoptReleased gives the pending entries without an owner to the consumer releasedTo.
func adoptReleased(s *rdb.Stream) {
	for i := range s.Groups {
		g := &s.Groups[i]
		owner := slices.IndexFunc(g.Consumers, func(c rdb.Consumer) bool { return string(c.Name) == releasedTo })
		for j := range g.Pending {
			if g.Pending[j].Owner != rdb.Nobody {
				continue
			}
			if owner < 0 {
				owner = len(g.Consumers)
				g.Consumers = append(g.Consumers, rdb.Consumer{Name: []byte(releasedTo)})
			}
			g.Pending[j].Owner = owner
		}
	}
}

// losses counts the properties of a stream that an RDB file cannot hold.
func (t *Tally) losses(k *rdb.Key) {
	s := k.Stream
	for range s.Scheduled {
		t.Add(LeftOut+"delayed or repeating entries", string(k.Name))
	}
	for kind, has := range map[string]bool{
		"idempotent IDs":             s.IDMP != nil && slices.ContainsFunc(s.IDMP.Producers, isApplication),
		"limits for idempotent IDs":  s.IDMP != nil && (s.IDMP.Seconds != defaultIDMP || s.IDMP.MaxSize != defaultIDMP),
		"fence":                      s.Fence != 0,
		"retention":                  s.Policy != nil || s.Inherited != nil || s.Ends != nil || len(s.Compact) > 0,
		"retry policies and filters": slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Policy != nil }),
		"order of groups":            slices.ContainsFunc(s.Groups, isOrdered),
	} {
		if has {
			t.Add(LeftOut+"a stream's "+kind, string(k.Name))
		}
	}
}

// isApplication reports whether p is not a run of millrace stream add, whose tokens are of no use in another server.
func isApplication(p rdb.Producer) bool {
	return !strings.HasPrefix(string(p.Name), admin.LoadProducer)
}

// warnOfEnd looks for a missing last entry. That proves nothing, because XSETID or a trim can leave such a stream too.
func (streamType) warnOfEnd(log *slog.Logger, k *fileKey) {
	if s := k.Stream; s.Groups == nil && s.Length > 0 && k.lastEntry != s.Last && s.MaxDeleted != s.Last {
		log.Warn("the file may be cut off: it ends with a stream that lacks its last entry", "key", admin.Text(k.Name), "line", k.last, "last_id", s.Last.String())
	}
}

func (streamType) beforeLoad(l *linesLoader, k *fileKey) error {
	if k.Stream.Partitions > 0 && k.partitioning == nil {
		if err := l.leaveOut(&l.Tally, lostPartitions, string(k.Name)); err != nil {
			return err
		}
		l.noteMergedGroups(k.Key)
	}
	parts := []*rdb.Stream{k.Stream}
	for _, part := range k.partitions {
		parts = append(parts, part.Stream)
	}
	if err := l.fitCounts(&l.Tally, string(k.Name), parts...); err != nil {
		return err
	}
	if err := l.fitZones(&l.Tally, string(k.Name), k.Stream); err != nil {
		return err
	}
	if k.Stream.Inherited == nil {
		return nil
	}
	lacks, err := inherit(k.Stream, protocol.RuleFor(l.policies, l.storedName(k.Name)))
	if lacks && l.knowsPolicies {
		return l.leaveOut(&l.Tally, lostRule, string(k.Name))
	}
	return keyError(string(k.Name), err)
}

// settingsOf returns the retention, the fence and the options of the groups of s, as XINFO would answer them. It leaves out DEAD-LETTER.
func settingsOf(s *rdb.Stream) (all settings) {
	row := func(o protocol.Options) (pairs []resp.Value) {
		for name, value := range o {
			pairs = append(pairs, resp.BulkString(name), resp.BulkString(value))
		}
		return pairs
	}
	policy := protocol.RetentionOf(s)
	var own []resp.Value
	for name := range policy {
		own = append(own, resp.BulkString(name))
	}
	if s.Fence != 0 {
		policy["fence"] = fmt.Sprint(s.Fence)
	}
	all.policy = resp.Array(append(row(policy), resp.BulkString("own"), resp.Array(own...))...)
	for i := range s.Groups {
		options := protocol.RetryOf(&s.Groups[i]).Options
		delete(options, "dead-letter")
		options["name"] = string(s.Groups[i].Name)
		all.groups = append(all.groups, resp.Array(row(options)...))
	}
	return all
}

// build makes a stream that has the state of Redis. It gives a stand-in to each ID whose entry was deleted, because XCLAIM and
// XIDMPRECORD take only IDs that have an entry. The stand-ins go again at the end. The idle times of consumers begin anew.
func (streamType) build(b *builder, k *fileKey) {
	s := k.Stream
	for _, g := range s.Groups {
		create := []string{"XGROUP", "CREATE", b.key, string(g.Name), "0", "MKSTREAM"}
		if g.Order != nil { // it has no pending entries; see needsPieces
			create = append(create, orderOption(&g), string(g.Order.Field))
		}
		b.add(create...)
		for _, c := range g.Consumers {
			b.add("XGROUP", "CREATECONSUMER", b.key, string(g.Name), string(c.Name))
		}
	}
	standIns := b.entries(k.Key)
	if s.IDMP != nil {
		b.producers(s.IDMP)
	}
	for _, id := range standIns {
		if s.Length > 0 && id.Compare(s.First()) > 0 {
			b.add("XDEL", b.key, id.String())
		}
	}
	// XTRIM deletes the stand-ins before the first entry, and leaves the greatest deleted ID alone.
	// In a transaction it could stop early.
	if len(standIns) > 0 {
		trim := []string{"XTRIM", b.key, "MAXLEN", fmt.Sprint(s.Length)}
		if len(s.Ends) > 0 { // entries may have expired meanwhile
			trim = []string{"XTRIM", b.key, "MINID", s.First().String()}
		}
		b.addStep(step{words: trim, alone: true})
	}
	b.addStep(step{
		words: []string{"XSETID", b.key, s.Last.String(), "ENTRIESADDED", fmt.Sprint(s.Added), "MAXDELETEDID", s.MaxDeleted.String()},
		alone: len(standIns) > 0 && standIns[len(standIns)-1].Compare(s.Last) > 0, // see sequence.rewind
	})
	for _, g := range s.Groups {
		b.add("XGROUP", "SETID", b.key, string(g.Name), g.Delivered.String(), "ENTRIESREAD", fmt.Sprint(g.EntriesRead))
	}
}

// entries adds the entries of a stream and its pending entries, and returns the stand-ins. XCLAIM reads
// the entries that it names. So it follows them closely, while the nodes still have them in memory.
func (b *builder) entries(k *rdb.Key) (standIns []streamid.ID) {
	needed := neededIDs(k.Stream)
	groups := slices.Clone(k.Stream.Groups) // claim shortens their lists
	added := 0
	standIn := func(id streamid.ID) {
		b.add("XADD", b.key, id.String(), "", "")
		standIns = append(standIns, id)
	}
	for c := range k.Chunks {
		for _, e := range c.Entries {
			for ; len(needed) > 0 && needed[0].Compare(e.ID) <= 0; needed = needed[1:] {
				if needed[0] != e.ID {
					standIn(needed[0])
				}
			}
			b.entry(e)
			if added++; added%maxClaimed == 0 {
				b.claim(groups, e.ID)
			}
		}
		if b.err != nil {
			return nil
		}
	}
	for _, id := range needed {
		standIn(id)
	}
	b.claim(groups, streamid.ID{MS: math.MaxUint64, Seq: math.MaxUint64})
	return standIns
}

func (b *builder) entry(e rdb.Entry) {
	if b.number < b.before { // this saves the copy of its words
		b.number++
		return
	}
	words := make([]string, 0, 3+len(e.Words))
	words = append(words, "XADD", b.key)
	if e.EndMS != 0 {
		words = append(words, "PXAT", timeunit.Explicit("PXAT", fmt.Sprint(e.EndMS)))
	}
	words = append(words, e.ID.String())
	for _, w := range e.Words {
		words = append(words, string(w))
	}
	b.add(words...)
}

// neededIDs returns the IDs that groups and producers refer to, in order.
func neededIDs(s *rdb.Stream) (ids []streamid.ID) {
	for _, g := range s.Groups {
		for _, e := range g.Pending {
			ids = append(ids, e.ID)
		}
	}
	if s.IDMP != nil {
		for _, producer := range s.IDMP.Producers {
			for _, iid := range producer.IIDs {
				ids = append(ids, iid.Entry)
			}
		}
	}
	slices.SortFunc(ids, streamid.ID.Compare)
	return slices.Compact(ids)
}

// maxClaimed bounds the IDs of one XCLAIM.
const maxClaimed = 100

// claim adds the pending entries of groups up to an ID, and takes them from their lists.
func (b *builder) claim(groups []rdb.Group, upTo streamid.ID) {
	for i := range groups {
		g, n := &groups[i], 0
		for n < len(g.Pending) && g.Pending[n].ID.Compare(upTo) <= 0 {
			n++
		}
		b.pending(g, g.Pending[:n])
		g.Pending = g.Pending[n:]
	}
}

// pending adds some pending entries of g.
func (b *builder) pending(g *rdb.Group, rest []rdb.Pending) {
	for len(rest) > 0 {
		name := string(g.Name)
		first := rest[0]
		deliveries := fmt.Sprint(first.Deliveries)
		if first.Owner == rdb.Nobody {
			b.add("XNACK", b.key, name, "FAIL", "IDS", "1", first.ID.String(), "RETRYCOUNT", deliveries, "FORCE")
			rest = rest[1:]
			continue
		}
		// Entries that one XREADGROUP has delivered share one XCLAIM.
		words := []string{"XCLAIM", b.key, name, string(g.Consumers[first.Owner].Name), "0"}
		for n := 0; n < maxClaimed && len(rest) > 0 && sameDelivery(first, rest[0]); n++ {
			words = append(words, rest[0].ID.String())
			rest = rest[1:]
		}
		b.add(append(words, "TIME", fmt.Sprint(first.DeliveredMS), "RETRYCOUNT", deliveries, "FORCE", "JUSTID")...)
	}
}

func sameDelivery(a, b rdb.Pending) bool {
	return a.Owner == b.Owner && a.DeliveredMS == b.DeliveredMS && a.Deliveries == b.Deliveries
}

func (b *builder) producers(m *rdb.IDMP) {
	b.add("XCFGSET", b.key, "IDMP-DURATION", fmt.Sprint(m.Seconds), "IDMP-MAXSIZE", fmt.Sprint(m.MaxSize))
	for _, producer := range m.Producers {
		for _, iid := range producer.IIDs {
			b.add("XIDMPRECORD", b.key, string(producer.Name), string(iid.Text), iid.Entry.String())
		}
	}
}
