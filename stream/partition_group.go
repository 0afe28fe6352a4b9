package streams

import (
	"encoding/binary"
	"hash/fnv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Each partition keeps its own position and pending list for a group. The commands of this file let a router see them as one.

// _XREADY, with the words of an XREADGROUP: answers 1 for each stream from which that command would get something, otherwise 0.
// So a router finds the partitions with entries without a record. From level.NullMeansNothing on, the negative of an [Outlook] stands for 0.
// From level.LastDeliveryAlone on, [ReadyWithOwedLast] may stand for 1. With command.ShareSurvey, each answer is a [Standing].
var xready = keyspace.Command{
	Command: command.Command{
		Name: "_xready", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
		Keys: xreadgroup.Keys, Group: "stream", Level: level.Three,
		Summary:    "Tells which streams have entries for a group.",
		Complexity: "O(K) for K streams.",
	},
	Run: withTx(runXReady),
}

func runXReady(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := tx.groupReads(&a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if a.Share == command.ShareSurvey {
		return tx.surveyStandings(&a, reads)
	}
	answers := make([]resp.Value, len(a.Keys))
	for i := range answers {
		one := a
		one.Keys, one.IDs = a.Keys[i:i+1], a.IDs[i:i+1]
		ready, err := readyXReadGroup(tx, &one)
		if err != nil {
			return resp.Value{}, err
		}
		if ready {
			owed, err := tx.owesLast(&reads[i], isolation{})
			if err != nil {
				return resp.Value{}, err
			}
			if answers[i] = resp.Int(1); owed {
				answers[i] = resp.Int(ReadyWithOwedLast)
			}
			continue
		}
		o, err := tx.outlook(&reads[i])
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(-int64(o))
	}
	return resp.Array(answers...), nil
}

// Outlook tells a router whether partitions without a ready entry may soon have one, although no client does anything.
type Outlook uint8

// The bits of an Outlook.
const (
	// Withheld says that entries wait for the parent of a partition, or for an allowance.
	Withheld Outlook = 1 << iota
	// Limited says that it is for an allowance, which the root may be about to raise.
	Limited
	// Moving says that a partition has news for others that have not arrived yet.
	Moving
)

// outlook returns that of a stream from which r would get nothing.
func (tx *Tx) outlook(r *groupRead) (o Outlook, err error) {
	h, g := r.h, r.g
	if tx.Level < level.NullMeansNothing || !h.isPartition() || g.paused() {
		return 0, nil
	}
	if g.wait.since != 0 && (r.hasNew() || g.parked() > 0) {
		o |= Withheld
	}
	asked := false
	if tx.hasAllowances(h, g) {
		asked = tx.awaitsAllowance(g)
		retries, err := tx.countReady(h, g)
		if err != nil {
			return 0, err
		}
		if retries+g.countFresh(h) > 0 || tx.claimWaits(g) {
			o |= Withheld | Limited
		}
	}
	passed, reached, err := tx.cutsPassed(h, g)
	if asked || h.part.family.telling > 0 || g.wait.relay.released || passed > 0 || tx.mustRelay(g, reached) {
		o |= Moving
	}
	return o, err
}

// _XGROUPS key: answers the maps of XINFO GROUPS, with three more fields at their ends. "undelivered" is the least ID that the
// group has yet to deliver, or null. "names" lists the consumers, because one consumer reads from many partitions.
// From level.OldNamesCostLittle on, it is one string with the [ConsumerHash] of each, which is empty if they are too many.
// "added" is the number of entries that the stream ever had.
var xgroups = keyspace.Command{
	Command: command.Command{
		Name: "_xgroups", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.Three,
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary:    "Describes the groups of a partition.",
		Complexity: "O(N) for N groups and consumers.",
	},
	Run: withTx(runXGroups),
}

func runXGroups(tx *Tx, argv [][]byte) (resp.Value, error) {
	reply, err := runXInfoGroups(tx, [][]byte{nil, nil, argv[1]})
	if err != nil || reply.IsErr() {
		return reply, err
	}
	list := consumerList{tx: tx, size: tx.replySize()}
	for i := range reply.Elems {
		row := &reply.Elems[i]
		h, g, _, err := tx.streamGroup(argv[1], row.Elems[1].Str)
		if err != nil {
			return resp.Value{}, err
		}
		names, err := list.names(h, g)
		if err != nil {
			return tx.sized(resp.Value{}, err)
		}
		undelivered, err := tx.firstUndelivered(h, g)
		if err != nil {
			return resp.Value{}, err
		}
		row.Elems = append(row.Elems,
			resp.BulkString("added"), resp.Int(int64(h.Added)),
			resp.BulkString("undelivered"), undelivered,
			resp.BulkString("names"), names)
	}
	return reply, nil
}

// maxHashedNames bounds the consumers that _XGROUPS lists for all partitions of a stream together, and again for its origin, because
// autoscalers ask every few seconds. Beyond the bound, XINFO GROUPS may count too few consumers.
const maxHashedNames = 1 << 20

// ConsumerHash returns the number that stands for the name of a consumer where those of several partitions are counted.
func ConsumerHash(name []byte) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(name) // never fails
	return sum.Sum64()
}

// consumerList lists the consumers of the groups in one reply of _XGROUPS.
type consumerList struct {
	tx     *Tx
	size   *replySize
	hashed uint64 // consumers so far
}

// names returns the field "names" of g.
func (l *consumerList) names(h *Head, g *group) (resp.Value, error) {
	if l.tx.Level >= level.OldNamesCostLittle && h.isPartition() {
		hashes, err := l.hashes(h, g)
		return resp.Bulk(hashes), err
	}
	members, err := l.tx.listConsumers(h, g, l.size)
	names := make([]resp.Value, len(members))
	for i, c := range members {
		names[i] = resp.Bulk(c.name)
	}
	return resp.Array(names...), err
}

// hashes returns eight bytes for each consumer of g, or none if that would exceed the share of h in maxHashedNames.
func (l *consumerList) hashes(h *Head, g *group) ([]byte, error) {
	layout, err := l.tx.layout(h)
	if err != nil {
		return nil, err
	}
	share := uint64(maxHashedNames)
	if !h.isOrigin() {
		share /= uint64(layout.Len())
	}
	if g.consumers == 0 || l.hashed+g.consumers > share {
		return nil, nil
	}
	l.hashed += g.consumers
	n := int(g.consumers)
	if err := keyspace.FirstError(l.size.take(8*n), l.tx.Step(n)); err != nil {
		return nil, err
	}
	hashes, prefix := make([]byte, 0, 8*n), appendConsumerNameKey(nil, h.Prefix, g.gid, nil)
	err = l.tx.Scan(prefix, keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		hashes = binary.BigEndian.AppendUint64(hashes, ConsumerHash(key[len(prefix):]))
		return len(hashes) < 8*n, nil
	})
	return hashes, err
}

// firstUndelivered returns the least ID of h that g has yet to deliver, or null. Inside an absent cold block it is a lower bound.
func (tx *Tx) firstUndelivered(h *Head, g *group) (first resp.Value, err error) {
	if g.hasParkedUpTo(g.delivered) {
		return idValue(g.order.first), nil
	}
	from, end := g.delivered.Succ()
	if first = resp.Null(); end != nil {
		return first, nil
	}
	id, ok, err := tx.firstBetween(h, from, MaxID)
	if ok {
		first = idValue(id)
	}
	return first, err
}

// XAUTOCLAIM and the read of a history return the pending entries with the least IDs, and must change no others. No partition
// knows alone which these are. So a router takes two steps:
//
//	_XSURVEY …   a read of each partition   lists pending entries with their sizes
//	_XRETAKE …   a record                   does the work on the IDs that the router has chosen
//
// Both begin with the same words: key group consumer purpose min-idle-ms. The second step checks each entry again.

// The purposes of a survey.
const (
	SurveyHistory = "HISTORY" // XREADGROUP with an ID
	SurveyClaim   = "CLAIM"   // XAUTOCLAIM
	SurveyJustID  = "JUSTID"  // XAUTOCLAIM with JUSTID
)

// Further purposes of _XRETAKE, from level.LastDeliveriesAreAlone on.
const (
	RetakeBusy  = "BUSY"  // SurveyClaim for a consumer that holds entries in some partition
	RetakeWatch = "WATCH" // marks the consumer as watched, before it claims a last delivery in any partition
)

// The bounds of one _XRETAKE, and of the entries that one _XSURVEY reads. The entry that reaches RetakeBytes is the last.
const (
	RetakeIDs   = 1000
	RetakeBytes = MaxReadGroupBytes
)

// coldPerByte is how many bytes of cold blocks count as one byte of a reply in a survey. So one _XRETAKE needs about 4 MiB of
// blocks at most, however far apart its entries are.
const coldPerByte = maxColdPassed / RetakeBytes

// SurveyPassed is the size in a survey of an entry that a claim would leave as it is.
const SurveyPassed = -1

// _XSURVEY key group consumer purpose min-idle-ms from count: answers [next, [[id, size], …]] for at most count pending entries from an
// ID on. size is the bytes of the entry in a reply, or more if it is the first to need a cold block. The row of a last
// delivery that must come alone has a third element.
// next is the ID at which to go on, or null at the end of the list. If a claim must isolate last deliveries, the consumer's
// [Standing] is a third element.
var xsurvey = keyspace.Command{
	Command: command.Command{
		Name: "_xsurvey", Arity: 8, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.Three,
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary:    "Lists the pending entries that a claim or a history would meet.",
		Complexity: "O(N) for N entries.",
	},
	Run: withTx(runXSurvey),
}

// _XRETAKE key group consumer purpose min-idle-ms [id …]: claims pending entries, or delivers them to their owner again. The IDs
// must rise. It answers [entries, IDs of dropped entries]. Without IDs it only notes that the consumer was there.
var xretake = keyspace.Command{
	Command: command.Command{
		Name: "_xretake", Arity: -6, Flags: command.Write | command.Internal, Group: "stream", Level: level.Three,
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary:    "Claims the given pending entries, or reads them as a history.",
		Complexity: "O(N) for N entries.",
	},
	Work: keyspace.Work{Fixed: 100, Word: 40},
	Run:  withTx(runXRetake),
}

// survey is the first words of _XSURVEY and _XRETAKE.
type survey struct {
	groupRead
	history bool
	several bool // whether an _XRETAKE names more than one entry
	claim   claimArgs
}

func (tx *Tx) openSurvey(argv [][]byte) (s survey, refusal *resp.Value, err error) {
	purpose := string(argv[4])
	minIdleMS, ok := command.ParseInt(argv[5])
	isPlain := purpose == SurveyHistory || purpose == SurveyClaim || purpose == SurveyJustID
	isolates := (purpose == RetakeBusy || purpose == RetakeWatch) && tx.Level >= level.LastDeliveriesAreAlone
	if !ok || tx.Level < level.Three || !isPlain && !isolates {
		return s, &command.ErrSyntax, nil
	}
	if refusal := command.CheckGroupNames(argv[2:4]...); refusal != nil {
		return s, refusal, nil
	}
	s.history = purpose == SurveyHistory
	s.claim = claimArgs{minIdleMS: minIdleMS, timeMS: tx.NowMS, retries: -1, justID: purpose == SurveyJustID}
	s.h, s.g, refusal, err = tx.existingGroup(argv[1], argv[2])
	if s.history && refusal != nil && refusal.Str[0] == 'N' {
		refusal = noGroupToRead(argv[1], argv[2])
	}
	return s, refusal, err
}

func runXSurvey(tx *Tx, argv [][]byte) (resp.Value, error) {
	from, isID := parseID(argv[6], 0)
	count, isInt := command.ParseInt(argv[7])
	if !isID || !isInt || count < 1 {
		return command.ErrSyntax, nil
	}
	s, refusal, err := tx.openSurvey(argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.consumer(s.h, s.g, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	var rows []resp.Value
	next, entries, read, hidden := resp.Null(), tx.entryCursor(s.h), 0, maxAutoHidden
	block := 0 // the weight of the latest cold block, until a row has it
	visit := func(id ID, p pendingEntry) (bool, error) {
		if s.g.hides(p) && hidden > 0 {
			hidden--
			return true, nil
		}
		if int64(len(rows)) == min(count, maxAutoClaim) || hidden == 0 || read >= RetakeBytes || entries.exhausted() {
			next = idValue(id)
			return false, nil
		}
		before := tx.coldWeight()
		raw, exists, err := entries.get(id)
		if err != nil {
			return false, err
		}
		added := (tx.coldWeight() - before) / coldPerByte
		read, block = read+max(len(raw), added), max(block, added)
		size, err := tx.surveyed(&s, c, claimable{id: id, pending: p, raw: raw, exists: exists && !tx.ended(s.h, raw)})
		if size != SurveyPassed {
			size, block = max(size, block), 0
		}
		row := resp.Array(idValue(id), resp.Int(int64(size)))
		isDelivery := size != SurveyPassed && exists && !s.claim.justID
		isReleased := s.history && tx.isolatesConsumers(s.g) // see Tx.historyRetaker
		if isDelivery && !isReleased && tx.lastIsDeliverable(s.g, p) {
			row.Elems = append(row.Elems, resp.Int(1))
		}
		rows = append(rows, row)
		return true, err
	}
	switch {
	case !s.history:
		err = tx.eachStored(s.h, s.g, from, MaxID, visit)
	case c != nil:
		err = tx.eachOwned(s.h, s.g, c, from, MaxID, visit)
	}
	reply := resp.Array(next, resp.Array(rows...))
	if err = keyspace.FirstError(err, entries.close()); err != nil || string(argv[4]) != SurveyClaim || !tx.isolatesConsumers(s.g) {
		return reply, err
	}
	standing, err := tx.standing(&s.groupRead, argv[3], true)
	reply.Elems = append(reply.Elems, resp.Int(int64(standing)))
	return reply, err
}

// surveyed returns the size of an entry in a survey for the consumer c, which may be nil.
func (tx *Tx) surveyed(s *survey, c *consumer, e claimable) (int, error) {
	if !e.exists {
		return replyLen(goneEntry(e.id)), nil
	}
	if c == nil {
		c = &consumer{cid: e.pending.cid + 1} // any but the owner
	}
	if !s.history {
		ruling := tx.claimRuling(s.g, c, e.pending, &s.claim)
		if !e.pending.claimable(tx.NowMS, s.claim.minIdleMS) || ruling != rulingDeliver && ruling != rulingUsedUp {
			return SurveyPassed, nil
		}
	}
	v, err := s.claim.reply(e.id, e.raw)
	return replyLen(v), err
}

// goneEntry is the reply in a history for a pending entry that the stream has no more.
func goneEntry(id ID) resp.Value { return resp.Array(idValue(id), resp.NullArray()) }

func runXRetake(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[6:])
	for i := range ids {
		if i >= RetakeIDs || i > 0 && !ids[i-1].Less(ids[i]) {
			refusal = &command.ErrSyntax
		}
	}
	if refusal != nil {
		return *refusal, nil
	}
	s, refusal, err := tx.openSurvey(argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if s.history {
		defer tx.uncounted(s.g)()
	}
	c, err := tx.attend(s.h, s.g, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	s.several = len(ids) > 1
	if err := tx.beginClaim(s.h, s.g, c, &s.claim); err != nil {
		return resp.Value{}, err
	}
	s.claim.retaker.barsLast = s.history || string(argv[4]) == RetakeBusy // see Tx.historyRetaker
	if string(argv[4]) == RetakeWatch {
		c.hand.watch(tx.NowMS)
	}
	var taken, dropped []resp.Value
	entries, size := tx.entryCursor(s.h), 0
	for i := 0; i < len(ids) && size < RetakeBytes && err == nil; i++ {
		var v resp.Value
		var outcome claimOutcome
		switch v, outcome, err = tx.retake(&s, c, entries, ids[i]); outcome {
		case claimTaken:
			taken, size = append(taken, v), size+replyLen(v)
		case claimDeleted:
			dropped = append(dropped, idValue(ids[i]))
		}
	}
	return resp.Array(resp.Array(taken...), resp.Array(dropped...)), keyspace.FirstError(err, entries.close())
}

// retake does to one ID what XAUTOCLAIM or the read of a history does when it meets it.
func (tx *Tx) retake(s *survey, c *consumer, entries *entryCursor, id ID) (v resp.Value, _ claimOutcome, _ error) {
	p, pending, err := tx.getPending(s.h, s.g, id)
	if err != nil || !pending || s.history && p.cid != c.cid {
		return v, claimYoung, err
	}
	raw, exists, err := entries.get(id)
	needsOwnReply := s.several && !s.claim.justID && s.claim.retaker.c == nil
	switch err = keyspace.FirstError(err, tx.StepRead(len(raw))); {
	case err != nil:
		return v, claimYoung, err
	case needsOwnReply && exists && tx.lastIsDeliverable(s.g, p): // it was delivered again since the survey
		return v, claimYoung, nil
	case !s.history:
		return tx.claimPending(s.h, s.g, c, claimable{id: id, pending: p, raw: raw, exists: exists}, &s.claim)
	case !exists || tx.ended(s.h, raw):
		return goneEntry(id), claimTaken, nil
	case tx.withholds(s.g, p), tx.bars(&s.claim.retaker, s.g, p):
		return v, claimYoung, tx.withdrawOrRelease(s.h, s.g, id, p)
	}
	if v, err = entryValue(id, raw); err != nil {
		return v, claimYoung, err
	}
	return v, claimTaken, tx.deliverAgain(&s.groupRead, c, id, p)
}
