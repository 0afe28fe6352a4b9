package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Each partition keeps its own pending list for a group, but XAUTOCLAIM and the read of a history must go through them in the order of
// IDs. So the router first lists the next pending entries of all partitions with _XSURVEY, which changes nothing. It merges the lists,
// and then takes just the first entries with _XRETAKE.

// survey holds the arguments that _XSURVEY and _XRETAKE share.
type survey struct {
	groups.StreamRead
	history bool
	several bool // whether an _XRETAKE names more than one entry
	claim   groups.ClaimArgs
}

// openSurvey parses those arguments, and loads the stream and the group that they name.
func openSurvey(tx *store.Tx, argv [][]byte) (s survey, refusal *resp.Value, err error) {
	purpose := string(argv[4])
	minIdleMS, ok := command.ParseInt(argv[5])
	isPlain := purpose == protocol.SurveyHistory || purpose == protocol.SurveyClaim || purpose == protocol.SurveyJustID
	isolates := (purpose == protocol.RetakeBusy || purpose == protocol.RetakeWatch) && tx.Level >= level.LastDeliveriesAreAlone
	if !ok || tx.Level < level.PartitionedStreams || !isPlain && !isolates {
		return s, &command.ErrSyntax, nil
	}
	if refusal := command.CheckGroupNames(argv[2:4]...); refusal != nil {
		return s, refusal, nil
	}
	s.history = purpose == protocol.SurveyHistory
	s.claim = groups.ClaimArgs{MinIdleMS: minIdleMS, TimeMS: tx.NowMS, Retries: -1, JustID: purpose == protocol.SurveyJustID}
	s.H, s.G, refusal, err = groups.Existing(tx, argv[1], argv[2])
	if s.history && refusal != nil && refusal.Str[0] == 'N' {
		refusal = groups.NoGroupToRead(argv[1], argv[2])
	}
	return s, refusal, err
}

// coldPerByte is how many bytes of cold blocks count as one byte of a reply in a survey. So one _XRETAKE needs about 4 MiB of
// blocks at most, however far apart its entries are.
const coldPerByte = groups.MaxColdPassed / protocol.RetakeBytes

// _XSURVEY key group consumer purpose min-idle-ms from count: answers [next, [[id, size], …]] for at most count pending entries from an
// ID on. size is the bytes of the entry in a reply, or more if it is the first to need a cold block. The row of a last
// delivery that must come alone has a third element.
// next is the ID at which to go on, or null at the end of the list. If a claim must isolate last deliveries, the consumer's
// [protocol.Standing] is a third element.
var xsurvey = keyspace.Command{
	Name: "_xsurvey", Arity: 8, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.PartitionedStreams,
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary:    "Lists the pending entries that a claim or a history would meet.",
	Complexity: "O(N) for N entries.",
	Run:        store.WithTx(runXSurvey),
}

func runXSurvey(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	from, isID := protocol.ParseID(argv[6], 0)
	count, isInt := command.ParseInt(argv[7])
	if !isID || !isInt || count < 1 {
		return command.ErrSyntax, nil
	}
	s, refusal, err := openSurvey(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.Consumer(s.H, s.G, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	var rows []resp.Value
	next, cursor, read, hidden := resp.Null(), tx.EntryCursor(s.H), 0, groups.MaxAutoHidden
	block := 0 // the weight of the latest cold block, until a row has it
	visit := func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if s.G.Hides(p) && hidden > 0 {
			hidden--
			return true, nil
		}
		if int64(len(rows)) == min(count, protocol.MaxAutoClaim) || hidden == 0 || read >= protocol.RetakeBytes || cursor.Exhausted() {
			next = entries.IDReply(id)
			return false, nil
		}
		before := tx.ColdWeight()
		raw, exists, err := cursor.Get(id)
		if err != nil {
			return false, err
		}
		added := (tx.ColdWeight() - before) / coldPerByte
		read, block = read+max(len(raw), added), max(block, added)
		size, err := surveyedSize(tx, &s, c, groups.Claimable{ID: id, Pending: p, Raw: raw, Exists: exists && !tx.Ended(s.H, raw)})
		if size != protocol.SurveyPassed {
			size, block = max(size, block), 0
		}
		row := resp.Array(entries.IDReply(id), resp.Int(int64(size)))
		isDelivery := size != protocol.SurveyPassed && exists && !s.claim.JustID
		isReleased := s.history && tx.IsolatesConsumers(s.G) // see groups.historyRetaker
		if isDelivery && !isReleased && groups.LastIsDeliverable(tx, s.G, p) {
			row.Elems = append(row.Elems, resp.Int(1))
		}
		rows = append(rows, row)
		return true, err
	}
	switch {
	case !s.history:
		err = tx.EachStored(s.H, s.G, from, streamid.Max, visit)
	case c != nil:
		err = tx.EachOwned(s.H, s.G, c, from, streamid.Max, visit)
	}
	reply := resp.Array(next, resp.Array(rows...))
	if err = keyspace.FirstError(err, cursor.Close()); err != nil || string(argv[4]) != protocol.SurveyClaim || !tx.IsolatesConsumers(s.G) {
		return reply, err
	}
	standing, err := groups.StandingOf(tx, &s.StreamRead, argv[3], true)
	reply.Elems = append(reply.Elems, resp.Int(int64(standing)))
	return reply, err
}

// surveyedSize returns the size of an entry in a survey for the consumer c, which may be nil.
func surveyedSize(tx *store.Tx, s *survey, c *store.Consumer, e groups.Claimable) (int, error) {
	if !e.Exists {
		return protocol.ReplyLen(goneEntry(e.ID)), nil
	}
	if c == nil {
		c = &store.Consumer{CID: e.Pending.CID + 1} // any but the owner
	}
	if !s.history {
		ruling := groups.ClaimRuling(tx, s.G, c, e.Pending, &s.claim)
		if !e.Pending.Claimable(tx.NowMS, s.claim.MinIdleMS) || ruling != groups.RulingDeliver && ruling != groups.RulingUsedUp {
			return protocol.SurveyPassed, nil
		}
	}
	v, err := s.claim.Reply(e.ID, e.Raw)
	return protocol.ReplyLen(v), err
}

// goneEntry is the reply in a history for a pending entry that the stream has no more.
func goneEntry(id streamid.ID) resp.Value { return resp.Array(entries.IDReply(id), resp.NullArray()) }

// _XRETAKE key group consumer purpose min-idle-ms [id …]: claims pending entries, or delivers them to their owner again. The IDs
// must rise. It answers [entries, IDs of dropped entries]. Without IDs it only notes that the consumer was there.
var xretake = keyspace.Command{
	Name: "_xretake", Arity: -6, Flags: command.Write | command.Internal, Group: "stream", Level: level.PartitionedStreams,
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary:    "Claims the given pending entries, or reads them as a history.",
	Complexity: "O(N) for N entries.",
	Work:       keyspace.Work{Fixed: 100, Word: 40},
	Run:        store.WithTx(runXRetake),
}

func runXRetake(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := protocol.ParseIDs(argv[6:])
	for i := range ids {
		if i >= protocol.RetakeIDs || i > 0 && !ids[i-1].Less(ids[i]) {
			refusal = &command.ErrSyntax
		}
	}
	if refusal != nil {
		return *refusal, nil
	}
	s, refusal, err := openSurvey(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if s.history {
		defer groups.Uncounted(tx, s.G)()
	}
	c, err := groups.Attend(tx, s.H, s.G, argv[3])
	if err != nil {
		return resp.Value{}, err
	}
	s.several = len(ids) > 1
	if err := groups.BeginClaim(tx, s.H, s.G, c, &s.claim); err != nil {
		return resp.Value{}, err
	}
	s.claim.Retaker.BarsLast = s.history || string(argv[4]) == protocol.RetakeBusy // see groups.historyRetaker
	if string(argv[4]) == protocol.RetakeWatch {
		c.Hand.Watch(tx.NowMS)
	}
	var taken, dropped []resp.Value
	cursor, size := tx.EntryCursor(s.H), 0
	for i := 0; i < len(ids) && size < protocol.RetakeBytes && err == nil; i++ {
		var v resp.Value
		var outcome groups.ClaimOutcome
		switch v, outcome, err = retake(tx, &s, c, cursor, ids[i]); outcome {
		case groups.ClaimTaken:
			taken, size = append(taken, v), size+protocol.ReplyLen(v)
		case groups.ClaimDeleted:
			dropped = append(dropped, entries.IDReply(ids[i]))
		}
	}
	return resp.Array(resp.Array(taken...), resp.Array(dropped...)), keyspace.FirstError(err, cursor.Close())
}

// retake does to one ID what XAUTOCLAIM or the read of a history does when it meets it.
func retake(tx *store.Tx, s *survey, c *store.Consumer, cursor *store.EntryCursor, id streamid.ID) (v resp.Value, _ groups.ClaimOutcome, _ error) {
	p, pending, err := tx.GetPending(s.H, s.G, id)
	if err != nil || !pending || s.history && p.CID != c.CID {
		return v, groups.ClaimYoung, err
	}
	raw, exists, err := cursor.Get(id)
	needsOwnReply := s.several && !s.claim.JustID && s.claim.Retaker.C == nil
	switch err = keyspace.FirstError(err, tx.StepRead(len(raw))); {
	case err != nil:
		return v, groups.ClaimYoung, err
	case needsOwnReply && exists && groups.LastIsDeliverable(tx, s.G, p): // it was delivered again since the survey
		return v, groups.ClaimYoung, nil
	case !s.history:
		return groups.ClaimPending(tx, s.H, s.G, c, groups.Claimable{ID: id, Pending: p, Raw: raw, Exists: exists}, &s.claim)
	case !exists || tx.Ended(s.H, raw):
		return goneEntry(id), groups.ClaimTaken, nil
	case groups.HistoryWithholds(tx, s.G, p), s.claim.Retaker.Bars(tx, s.G, p):
		return v, groups.ClaimYoung, groups.WithdrawOrRelease(tx, s.H, s.G, id, p)
	}
	if v, err = entries.Reply(id, raw); err != nil {
		return v, groups.ClaimYoung, err
	}
	return v, groups.ClaimTaken, groups.DeliverAgain(tx, &s.StreamRead, c, id, p)
}
