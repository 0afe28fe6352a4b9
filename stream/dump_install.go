package streams

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A mirror installs a StatePage (dump_page.go) in its copy with the functions of RESTORE. The source may be lost between any two
// pages, so each one must leave a stream that loses no job when it is promoted:
//
//   - The copy has all entries that the source had when the page was read. So a delayed entry goes only after its entry has come.
//   - A job that has moved to another stream goes only after that stream is copied: a dead letter, or a delayed entry that a
//     partition has handed over.
//   - A group moves forward only with a complete page, and only if it then holds as many entries as the source's.
//
// The root of a partitioned stream gives its partitions their options, so a page leaves those alone.

// maxDropped bounds the items that one page removes. Further ones go when the page is sent again.
const maxDropped = 2 * pageItems

// StateReceipt is the answer to _SETSTATE.
type StateReceipt struct {
	Again     bool        // the page is not installed yet, because many items had to go first, or because of Receivers
	Receivers [][]byte    // streams to which jobs have moved, and that StatePage.Copied lacks
	Waits     bool        // a group is missing or has to be put in its place, or a partition lacks the options of its root
	Redo      []StateSpan // in which the copy may still differ
	Digest    uint64      // of the copy; see FeedState
}

// SetStateWords returns the command that installs a page in the stream key. The records of delayed entries follow the JSON, which
// would make the largest ones too large.
func SetStateWords(key string, page *StatePage) ([]string, error) {
	sent, s := StatePage{Base: page.Base, Spans: page.Spans, Complete: page.Complete, Copied: page.Copied}, *page.Base.Stream
	sent.Base.Stream = &s
	s.Scheduled = slices.Clone(s.Scheduled)
	words := []string{"_SETSTATE", key, ""}
	for i := range s.Scheduled {
		words = append(words, string(s.Scheduled[i].Record))
		s.Scheduled[i].Record = nil
	}
	text, err := json.Marshal(&sent)
	words[2] = string(text)
	return words, err
}

// _SETSTATE key [page [record …]]: installs a page in the copy of a mirror, and answers a StateReceipt. Without a page it only sets Head.carried.
var setStateCmd = keyspace.Command{
	Command: command.Command{
		Name: "_setstate", Arity: -2, Flags: command.Write | command.DenyOOM | command.Internal, Group: "server", Level: level.MirrorsCarryState,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Installs a page of the state of a stream for a mirror.",
	},
	Work: keyspace.Work{Fixed: 50 + 4*keyspace.MaxRestoreRecords},
	Run:  withTx(runSetState),
}

var (
	errStateUnguarded = resp.Err("ERR only a mirror can send this command")
	errStatePage      = resp.Err("ERR the source has sent a state that no stream can have")
)

// mirroredStream returns the stream that the guard of the call has admitted.
func (tx *Tx) mirroredStream(name []byte) (*Head, *resp.Value, error) {
	if tx.Level < level.MirrorsCarryState {
		return nil, &errAdoptLevel, nil
	}
	h, refusal, err := tx.stream(name)
	if err == nil && refusal == nil && (!tx.mirroring || h == nil || h.isRoot() || h.Origin.Epoch == 0) {
		refusal = &errStateUnguarded
	}
	return h, refusal, err
}

func runSetState(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.mirroredStream(argv[1])
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.carried = true
	tx.dirty(h)
	if len(argv) == 2 {
		return resp.OK, nil
	}
	page, ok := decodePage(argv[2], argv[3:])
	if !ok || !fitsPage(h, page) {
		return errStatePage, nil
	}
	in := installer{tx: tx, h: h, page: page, s: page.Base.Stream, left: maxDropped}
	if err := in.run(); err != nil {
		return resp.Value{}, err
	}
	p, err := tx.newPager(h, page.Base.NoGroups)
	if err != nil {
		return resp.Value{}, err
	}
	in.receipt.Digest = p.base.digest()
	return jsonValue(&in.receipt, nil)
}

// decodePage is the reverse of SetStateWords. It reports whether commands could have led to the page.
func decodePage(text []byte, records [][]byte) (*StatePage, bool) {
	page := new(StatePage)
	if json.Unmarshal(text, page) != nil || !page.WellFormed() || len(records) != len(page.Base.Stream.Scheduled) {
		return nil, false
	}
	s := page.Base.Stream
	for i := range s.Scheduled {
		s.Scheduled[i].Record = records[i]
	}
	bare := *s
	bare.Groups = nil // a source may have more filters than one RESTORE compiles, and parked entries after a position
	validRule := SetRetention(new(rdb.Stream), page.Base.Rule) == nil
	return page, validRule && restorable(&bare) && restoredRecords(s) <= keyspace.MaxRestoreRecords
}

// WellFormed reports whether the parts of a page that has come from another cluster fit together.
func (p *StatePage) WellFormed() bool {
	s := p.Base.Stream
	if s == nil || s.IDMP == nil || len(s.Groups) != len(p.Base.Held) || p.Base.ExpireAtMS < 0 || len(p.Spans) > 2*MaxStateSpans {
		return false
	}
	for _, producer := range s.IDMP.Producers {
		if slices.ContainsFunc(producer.IIDs, func(iid rdb.IID) bool { return iid.Number == 0 || iid.Number > maxInt64 }) {
			return false
		}
	}
	if slices.ContainsFunc(p.Spans, func(s StateSpan) bool { return s.To.Less(s.From) }) {
		return false
	}
	return !slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return !wellFormedGroup(&g) })
}

func wellFormedGroup(g *rdb.Group) bool {
	policy, _, ok := readDumpedPolicy(g)
	if !ok || g.EntriesRead < unknownRead {
		return false
	}
	ids, names := make(map[rdb.ID]bool), make(map[string]bool)
	for _, c := range g.Consumers {
		names[string(c.Name)] = true
		ok = ok && command.CheckGroupNames(c.Name) == nil
	}
	for _, e := range g.Pending {
		ids[e.ID] = true
		ok = ok && e.Owner >= rdb.Nobody && e.Owner < len(g.Consumers) && e.DeliveredMS >= 0 && e.DeliveredMS < turnGroup/2 && e.Place < turnGroup
	}
	held := len(g.Pending)
	if o := g.Order; o != nil {
		for _, id := range o.Parked {
			ids[id] = true
		}
		held += len(o.Parked)
		ok = ok && len(o.Keys) == idBytes*len(g.Pending) && len(o.ParkedKeys) == idBytes*len(o.Parked)
	}
	fairWithoutOrder := policy.limits.keyPending != 0 && g.Order == nil
	return ok && !fairWithoutOrder && len(ids) == held && len(names) == len(g.Consumers)
}

// fitsPage reports whether h can have the tickets of a page.
func fitsPage(h *Head, page *StatePage) bool {
	if !h.isPartition() {
		return true
	}
	tickets := rdb.Stream{Scheduled: page.Base.Stream.Scheduled}
	return page.Base.ExpireAtMS == 0 && ofPartition(&tickets, h.part.index)
}

// installer installs one page.
type installer struct {
	tx      *Tx
	h       *Head
	page    *StatePage
	s       *rdb.Stream
	left    int // items that it may still remove
	receipt StateReceipt
}

func (in *installer) run() error {
	for _, step := range []func() error{in.letters, in.options, in.scheduled, in.tokens, in.groups} {
		if err := step(); err != nil || in.receipt.Again {
			return err
		}
	}
	in.tx.restoreCounts(in.h, in.s)
	return nil
}

// spans returns those of the page in one section.
func (in *installer) spans(section StateSection, group []byte) (spans []StateSpan) {
	for _, s := range in.page.Spans {
		if s.Section == section && bytes.Equal(s.Group, group) {
			spans = append(spans, s)
		}
	}
	return spans
}

// mayDrop reports whether one more item may be removed. Otherwise the page has to come again.
func (in *installer) mayDrop() bool {
	in.left--
	in.receipt.Again = in.receipt.Again || in.left < 0
	return in.left >= 0
}

// await makes the page come again after a stream is copied, unless that has happened.
func (in *installer) await(receiver []byte) {
	same := func(name []byte) bool { return bytes.Equal(name, receiver) }
	if !slices.ContainsFunc(in.page.Copied, same) && !slices.ContainsFunc(in.receipt.Receivers, same) {
		in.receipt.Receivers = append(in.receipt.Receivers, receiver)
		in.receipt.Again = true
	}
}

// letters awaits the dead-letter streams that have got letters since the last page.
func (in *installer) letters() error {
	for i := 0; i < len(in.s.Groups) && len(in.page.Spans) > 0; i++ {
		from := &in.s.Groups[i]
		g, err := in.tx.group(in.h, from.Name)
		if err != nil {
			return err
		}
		policy, _, _ := restoredPolicy(from) // WellFormed has checked it
		var had uint64
		if g != nil && g.retry != nil {
			had = g.retry.deadLetters
		}
		if policy.deadLetters != had && policy.deadLetter != "" && in.tx.mirrorOf([]byte(policy.deadLetter)) != nil {
			in.await(in.h.beside(policy.deadLetter))
		}
	}
	return nil
}

// handedOver awaits the partition to which the source may have handed a delayed entry.
func (in *installer) handedOver(record []byte) error {
	p, moved, err := in.tx.movedTo(in.h, record)
	if !moved || err != nil {
		return err
	}
	l, err := in.tx.layout(in.h)
	if err == nil {
		in.await(l.NameOf(p))
	}
	return err
}

// redo asks for a whole section again.
func (in *installer) redo(section StateSection, group []byte) {
	in.receipt.Redo = append(in.receipt.Redo, StateSpan{Section: section, Group: group, To: MaxID})
}

// options gives an ordinary stream the options and the deadline of the page. It keeps its local limits.
func (in *installer) options() error {
	tx, h := in.tx, in.h
	if h.isPartition() {
		return nil
	}
	rule, err := tx.ruleOf(h)
	if err != nil {
		return err
	}
	s, _ := in.page.Base.under(rule) // decodePage has checked the options
	o, own := streamOptions{idmpSeconds: in.s.IDMP.Seconds, idmpSize: in.s.IDMP.MaxSize}, optionsOf(h).rules
	o.rules, _ = parseRules(s.Policy)
	o.rules.localBytes, o.rules.localAgeMS = own.localBytes, own.localAgeMS
	if err := tx.setOptionsBy(h, o, string(s.Compact)); err != nil {
		return err
	}
	return tx.SetDeadline(&h.Key, in.page.Base.ExpireAtMS)
}

func (in *installer) scheduled() error {
	tx, h := in.tx, in.h
	lacking := make(map[ID][]byte, len(in.s.Scheduled))
	for _, e := range in.s.Scheduled {
		lacking[ID(e.Ticket)] = e.Record
	}
	var stale []ID
	for _, s := range in.spans(SectionScheduled, nil) {
		err := tx.eachScheduledIn(h, s.From, s.To, func(ticket ID, record []byte) (bool, error) {
			if bytes.Equal(lacking[ticket], record) {
				delete(lacking, ticket)
				return true, nil
			}
			if !in.mayDrop() {
				return false, nil
			}
			stale = append(stale, ticket)
			in.left -= len(record) / keyspace.ReadUnit
			return true, in.handedOver(record)
		})
		if err != nil {
			return err
		}
	}
	if len(in.receipt.Receivers) > 0 {
		return nil
	}
	if err := tx.dropTickets(h, stale); err != nil || in.receipt.Again {
		return err
	}
	h.sched.last = max(h.sched.last, in.s.Tickets)
	for _, e := range in.s.Scheduled {
		if lacking[ID(e.Ticket)] == nil {
			continue
		}
		if err := tx.replaceScheduled(h, e); err != nil {
			return err
		}
	}
	if in.page.Complete && h.sched.count != in.page.Base.Scheduled {
		in.redo(SectionScheduled, nil)
	} else if in.page.Complete && !h.isOrigin() {
		h.sched.last = in.s.Tickets
	}
	return nil
}

// replaceScheduled adds e in place of the entries with its ticket and with its name.
func (tx *Tx) replaceScheduled(h *Head, e rdb.Scheduled) error {
	s, err := decodeScheduled(e.Record)
	if err != nil {
		return err
	}
	old := []ID{ID(e.Ticket)}
	if s.repeats() {
		ticket, ok, err := tx.getID(h.namedKey(kindRepeating, s.name))
		if err != nil {
			return err
		}
		if ok {
			old = append(old, ticket)
		}
	}
	if err := tx.dropTickets(h, old); err != nil {
		return err
	}
	return tx.schedule(h, ID(e.Ticket), s)
}

// dropTickets deletes the scheduled entries that have some tickets. It moves the lower bound, because no promotion does that in a copy.
func (tx *Tx) dropTickets(h *Head, tickets []ID) error {
	wasFirst := false
	for _, ticket := range tickets {
		_, s, err := tx.scheduledAt(h, ticket)
		if s != nil && err == nil {
			wasFirst = wasFirst || ticket == h.sched.first
			err = tx.unschedule(h, ticket, s)
		}
		if err != nil {
			return err
		}
	}
	if !wasFirst {
		return nil
	}
	return tx.eachScheduled(h, ID{}, func(ticket ID, _ []byte) (bool, error) {
		h.sched.first = ticket
		return false, nil
	})
}

func (in *installer) tokens() error {
	tx, h, m := in.tx, in.h, &in.h.IDMP
	if m.Seconds != in.s.IDMP.Seconds || m.MaxSize != in.s.IDMP.MaxSize { // the root will set them, and that forgets all
		in.receipt.Waits = true
		in.redo(SectionTokens, nil)
		return nil
	}
	all := tokensOf(in.s.IDMP)
	wanted := make(map[uint64]bool, len(all))
	for _, t := range all {
		wanted[t.Number] = true
	}
	for _, s := range in.spans(SectionTokens, nil) {
		err := tx.eachToken(h, s.From, s.To, func(number uint64, pid, iid idmpKey) (bool, error) {
			if wanted[number] || !in.mayDrop() {
				return !in.receipt.Again, nil
			}
			return true, tx.forgetIID(h, pid, iid, number, 0)
		})
		if err != nil || in.receipt.Again {
			return cmp.Or(err, tx.tightenTokens(h))
		}
	}
	for _, t := range all {
		if err := tx.replaceToken(h, t); err != nil {
			return err
		}
	}
	if in.page.Complete && m.IIDs != in.page.Base.Tokens {
		in.redo(SectionTokens, nil)
	}
	return tx.tightenTokens(h)
}

// replaceToken adds t in place of the idempotent IDs with its number and with its text.
func (tx *Tx) replaceToken(h *Head, t token) error {
	pid, iid := keyOfText(t.pid), keyOfText(t.Text)
	v, known, err := tx.KV.Get(h.iidKey(pid, iid))
	if err != nil {
		return err
	}
	if known {
		old, err := decodeIID(h, v)
		if err != nil || old.seq == t.Number && old.id == ID(t.Entry) && old.recordedMS == t.RecordedMS {
			return err
		}
		if err := tx.forgetIID(h, pid, iid, old.seq, 0); err != nil {
			return err
		}
	}
	at := ID{Seq: t.Number}
	err = tx.eachToken(h, at, at, func(number uint64, pid, iid idmpKey) (bool, error) {
		return false, tx.forgetIID(h, pid, iid, number, 0)
	})
	if err != nil {
		return err
	}
	count, err := tx.addIIDAs(h, t.pid, t.Text, iidRecord{id: ID(t.Entry), seq: t.Number, recordedMS: t.RecordedMS})
	if err != nil || count <= h.IDMP.MaxSize {
		return err
	}
	return tx.evictIIDs(h, pid, count-h.IDMP.MaxSize)
}

// tightenTokens moves the lower bound of the idempotent IDs, because no sweep does that in a copy.
func (tx *Tx) tightenTokens(h *Head) error {
	oldest := h.IDMP.NextSeq
	err := tx.eachToken(h, ID{}, MaxID, func(number uint64, _, _ idmpKey) (bool, error) {
		oldest = number
		return false, nil
	})
	h.IDMP.OldestSeq = oldest
	return err
}

func (in *installer) groups() error {
	for i := range in.s.Groups {
		from, held := &in.s.Groups[i], in.page.Base.Held[i]
		g, err := in.tx.group(in.h, from.Name)
		if err != nil {
			return err
		}
		policy, _, _ := restoredPolicy(from) // WellFormed has checked it
		if !in.takes(g, from, policy) {
			in.receipt.Waits = true
			in.redo(SectionHeld, from.Name)
			continue
		}
		if err := in.rules(g, policy); err != nil {
			return err
		}
		if held.Exact {
			err = in.exactGroup(g, from, held)
		} else {
			err = in.emptyGroup(g)
		}
		if err != nil || in.receipt.Again {
			return err
		}
		in.tx.restoreGroupCounts(in.h, g, from)
	}
	return nil
}

// takes reports whether g, which may be nil, is a group like from. The mirror creates groups, and the root sets the rules of a partition's.
func (in *installer) takes(g *group, from *rdb.Group, policy *retryPolicy) bool {
	switch {
	case g == nil, g.ordered() != (from.Order != nil), g.fair() != (policy.limits.keyPending != 0):
		return false
	case g.ordered() && !bytes.Equal(g.orderedBy(), from.Order.Field):
		return false
	case !in.h.isPartition():
		return true
	}
	policy.deadLetter = "" // the root links the streams when both have the same partitions
	return policy.sameRules(g.retry) || !policy.on() && !g.copiedExactly()
}

// rules gives the group of an ordinary stream its options. It sends dead letters only to a stream that a mirror has too, because
// nobody has checked that the source may write to any other.
func (in *installer) rules(g *group, policy *retryPolicy) error {
	tx, h := in.tx, in.h
	if h.isPartition() {
		return nil
	}
	if dead := []byte(policy.deadLetter); len(dead) > 0 && (tx.mirrorOf(dead) == nil || kv.Slot(dead) != kv.Slot(h.Name)) {
		policy.deadLetter = ""
	}
	var have groupRules
	if g.retry != nil {
		have = g.retry.groupRules
	}
	if bytes.Equal(have.append(nil), policy.groupRules.append(nil)) {
		return nil
	}
	if policy.filterRefusal() != nil {
		in.receipt.Waits = true
		return nil
	}
	return tx.setGroupRules(h, g, policy.groupRules)
}

// emptyGroup takes from a group without retries the entries that it holds from earlier times. It will read them again instead.
func (in *installer) emptyGroup(g *group) error {
	first, holds, err := in.tx.firstUnacked(in.h, g)
	if err != nil || !holds {
		return err
	}
	if !g.delivered.Less(first) {
		before, _ := first.Pred() // no entry has the ID 0-0
		in.move(g, before, unknownRead)
		in.receipt.Waits = true
	}
	if err := in.tx.dropParked(in.h, g); err != nil {
		return err
	}
	return in.dropHeld(g, StateSpan{To: MaxID}, nil)
}

func (in *installer) move(g *group, to ID, entriesRead int64) {
	in.tx.skipTo(in.h, g, to)
	g.entriesRead = entriesRead
	in.tx.changedGroup(in.h, g)
}

func (in *installer) exactGroup(g *group, from *rdb.Group, want HeldCount) error {
	tx, h := in.tx, in.h
	if ID(from.Delivered).Less(g.delivered) {
		in.move(g, ID(from.Delivered), from.EntriesRead)
	}
	held := make(map[ID]bool)
	for _, e := range from.Pending {
		held[ID(e.ID)] = true
	}
	for i := 0; from.Order != nil && i < len(from.Order.Parked); i++ {
		held[ID(from.Order.Parked[i])] = true
	}
	for _, s := range in.spans(SectionHeld, from.Name) {
		if err := in.dropHeld(g, s, held); err != nil || in.receipt.Again {
			return err
		}
	}
	for _, e := range from.Pending {
		if err := tx.forgetHeld(h, g, ID(e.ID)); err != nil {
			return err
		}
	}
	if err := tx.addToGroup(h, from); err != nil {
		return err
	}
	if len(in.spans(SectionConsumers, from.Name)) > 0 {
		if err := in.dropConsumers(g, from.Consumers); err != nil {
			return err
		}
	}
	switch {
	case !in.page.Complete:
	case g.pending != want.Pending || g.parked() != want.Parked:
		in.redo(SectionHeld, from.Name)
	default:
		in.move(g, ID(from.Delivered), from.EntriesRead)
	}
	return nil
}

// dropHeld makes g forget the pending and parked entries in a span, except for those to keep.
func (in *installer) dropHeld(g *group, s StateSpan, keep map[ID]bool) error {
	var stale []ID
	collect := func(id ID) (bool, error) {
		if !keep[id] && in.mayDrop() {
			stale = append(stale, id)
		}
		return !in.receipt.Again, nil
	}
	if err := in.tx.eachParked(in.h, g, s.From, s.To, func(id ID, _ []byte) (bool, error) { return collect(id) }); err != nil {
		return err
	}
	if err := in.tx.eachPending(in.h, g, s.From, s.To, func(id ID, _ pendingEntry) (bool, error) { return collect(id) }); err != nil {
		return err
	}
	for _, id := range stale {
		if err := in.tx.forgetHeld(in.h, g, id); err != nil {
			return err
		}
	}
	return nil
}

// forgetHeld makes g forget id if that is pending or parked.
func (tx *Tx) forgetHeld(h *Head, g *group, id ID) error {
	_, pending, err := tx.getPending(h, g, id)
	switch {
	case err != nil:
		return err
	case pending:
		return tx.dropPending(h, g, id)
	case !g.mayBeParked(id):
		return nil
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	k, err := b.ofParked(id)
	if err != nil || k == nil {
		return err
	}
	tx.changedGroup(h, g)
	return b.drop(k, id)
}

// dropConsumers deletes the consumers of g that the source lacks, unless they still have pending entries.
func (in *installer) dropConsumers(g *group, keep []rdb.Consumer) error {
	members, err := in.tx.listConsumers(in.h, g, &replySize{left: math.MaxInt})
	if err != nil {
		return err
	}
	kept := make(map[string]bool, len(keep))
	for _, c := range keep {
		kept[string(c.Name)] = true
	}
	for _, listed := range members {
		if kept[string(listed.name)] || listed.pending > 0 {
			continue
		}
		c, err := in.tx.consumerByCID(in.h, g, listed.cid)
		if err != nil {
			return err
		}
		if err := in.tx.deleteConsumer(in.h, g, c); err != nil {
			return err
		}
	}
	return nil
}
