package migrate

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// builders is the number of large values that are loaded at once. Each has two batches under way, so more of them
// would fill the memtables of a node faster than it flushes them.
const builders = 8

// A draft is deleted by the cluster draftLife after its import has died. Its builder prolongs its life each draftRenewal.
const (
	draftLife    = time.Hour
	draftRenewal = time.Minute
)

// builder makes a value that is too large for RESTORE with ordinary commands. They form a sequence of their own, and
// one value always gives the same commands. So the load goes on in the middle of the value after an interruption.
//
// Only a file is sure to give the whole value. Any other value is made as a draft under another name, and replaces
// the old one when it is whole.
type builder struct {
	sequence
	key    string
	before int64 // steps that an earlier run has applied
	number int64 // of the latest step
	steps  []step
	bytes  int   // of steps
	err    error // the first one; nothing is sent after it
	// sending applies the batch before steps, so that the target works while the next one is made. It has at most one goroutine.
	sending errgroup.Group

	draft     bool      // key is the name of a draft
	renewedAt time.Time // when the life of the draft was prolonged; owned by sending
	dry       bool      // the steps are checked, and not sent
}

// build replaces a key of the target with a large value. After a refusal, no part of the new value is left.
func (im *Import) build(k *rdb.Key) error {
	return im.buildWith(k, settings{}, func(b *builder) { b.value(k) })
}

// buildWith is build for a value whose commands fill adds. A stream gets the settings s, which must be none for a key of a file.
func (im *Import) buildWith(k *rdb.Key, s settings, fill func(*builder)) error {
	if im.DryRun {
		return rehearseBuild(k, fill)
	}
	if err := im.checkReplaceable(string(k.Name)); err != nil {
		return keyError(string(k.Name), err)
	}
	im.building <- struct{}{}
	defer func() { <-im.building }()
	key := string(k.Name)
	b := &builder{key: key, draft: k.End.Offset == 0}
	b.sequence = sequence{
		target:   im.target,
		position: im.positionKey(kv.Slot(k.Name), fmt.Sprint(k.End.Offset)),
		report:   func(_ step, refusal error) error { return refusal },
	}
	if b.draft {
		b.position += rand.Text()
		b.key = b.position + ":draft"
	}
	b.before, b.err = b.done()
	b.add("DEL", b.key)
	if k.Stream != nil && b.before <= b.number { // otherwise an earlier run has gone beyond this
		b.flush()
		if b.wait(); b.err == nil {
			b.err = im.holdPolicy(b.key)
		}
	}
	if s.local != nil { // first, because the stream may be larger than the disks
		b.add(append([]string{"XCFGSET", b.key}, s.local...)...)
	}
	fill(b)
	b.finish(k, s)
	if admin.Refused(b.err, "ERR") || b.draft && !admin.Passing(b.err) {
		return cmp.Or(im.drop(b.position), im.drop(b.key), b.err)
	}
	return b.err
}

// finish gives the value its name, its settings and its deadline, and waits for the last batch.
func (b *builder) finish(k *rdb.Key, s settings) {
	key := string(k.Name)
	if b.draft {
		b.flush() // so that the rest is one transaction
		for _, words := range s.others(b.key) {
			b.add(words...)
		}
		b.add("PERSIST", b.key)
		b.add("RENAME", b.key, key)
	}
	if k.Stream != nil {
		b.add(s.limits(key)...)
	}
	if k.ExpireAtMS != 0 {
		b.add("PEXPIREAT", key, fmt.Sprint(k.ExpireAtMS))
	}
	b.flush()
	b.wait()
}

func (b *builder) add(words ...string) { b.addStep(step{words: words}) }

func (b *builder) addStep(s step) {
	b.number++
	if b.number <= b.before {
		return
	}
	size := bytesOf(s.words)
	if len(b.steps) == batchCommands || b.bytes+size > batchBytes {
		b.flush()
	}
	s.number = b.number
	b.steps = append(b.steps, s)
	b.bytes += size
}

// flush waits for the batch before, and begins to apply steps.
func (b *builder) flush() {
	b.wait()
	if steps := b.steps; b.err == nil {
		b.sending.Go(func() error { return b.send(steps) })
	}
	b.steps, b.bytes = make([]step, 0, len(b.steps)), 0
}

// send applies steps, and keeps a draft alive.
func (b *builder) send(steps []step) error {
	if b.dry {
		return refusalOfSteps(steps)
	}
	if err := b.apply(steps); err != nil || !b.draft || time.Since(b.renewedAt) < draftRenewal {
		return err
	}
	exists, err := b.target.do("PEXPIRE", b.key, fmt.Sprint(draftLife.Milliseconds()))
	if exists.Int == 1 {
		b.renewedAt = time.Now()
	}
	return err
}

func (b *builder) wait() { b.err = cmp.Or(b.err, b.sending.Wait()) }

func (b *builder) value(k *rdb.Key) {
	for _, member := range k.Set {
		b.add("SADD", b.key, string(member))
	}
	for _, f := range k.Hash {
		b.add("HSET", b.key, string(f.Name), string(f.Value))
	}
	for _, m := range k.ZSet {
		b.add("ZADD", b.key, string(resp.AppendDouble(nil, m.Score)), string(m.Name))
	}
	if k.Elements != nil {
		b.list(k.Elements)
	}
	if k.Stream != nil {
		b.stream(k)
	}
}

// stream builds a stream. XCLAIM and XIDMPRECORD take only IDs that have an entry. So IDs whose entry was deleted
// get a stand-in, which goes again at the end. The idle times of consumers begin anew.
func (b *builder) stream(k *rdb.Key) {
	s := k.Stream
	for _, g := range s.Groups {
		create := []string{"XGROUP", "CREATE", b.key, string(g.Name), "0", "MKSTREAM"}
		if g.Order != nil { // rewindOrdered has taken its pending entries
			create = append(create, "ORDERED", string(g.Order.Field))
		}
		b.add(create...)
		for _, c := range g.Consumers {
			b.add("XGROUP", "CREATECONSUMER", b.key, string(g.Name), string(c.Name))
		}
	}
	standIns := b.entries(k)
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
func (b *builder) entries(k *rdb.Key) (standIns []rdb.ID) {
	needed := neededIDs(k.Stream)
	groups := slices.Clone(k.Stream.Groups) // claim shortens their lists
	added := 0
	standIn := func(id rdb.ID) {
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
	b.claim(groups, rdb.ID{MS: math.MaxUint64, Seq: math.MaxUint64})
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
		words = append(words, "PXAT", fmt.Sprint(e.EndMS))
	}
	words = append(words, e.ID.String())
	for _, w := range e.Words {
		words = append(words, string(w))
	}
	b.add(words...)
}

// neededIDs returns the IDs that groups and producers refer to, in order.
func neededIDs(s *rdb.Stream) (ids []rdb.ID) {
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
	slices.SortFunc(ids, rdb.ID.Compare)
	return slices.Compact(ids)
}

// maxClaimed bounds the IDs of one XCLAIM.
const maxClaimed = 100

// claim adds the pending entries of groups up to an ID, and takes them from their lists.
func (b *builder) claim(groups []rdb.Group, upTo rdb.ID) {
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
