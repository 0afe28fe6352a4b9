package streams

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A scheduled entry waits outside of its stream, where no reader, group or trim sees it. When its time has come, _DUE
// promotes it: it adds the entry under the next ID, as an XADD would.
//
//	XADD s DELAY 60000 * f v                  once, in a minute
//	XSCHED SET s beat EVERY 10s * f v         again and again
//
// Until then the entry has a ticket, such as @1733000060000-7: its time, and a number that keeps the order of scheduling.
// The ticket has the form of an ID, and is in the key. A repeating entry gets a new ticket after each promotion, so a
// second key leads from its name to the ticket.

// The bounds of scheduled entries.
const (
	maxScheduled = 1_000_000 // of a stream
	maxRepeating = 1000      // of a stream
	maxDelayMS   = 5 * yearMS
	yearMS       = 366 * 86_400_000
)

// schedHead is the part of a head about scheduled entries.
//
//	+-------------------------------------------------------+-----------------+
//	| last, count, repeating, bytes, stuckUntilMS: uvarints | first: short ID |
//	+-------------------------------------------------------+-----------------+
type schedHead struct {
	last      uint64 // the number of the newest ticket
	count     uint64 // scheduled entries, the repeating ones included
	repeating uint64
	bytes     uint64 // of their fields and values, as they are stored
	first     ID     // no ticket is before it
	// No entry is added before this time, because the disks were full at the last try. Zero: they were not.
	stuckUntilMS uint64
}

func (s *schedHead) append(b []byte) []byte {
	return s.first.appendShort(keyspace.AppendUvarints(b, s.last, s.count, s.repeating, s.bytes, s.stuckUntilMS))
}

func readSched(r *keyspace.Reader) schedHead {
	return schedHead{last: r.Uvarint(), count: r.Uvarint(), repeating: r.Uvarint(), bytes: r.Uvarint(), stuckUntilMS: r.Uvarint(), first: readShortID(r)}
}

// scheduled is the record of a scheduled entry.
//
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
//	| u8 = 1 | ttlMS, endMS, everyMS, untilMS: uvarints  | name, times: length uvarint, bytes | entry (entries.go)        |
//	+--------+-------------------------------------------+------------------------------------+---------------------------+
type scheduled struct {
	ttlMS uint64 // how long the entry lives after its promotion; zero: see endMS
	endMS uint64 // its deadline; zero: none
	entry []byte

	name    []byte // of a repeating entry; empty: it is promoted once
	everyMS uint64 // its period; zero: see times
	times   []byte // a cron.Times
	untilMS uint64 // no run is later (queue_until.go); zero: it repeats for ever
}

const scheduledVersion = 1

func (s *scheduled) encode() []byte {
	b := keyspace.AppendUvarints([]byte{scheduledVersion}, s.ttlMS, s.endMS, s.everyMS, s.untilMS)
	return append(wire.AppendBytes(wire.AppendBytes(b, s.name), s.times), s.entry...)
}

// decodeScheduled reads a record. The result shares no memory with b.
func decodeScheduled(b []byte) (*scheduled, error) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == scheduledVersion)
	s := &scheduled{ttlMS: r.Uvarint(), endMS: r.Uvarint(), everyMS: r.Uvarint(), untilMS: r.Uvarint(), name: r.Bytes(), times: r.Bytes()}
	s.entry, r.Rest = r.Rest, nil
	return s, r.Err("scheduled entry", nil)
}

func (s *scheduled) print() string {
	entry, _ := printEntry(s.entry) // Check finds an entry that cannot be read
	return fmt.Sprintf("name=%q everyMS=%d times=%x untilMS=%d ttlMS=%d endMS=%d %s", s.name, s.everyMS, s.times, s.untilMS, s.ttlMS, s.endMS, entry)
}

func (s *scheduled) repeats() bool { return len(s.name) > 0 }

// valid reports whether XADD or XSCHED could have made s.
func (s *scheduled) valid() bool {
	words, err := entryWords(s.entry)
	switch {
	case err != nil || len(words) == 0 || len(words) > 2*maxEntryFields || max(s.ttlMS, s.endMS, s.untilMS) > maxInt64:
		return false
	case !s.repeats():
		return true
	case len(s.times) > 0:
		_, err = cron.Decode(s.times)
		return err == nil && s.everyMS == 0 && validScheduleName(s.name)
	}
	return s.everyMS >= minEveryMS && s.everyMS <= yearMS && validScheduleName(s.name)
}

// runs returns the last time of a repeating entry from dueMS to nowMS, and the first one after nowMS; zero if none comes.
// With EVERY 10s, a ticket for 20 s and nowMS at 47 s, they are 40 s and 50 s.
func (s *scheduled) runs(dueMS, nowMS int64) (lastMS, nextMS int64, err error) {
	until := int64(maxInt64)
	if s.untilMS != 0 {
		until = int64(s.untilMS)
	}
	nowMS = max(min(nowMS, until), dueMS)
	if every := int64(s.everyMS); every > 0 {
		lastMS = nowMS - (nowMS-dueMS)%every
		nextMS = lastMS + every
	} else {
		times, err := cron.Decode(s.times)
		if err != nil {
			return 0, 0, err
		}
		lastMS, nextMS = times.Last(dueMS, nowMS), times.Next(nowMS)
	}
	if nextMS > until {
		nextMS = 0
	}
	return lastMS, nextMS, nil
}

// ticketValue returns a ticket as a reply. No parser of IDs accepts it.
func ticketValue(ticket ID) resp.Value { return resp.Bulk(ticket.Append([]byte{'@'})) }

// ParseTicket reads a ticket, and reports whether word is one.
func ParseTicket(word []byte) (ID, bool) {
	text, marked := bytes.CutPrefix(word, []byte("@"))
	ticket, ok := parseID(text, 0)
	return ticket, marked && ok
}

// ticketMark is set in the number of a ticket that stands in place of an ID, in the record of an idempotent ID.
const ticketMark = 1 << 63

// knownValue returns the reply to an XADD that is repeated: the ID or the ticket that the first one got.
func (tx *Tx) knownValue(h *Head, id ID) resp.Value {
	if n := id.Seq ^ ticketMark; n > 0 && n <= h.sched.last {
		return ticketValue(ID{id.MS, n})
	}
	return tx.newID(id)
}

// delayArg is the option DELAY or AT of XADD.
type delayArg struct {
	given, relative bool
	ms              int64
	index           int // of the option in argv, also if its value was refused; zero: there is none
}

var (
	errDelay        = resp.Err("ERR invalid delay in 'xadd' command")
	errDelayOnlyNew = resp.Err("ERR syntax error, DELAY and AT can be used only with auto-generated IDs")
	errDelayMixed   = resp.Err("ERR syntax error, DELAY and AT cannot be combined with MAXLEN, MINID or IFLAST")
	errManyDelayed  = resp.Err(fmt.Sprintf("FULL The stream has %d scheduled entries. The command was not done.", maxScheduled))
)

// option reads DELAY or AT at argv[i] and returns the index of its last word, or i-1 when there is neither.
func (d *delayArg) option(argv [][]byte, i int) (int, *resp.Value) {
	relative := command.IsWord(argv[i], "DELAY")
	if i+1 >= len(argv) || !relative && !command.IsWord(argv[i], "AT") {
		return i - 1, nil
	}
	if d.given {
		return i, detail.Unexpected(command.ErrSyntax, argv[i])
	}
	d.index = i
	parse := command.ParseInt
	if relative {
		parse = parseDuration
	}
	ms, ok := parse(argv[i+1])
	switch {
	case !ok || ms < 0:
		return i, detail.Got(errDelay, argv[i+1])
	case relative && ms > maxDelayMS:
		return i, refuseValue(errDelay, "DELAY", argv[i+1])
	}
	*d = delayArg{true, relative, ms, i}
	return i + 1, nil
}

// dueMS returns when the entry is to be added. Without the option that is zero.
func (d *delayArg) dueMS(nowMS int64) int64 {
	if d.relative {
		return nowMS + d.ms
	}
	return d.ms
}

// delay runs an XADD whose entry is due later. A nil h is a missing stream, which is created at name.
func (tx *Tx) delay(h *Head, name []byte, a *addArgs) (_ resp.Value, err error) {
	dueMS := a.delay.dueMS(tx.NowMS)
	if dueMS-tx.NowMS > maxDelayMS {
		return refuseTime(errDelay, "AT", dueMS, "too far ahead"), nil
	}
	s := &scheduled{entry: appendEntry(nil, a.words)}
	switch endMS, refusal := a.end.At(dueMS); {
	case refusal != nil:
		return *refusal, nil
	case endMS != 0 && endMS <= dueMS:
		return *keyspace.BadExpireTime("xadd"), nil
	case h != nil && h.sched.count >= maxScheduled:
		return errManyDelayed, nil
	case a.end.Relative:
		s.ttlMS = uint64(endMS - dueMS)
	default:
		s.endMS = uint64(endMS)
	}
	if h == nil {
		if h, err = tx.createStream(name); err != nil {
			return resp.Value{}, err
		}
	}
	h.Fence = max(h.Fence, a.cond.fence)
	ticket := h.newTicket(dueMS)
	if err = tx.schedule(h, ticket, s); err == nil && a.pid != nil {
		err = tx.rememberIID(h, a.pid, a.idempotentID(), ID{ticket.MS, ticket.Seq | ticketMark})
	}
	return ticketValue(ticket), err
}

func (h *Head) newTicket(dueMS int64) ID {
	if h.isPartition() {
		h.sched.last = h.part.nextSeq(h.sched.last)
	} else {
		h.sched.last++
	}
	return ID{uint64(dueMS), h.sched.last}
}

// schedule stores s under a ticket that no other entry has. Its name must be free.
func (tx *Tx) schedule(h *Head, ticket ID, s *scheduled) error {
	if h.sched.count == 0 || ticket.Less(h.sched.first) {
		h.sched.first = ticket
	}
	if s.expires() {
		h.noteExpiring()
	}
	tx.noteItems(h, SectionScheduled, ticket, ticket)
	h.sched.count++
	h.sched.bytes += uint64(len(s.entry))
	tx.Modify(&h.Key)
	err := tx.Batch.Set(tx.idKey(h, kindScheduled, ticket), s.encode())
	if s.repeats() {
		h.sched.repeating++
		err = keyspace.FirstError(err, tx.Batch.Set(h.namedKey(kindRepeating, s.name), ticket.appendBytes(nil)))
	}
	return keyspace.FirstError(err, tx.wake(h, max(int64(ticket.MS), tx.NowMS)))
}

// unschedule deletes s, which has this ticket.
func (tx *Tx) unschedule(h *Head, ticket ID, s *scheduled) error {
	tx.noteItems(h, SectionScheduled, ticket, ticket)
	h.sched.count--
	h.sched.bytes -= uint64(len(s.entry))
	tx.Modify(&h.Key)
	err := tx.Batch.Delete(tx.idKey(h, kindScheduled, ticket))
	if s.repeats() {
		h.sched.repeating--
		err = keyspace.FirstError(err, tx.Batch.Delete(h.namedKey(kindRepeating, s.name)))
	}
	return err
}

// findScheduled returns the entry that a ticket or a name stands for, or nil. h may be nil.
func (tx *Tx) findScheduled(h *Head, word []byte) (ticket ID, s *scheduled, err error) {
	if h == nil || h.sched.count == 0 {
		return ID{}, nil, nil
	}
	ticket, ok := ParseTicket(word)
	if !ok {
		if ticket, ok, err = tx.getID(h.namedKey(kindRepeating, word)); !ok {
			return ID{}, nil, err
		}
	}
	return tx.scheduledAt(h, ticket)
}

// scheduledAt is findScheduled for a ticket.
func (tx *Tx) scheduledAt(h *Head, ticket ID) (_ ID, s *scheduled, err error) {
	v, ok, err := tx.KV.Get(tx.idKey(h, kindScheduled, ticket))
	if err = keyspace.FirstError(err, tx.StepWrite(len(v))); err != nil || !ok { // decoding copies it
		return ID{}, nil, err
	}
	s, err = decodeScheduled(v)
	return ticket, s, err
}

// eachScheduled calls f on the records of the scheduled entries from a ticket on, until f returns false or an error.
func (tx *Tx) eachScheduled(h *Head, from ID, f func(ticket ID, record []byte) (bool, error)) error {
	return tx.eachScheduledIn(h, from, MaxID, f)
}

// eachScheduledIn is eachScheduled up to a ticket.
func (tx *Tx) eachScheduledIn(h *Head, from, to ID, f func(ticket ID, record []byte) (bool, error)) error {
	if h.sched.count == 0 || to.Less(h.sched.first) {
		return nil
	}
	if from.Less(h.sched.first) {
		from = h.sched.first
	}
	left := h.sched.count // behind the last one there may be many deleted ones
	lo, hi := h.idSpan(kindScheduled, from, to)
	return tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		more, err := f(idOfKey(key), value)
		left--
		return more && left > 0, keyspace.FirstError(err, tx.Step(1))
	})
}

const (
	// promotePauseMS is the time after which a promotion to a full stream or onto full disks is tried again.
	promotePauseMS = 1000
	// repeatUnits are the units for finding the times of a repeating entry.
	repeatUnits = 16
)

// promote is the duty that adds scheduled entries to their stream, in the order of their tickets.
func promote(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if h.sched.count > 0 && h.promotionWaits() { // the end of the wait wakes it
		return 0, tx.NowMS + mirroredPauseMS, nil
	}
	before, first := tx.Spent, MaxID // of the tickets that stay
	refused := false
	var moved handover
	var waitsUntilMS int64 // for the ancestors of a partition
	if max(h.sched.first.MS, h.sched.stuckUntilMS) <= uint64(tx.NowMS) {
		h.sched.stuckUntilMS = 0
		err = tx.eachScheduled(h, ID{}, func(ticket ID, record []byte) (bool, error) {
			ok, err := ticket.MS <= uint64(tx.NowMS) && tx.Spent-before < most, error(nil)
			if ok {
				waitsUntilMS, err = tx.awaitAncestors(h, ticket)
				ok = waitsUntilMS == 0 && err == nil
			}
			if ok {
				if p, elsewhere, err := tx.movedTo(h, record); elsewhere || err != nil {
					first = minID(first, ticket)
					return !tx.noSpace && moved.add(p, ticket, record), keyspace.FirstError(err, tx.StepWrite(len(record)))
				}
				ok, err = tx.mayPromote(h, ticket, record)
				refused = !ok
			}
			if !ok {
				first = minID(first, ticket)
				return false, err
			}
			again, err := tx.promoteOne(h, ticket, record)
			first = minID(first, again)
			return true, err
		})
		if h.sched.count > 0 {
			h.sched.first = first
			if tx.noSpace && first.MS <= uint64(tx.NowMS) {
				h.sched.stuckUntilMS = uint64(tx.NowMS + promotePauseMS)
			}
		}
		err = keyspace.FirstError(tx.beginHandover(h, &moved), err)
	}
	switch {
	case h.sched.count == 0:
	case waitsUntilMS != 0: // their answer wakes it
		nextMS = waitsUntilMS
	case tx.mayAppend(h) || tx.noSpace || !refused && tx.Level >= level.Three:
		nextMS = max(int64(max(h.sched.first.MS, h.sched.stuckUntilMS)), tx.NowMS)
	default:
		nextMS = max(int64(h.sched.first.MS), tx.NowMS+promotePauseMS)
	}
	return tx.Spent - before, nextMS, err
}

// mayPromote reports whether h takes a scheduled entry now.
func (tx *Tx) mayPromote(h *Head, ticket ID, record []byte) (bool, error) {
	return tx.takesOwn(h, func() ([][]byte, error) {
		s, err := decodeScheduled(record)
		if err != nil {
			return nil, err
		}
		words, err := entryWords(s.entry)
		return s.withTime(words, int64(ticket.MS)), err
	})
}

// withTime returns the words with which s is added for the time atMS. words are those of its entry.
func (s *scheduled) withTime(words [][]byte, atMS int64) [][]byte {
	if !s.repeats() {
		return words
	}
	return append(words, []byte("_sched-name"), s.name, []byte("_sched-at"), strconv.AppendInt(nil, atMS, 10))
}

// promoteOne adds a scheduled entry to h. It returns the next ticket of the entry, or MaxID if there is none. A repeating
// entry is added once for all times that it has missed.
func (tx *Tx) promoteOne(h *Head, ticket ID, record []byte) (again ID, err error) {
	s, err := decodeScheduled(record)
	if err != nil {
		return MaxID, err
	}
	words, err := entryWords(s.entry)
	if err = keyspace.FirstError(err, tx.unschedule(h, ticket, s)); err != nil {
		return MaxID, err
	}
	if again = MaxID; s.repeats() {
		lastMS, nextMS, err := s.runs(int64(ticket.MS), tx.NowMS)
		if nextMS == 0 && err == nil {
			nextMS = tx.keptUntilMS(s)
		}
		if nextMS != 0 {
			again = ID{uint64(nextMS), ticket.Seq}
			err = tx.schedule(h, again, s)
		}
		if err = keyspace.FirstError(err, tx.Step(repeatUnits)); err != nil {
			return MaxID, err
		}
		if tx.hasEnded(ticket, s) {
			return again, nil
		}
		words = s.withTime(words, lastMS)
	}
	return again, tx.appendScheduled(h, s, words)
}

// appendScheduled adds the entry of s to h, with these words.
func (tx *Tx) appendScheduled(h *Head, s *scheduled, words [][]byte) error {
	endMS := s.endMS
	if s.ttlMS != 0 {
		endMS = min(uint64(tx.NowMS)+s.ttlMS, maxInt64)
	}
	tx.count(Promoted, 1)
	return tx.appendOwn(h, h.Name, words, int64(endMS))
}

// schedCheck collects the records about scheduled entries for Check.
type schedCheck struct {
	tickets        []ID
	bytes          uint64
	named, indexed map[string]ID // the tickets of repeating entries, by their records and by the keys of their names
}

func (c *schedCheck) add(kind byte, rest, value []byte) (err error) {
	if c.named == nil {
		c.named, c.indexed = map[string]ID{}, map[string]ID{}
	}
	if kind == kindRepeating {
		c.indexed[string(rest)], err = storedID(value)
		return err
	}
	s, err := decodeScheduled(value)
	if err != nil || len(rest) != idBytes || !s.valid() {
		return keyspace.FirstError(err, fmt.Errorf("stream: a scheduled entry is not valid"))
	}
	c.tickets, c.bytes = append(c.tickets, idOfKey(rest)), c.bytes+uint64(len(s.entry))
	if s.repeats() {
		c.named[string(s.name)] = idOfKey(rest)
	}
	return nil
}

func (c *schedCheck) finish(err *keyspace.Findings, h *Head) {
	err.Count("scheduled entries", h.sched.count, uint64(len(c.tickets)))
	err.Count("bytes of scheduled entries", h.sched.bytes, c.bytes)
	err.Count("repeating entries", h.sched.repeating, uint64(len(c.named)))
	err.That(maps.Equal(c.named, c.indexed), "the repeating entries are %v, and their names lead to %v", c.named, c.indexed)
	err.That(len(c.tickets) == 0 || h.AgendaMS != 0, "it has scheduled entries, and is not on the agenda")
	outside := slices.ContainsFunc(c.tickets, func(t ID) bool { return t.Less(h.sched.first) || t.Seq > h.sched.last })
	err.That(!outside, "a ticket is before @%v, or has a number above %d", h.sched.first, h.sched.last)
}
