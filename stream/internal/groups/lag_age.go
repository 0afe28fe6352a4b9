package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A lag of 1 does not tell a job that has just come from one that has waited for a day. So the lag has an age: the wait of
// the oldest entry that the group has yet to deliver, parked or new. No record says when an entry was added, so the age comes
// from its ID. A delayed entry gets its ID when it is due, so its delay is no part of its wait. A retry waits from its turn on.
//
// The search needs no cold block. The manifest names the first and the last live entry of each block, and the entry after a
// position inside a block lies between that position and the block's end. So the search returns a span of IDs.

const (
	// searchRecords is how many records one search among the entries counts as.
	searchRecords = 2
	// ageErrorParts bounds the error of an age that comes from a span: it is too low by a tenth at most, or by store.IDTimeSlackMS.
	ageErrorParts = 10
)

// anywhere is the result of a search that has ended at its bound.
var anywhere = store.Span{From: streamid.ID{}, To: streamid.Max}

// withAge adds the age of the lag of g to its row in XINFO GROUPS key POLICY.
func withAge(c *LagCounter, g *store.Group, policy resp.Value) (resp.Value, error) {
	if c.Tx.Level < level.LagHasAge {
		return policy, nil
	}
	before := c.Left
	ms, err := LagAgeMS(c, g)
	if err != nil {
		return policy, err
	}
	policy.Elems = append(policy.Elems, resp.BulkString("lag-ms"), ms)
	return policy, c.Tx.Step(before - c.Left)
}

// LagAgeMS returns the age of the lag of g: 0 if no entry waits, and null if it is not known.
func LagAgeMS(c *LagCounter, g *store.Group) (resp.Value, error) {
	oldest, waits, err := firstParked(c, g)
	comesFirst := waits && !g.Delivered.Less(oldest.From) // after a move backwards, parked IDs may lie after the position
	if err == nil && !comesFirst {
		oldest, waits, err = firstUnread(c, g)
	}
	if err != nil {
		return resp.Value{}, err
	}
	age := resp.Int(0)
	if waits {
		age = waitOf(oldest, c.Tx.NowMS)
	}
	if age.IsNull() {
		return age, nil
	}
	retryMS, err := retryWaitMS(c, g)
	return resp.Int(max(age.Int, retryMS)), err
}

// retryWaitMS returns for how long the first retry of g has been due, or 0 if none is. It leaves out the turns at protocol.LongAgoMS.
func retryWaitMS(c *LagCounter, g *store.Group) (int64, error) {
	if !g.Retry.On() || g.Pending == 0 {
		return 0, nil
	}
	c.Left -= searchRecords
	from := store.ClaimPlace{Due: store.TurnPlaces | store.FirstTimeMS}
	if from.Less(g.Retry.From) {
		from = g.Retry.From
	}
	atMS, err := c.Tx.FirstTurn(c.H, g, from, readyBelow(c.Tx.NowMS))
	if err != nil || atMS == 0 {
		return 0, err
	}
	return max(c.Tx.NowMS-atMS, 1), nil
}

// waitOf returns for how long an entry with an ID in ids has waited at least. It returns null if these IDs are no times, or are too far apart.
func waitOf(ids store.Span, nowMS int64) resp.Value {
	areTimes := store.FirstTimeMS <= ids.From.MS && ids.To.MS <= uint64(nowMS)+store.IDTimeSlackMS
	if !areTimes {
		return resp.Null()
	}
	ms := max(nowMS-int64(ids.To.MS), 1) // zero would say that nothing waits
	if int64(ids.To.MS-ids.From.MS) > max(ms/ageErrorParts, store.IDTimeSlackMS) {
		return resp.Null()
	}
	return resp.Int(ms)
}

// firstUnread finds the first entry after the position of g, and reports whether there is one.
func firstUnread(c *LagCounter, g *store.Group) (_ store.Span, found bool, err error) {
	h := c.H
	switch {
	case !g.Delivered.Less(h.LastEntry):
		return store.Span{}, false, nil
	case g.Delivered.Less(h.First):
		return store.Span{From: h.First, To: h.First}, true, nil
	case c.Left <= 0:
		return anywhere, true, nil
	}
	c.Left -= searchRecords
	from := streamid.Following(g.Delivered)
	if h.IsCold(from) {
		blocks := c.Tx.ColdIter(h, from, streamid.Max)
		if blocks.BlockFrom(from) {
			live := blocks.Gaps.Live
			if live.From.Less(from) {
				return store.Span{From: from, To: live.To}, true, nil
			}
			return store.Span{From: live.From, To: live.From}, true, nil
		}
		if blocks.Err != nil {
			return store.Span{}, false, blocks.Err
		}
		from = h.HotFrom()
	}
	id, found, err := FirstEntryBetween(c.Tx, h, from, streamid.Max)
	return store.Span{From: id, To: id}, found, err
}

// firstParked finds the first parked entry of g, and reports whether there is one. It passes over the IDs of deleted entries.
func firstParked(c *LagCounter, g *store.Group) (first store.Span, found bool, err error) {
	h := c.H
	if g.Parked() == 0 || h.Length == 0 || g.Order.Last.Less(h.First) {
		return store.Span{}, false, nil
	}
	prefix := append(store.AppendEpochKey(nil, h.Prefix, g.GID, g.Order.Epoch), store.OrderParked)
	hi := keyspace.After(prefix)
	lo := streamid.Greater(g.Order.First, h.First).AppendBytes(prefix)
	entries := c.Tx.EntryCursor(h)
	end := max(c.Left-LagRecords, 0)
	err = c.Tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		if c.Left <= end {
			first, found = anywhere, true
			return false, nil
		}
		c.Left -= searchRecords
		id := store.IDOfKey(key)
		exists, err := entries.ExistsWithoutBlock(id)
		first, found = store.Span{From: id, To: id}, exists
		return !exists, err
	})
	return first, found, keyspace.FirstError(err, entries.Close())
}
