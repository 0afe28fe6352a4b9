package feed

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// A mirror installs a StatePage (state_page.go) in its copy with the functions of RESTORE. The source may be lost between any two
// pages, so each one must leave a stream that loses no job when it is promoted:
//
//   - The copy has all entries that the source had when the page was read. So a delayed entry goes only after its entry has come.
//   - A job that has moved to another stream goes only after that stream is copied: a dead letter, or a delayed entry that a
//     partition has handed over. The receiver may have delayed that entry again, under a new ticket.
//   - A page removes no ticket that a partition has given after the page was read, because the copier of an ancestor has brought it.
//   - A group moves forward only with a complete page, and only if it then holds as many entries as the source's.
//
// The root of a partitioned stream gives its partitions their options, so a page leaves those alone.

// maxDropped bounds the items that one page removes. Further ones go when the page is sent again.
const maxDropped = 2 * protocol.PageItems

// _SETSTATE key [page [record …]]: installs a page in the copy of a mirror, and answers a [protocol.StateReceipt].
// Without a page it only sets Head.Carried.
var setStateCmd = keyspace.Command{
	Name: "_setstate", Arity: -2, Flags: command.Write | command.DenyOOM | command.Internal, Group: "server", Level: level.MirrorsCarryState,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Installs a page of the state of a stream for a mirror.",
	Work:    keyspace.Work{Fixed: 50 + 4*keyspace.MaxRestoreRecords},
	Run:     store.WithTx(runSetState),
}

var (
	errStateUnguarded = resp.Err("ERR only a mirror can send this command")
	errStatePage      = resp.Err("ERR the source has sent a state that no stream can have")
)

func runSetState(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := mirroredStream(tx, argv[1])
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.Carried = true
	tx.Dirty(h)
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
	p, err := newPager(tx, h, page.Base.NoGroups)
	if err != nil {
		return resp.Value{}, err
	}
	in.receipt.Digest = p.base.Digest()
	in.receipt.Handed = mergeSpans(in.receipt.Handed)
	return jsonValue(&in.receipt, nil)
}

// decodePage is the reverse of protocol.SetStateWords. It reports whether commands could have led to the page.
func decodePage(text []byte, records [][]byte) (*protocol.StatePage, bool) {
	page := new(protocol.StatePage)
	if json.Unmarshal(text, page) != nil || !page.WellFormed() || len(records) != len(page.Base.Stream.Scheduled) {
		return nil, false
	}
	s := page.Base.Stream
	for i := range s.Scheduled {
		s.Scheduled[i].Record = records[i]
	}
	bare := *s
	bare.Groups = nil // a source may have more filters than one RESTORE compiles, and parked entries after a position
	validRule := protocol.SetRetention(new(rdb.Stream), page.Base.Rule) == nil
	return page, validRule && dump.Restorable(&bare) && dump.RestoredRecords(s) <= keyspace.MaxRestoreRecords
}

// fitsPage reports whether h can have the tickets of a page.
func fitsPage(h *store.Head, page *protocol.StatePage) bool {
	if !h.IsPartition() {
		return true
	}
	tickets := rdb.Stream{Scheduled: page.Base.Stream.Scheduled}
	return page.Base.ExpireAtMS == 0 && partitions.CanHaveAssigned(&tickets, h.Part.Index)
}

// installer installs one page. Its methods for groups are in state_install_groups.go.
type installer struct {
	tx      *store.Tx
	h       *store.Head
	page    *protocol.StatePage
	s       *rdb.Stream
	left    int // items that it may still remove
	receipt protocol.StateReceipt
}

func (in *installer) run() error {
	for _, step := range []func() error{in.letters, in.options, in.scheduled, in.tokens, in.groups} {
		if err := step(); err != nil || in.receipt.Again {
			return err
		}
	}
	dump.RestoreCounts(in.tx, in.h, in.s)
	return nil
}

// spans returns those of the page in one section.
func (in *installer) spans(section protocol.StateSection, group []byte) (spans []protocol.StateSpan) {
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
		g, err := in.tx.Group(in.h, from.Name)
		if err != nil {
			return err
		}
		policy, _, _ := groups.RestoredPolicy(from) // WellFormed has checked it
		var had uint64
		if g != nil && g.Retry != nil {
			had = g.Retry.DeadLetters
		}
		if policy.DeadLetters != had && policy.DeadLetter != "" && in.tx.MirrorOf([]byte(policy.DeadLetter)) != nil {
			in.await(in.h.Beside(policy.DeadLetter))
		}
	}
	return nil
}

// handedOver awaits the partitions to which the source may have handed a delayed entry: all that have had its key after this one.
// They are named from the oldest on, so that an entry which moves on meanwhile is found in a later one.
func (in *installer) handedOver(ticket streamid.ID, record []byte) error {
	p, moved, err := entries.MovedTo(in.tx, in.h, record)
	if !moved || err != nil {
		return err
	}
	l, err := in.tx.LoadLayout(in.h)
	if err != nil {
		return err
	}
	line := append(entries.AncestorsOf(l, p), l.NameOf(p))
	own := slices.IndexFunc(line, func(name []byte) bool { return bytes.Equal(name, in.h.Name) })
	later := line[own+1:]
	for _, name := range later {
		in.await(name)
	}
	if len(in.receipt.Receivers) > 0 { // each handover makes the ticket 1 ms earlier; see partitions/handover_order.go
		from := streamid.ID{MS: ticket.MS - min(uint64(len(later)), ticket.MS)}
		to := streamid.ID{MS: max(ticket.MS, 2) - 1, Seq: streamid.Max.Seq}
		in.receipt.Handed = append(in.receipt.Handed, protocol.StateSpan{Section: protocol.SectionScheduled, From: from, To: to})
	}
	return nil
}

// redo asks for a whole section again.
func (in *installer) redo(section protocol.StateSection, group []byte) {
	in.receipt.Redo = append(in.receipt.Redo, protocol.StateSpan{Section: section, Group: group, To: streamid.Max})
}

// options gives an ordinary stream the options and the deadline of the page. It keeps its local limits.
func (in *installer) options() error {
	tx, h := in.tx, in.h
	if h.IsPartition() {
		return nil
	}
	rule, err := dump.RuleOf(tx, h)
	if err != nil {
		return err
	}
	s, _ := in.page.Base.Under(rule) // decodePage has checked the options
	o, own := protocol.StreamOptions{IDMPSeconds: in.s.IDMP.Seconds, IDMPSize: in.s.IDMP.MaxSize}, partitions.OptionsOf(h).Rules
	o.Rules, _ = protocol.ParseRules(s.Policy)
	o.Rules.LocalBytes, o.Rules.LocalAgeMS = own.LocalBytes, own.LocalAgeMS
	if err := partitions.SetStreamOptions(tx, h, o, string(s.Compact)); err != nil {
		return err
	}
	return tx.SetDeadline(&h.Key, in.page.Base.ExpireAtMS)
}

func (in *installer) scheduled() error {
	tx, h := in.tx, in.h
	lacking := make(map[streamid.ID][]byte, len(in.s.Scheduled))
	for _, e := range in.s.Scheduled {
		lacking[e.Ticket] = e.Record
	}
	var stale []streamid.ID
	for _, s := range in.spans(protocol.SectionScheduled, nil) {
		err := tx.EachScheduledIn(h, s.From, s.To, func(ticket streamid.ID, record []byte) (bool, error) {
			if bytes.Equal(lacking[ticket], record) {
				delete(lacking, ticket)
				return true, nil
			}
			if isNewer := h.IsPartition() && in.s.Tickets < ticket.Seq; isNewer {
				return true, nil
			}
			if !in.mayDrop() {
				return false, nil
			}
			stale = append(stale, ticket)
			in.left -= len(record) / keyspace.ReadUnit
			return true, in.handedOver(ticket, record)
		})
		if err != nil {
			return err
		}
	}
	if len(in.receipt.Receivers) > 0 {
		return nil
	}
	if err := dropTickets(tx, h, stale); err != nil || in.receipt.Again {
		return err
	}
	h.Sched.Last = max(h.Sched.Last, in.s.Tickets)
	for _, e := range in.s.Scheduled {
		if lacking[e.Ticket] == nil {
			continue
		}
		if err := replaceScheduled(tx, h, e); err != nil {
			return err
		}
	}
	if in.page.Complete && h.Sched.Count != in.page.Base.Scheduled {
		in.redo(protocol.SectionScheduled, nil)
	} else if in.page.Complete && !h.IsOrigin() {
		h.Sched.Last = in.s.Tickets
	}
	return nil
}

// replaceScheduled adds e in place of the entries with its ticket and with its name.
func replaceScheduled(tx *store.Tx, h *store.Head, e rdb.Scheduled) error {
	s, err := protocol.DecodeScheduled(e.Record)
	if err != nil {
		return err
	}
	old := []streamid.ID{e.Ticket}
	if s.Repeats() {
		ticket, ok, err := tx.GetID(h.NamedKey(store.KindRepeating, s.Name))
		if err != nil {
			return err
		}
		if ok {
			old = append(old, ticket)
		}
	}
	if err := dropTickets(tx, h, old); err != nil {
		return err
	}
	return entries.Schedule(tx, h, e.Ticket, s)
}

// dropTickets deletes the scheduled entries that have some tickets. It moves the lower bound, because no promotion does that in a copy.
func dropTickets(tx *store.Tx, h *store.Head, tickets []streamid.ID) error {
	wasFirst := false
	for _, ticket := range tickets {
		_, s, err := entries.ScheduledAt(tx, h, ticket)
		if s != nil && err == nil {
			wasFirst = wasFirst || ticket == h.Sched.First
			err = entries.Unschedule(tx, h, ticket, s)
		}
		if err != nil {
			return err
		}
	}
	if !wasFirst {
		return nil
	}
	return tx.EachScheduled(h, streamid.ID{}, func(ticket streamid.ID, _ []byte) (bool, error) {
		h.Sched.First = ticket
		return false, nil
	})
}

func (in *installer) tokens() error {
	tx, h, m := in.tx, in.h, &in.h.IDMP
	if m.Seconds != in.s.IDMP.Seconds || m.MaxSize != in.s.IDMP.MaxSize { // the root will set them, and that forgets all
		in.receipt.Waits = true
		in.redo(protocol.SectionTokens, nil)
		return nil
	}
	all := dump.TokensOf(in.s.IDMP)
	wanted := make(map[uint64]bool, len(all))
	for _, t := range all {
		wanted[t.Number] = true
	}
	for _, s := range in.spans(protocol.SectionTokens, nil) {
		err := dump.EachToken(tx, h, s.From, s.To, func(number uint64, pid, iid store.IDMPKey) (bool, error) {
			if wanted[number] || !in.mayDrop() {
				return !in.receipt.Again, nil
			}
			return true, entries.ForgetIID(tx, h, pid, iid, number, 0)
		})
		if err != nil || in.receipt.Again {
			return cmp.Or(err, tightenTokens(tx, h))
		}
	}
	for _, t := range all {
		if err := replaceToken(tx, h, t); err != nil {
			return err
		}
	}
	if in.page.Complete && m.IIDs != in.page.Base.Tokens {
		in.redo(protocol.SectionTokens, nil)
	}
	return tightenTokens(tx, h)
}

// replaceToken adds t in place of the idempotent IDs with its number and with its text.
func replaceToken(tx *store.Tx, h *store.Head, t dump.Token) error {
	pid, iid := store.IDMPKeyOf(t.PID), store.IDMPKeyOf(t.Text)
	v, known, err := tx.KV.Get(h.IIDKey(pid, iid))
	if err != nil {
		return err
	}
	if known {
		old, err := store.DecodeIID(h, v)
		if err != nil || old.Seq == t.Number && old.ID == t.Entry && old.RecordedMS == t.RecordedMS {
			return err
		}
		if err := entries.ForgetIID(tx, h, pid, iid, old.Seq, 0); err != nil {
			return err
		}
	}
	at := streamid.ID{Seq: t.Number}
	err = dump.EachToken(tx, h, at, at, func(number uint64, pid, iid store.IDMPKey) (bool, error) {
		return false, entries.ForgetIID(tx, h, pid, iid, number, 0)
	})
	if err != nil {
		return err
	}
	count, err := entries.AddIIDAs(tx, h, t.PID, t.Text, store.IIDRecord{ID: t.Entry, Seq: t.Number, RecordedMS: t.RecordedMS})
	if err != nil || count <= h.IDMP.MaxSize {
		return err
	}
	return entries.EvictIIDs(tx, h, pid, count-h.IDMP.MaxSize)
}

// tightenTokens moves the lower bound of the idempotent IDs, because no sweep does that in a copy.
func tightenTokens(tx *store.Tx, h *store.Head) error {
	oldest := h.IDMP.NextSeq
	err := dump.EachToken(tx, h, streamid.ID{}, streamid.Max, func(number uint64, _, _ store.IDMPKey) (bool, error) {
		oldest = number
		return false, nil
	})
	h.IDMP.OldestSeq = oldest
	return err
}
