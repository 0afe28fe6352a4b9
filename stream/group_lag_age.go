package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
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
	// ageErrorParts bounds the error of an age that comes from a span: it is too low by a tenth at most, or by idTimeSlackMS.
	ageErrorParts = 10
)

// anywhere is the result of a search that has ended at its bound.
var anywhere = span{ID{}, MaxID}

// withAge adds the age of the lag of g to its row in XINFO GROUPS key POLICY.
func (c *lagCounter) withAge(g *group, policy resp.Value) (resp.Value, error) {
	if c.tx.Level < level.LagHasAge {
		return policy, nil
	}
	before := c.left
	ms, err := c.ageMS(g)
	if err != nil {
		return policy, err
	}
	policy.Elems = append(policy.Elems, resp.BulkString("lag-ms"), ms)
	return policy, c.tx.Step(before - c.left)
}

// ageMS returns the age of the lag of g: 0 if no entry waits, and null if it is not known.
func (c *lagCounter) ageMS(g *group) (resp.Value, error) {
	oldest, waits, err := c.firstParked(g)
	comesFirst := waits && !g.delivered.Less(oldest.from) // after a move backwards, parked IDs may lie after the position
	if err == nil && !comesFirst {
		oldest, waits, err = c.firstUnread(g)
	}
	if err != nil {
		return resp.Value{}, err
	}
	age := resp.Int(0)
	if waits {
		age = waitOf(oldest, c.tx.NowMS)
	}
	if age.IsNull() {
		return age, nil
	}
	retryMS, err := c.retryWaitMS(g)
	return resp.Int(max(age.Int, retryMS)), err
}

// retryWaitMS returns for how long the first retry of g has been due, or 0 if none is. It leaves out the turns at longAgoMS.
func (c *lagCounter) retryWaitMS(g *group) (int64, error) {
	if !g.retry.on() || g.pending == 0 {
		return 0, nil
	}
	c.left -= searchRecords
	from := claimPlace{due: turnPlaces | firstTimeMS}
	if from.less(g.retry.from) {
		from = g.retry.from
	}
	atMS, err := c.tx.firstTurn(c.h, g, from, readyBelow(c.tx.NowMS))
	if err != nil || atMS == 0 {
		return 0, err
	}
	return max(c.tx.NowMS-atMS, 1), nil
}

// waitOf returns for how long an entry with an ID in ids has waited at least. It returns null if these IDs are no times, or are too far apart.
func waitOf(ids span, nowMS int64) resp.Value {
	areTimes := firstTimeMS <= ids.from.MS && ids.to.MS <= uint64(nowMS)+idTimeSlackMS
	if !areTimes {
		return resp.Null()
	}
	ms := max(nowMS-int64(ids.to.MS), 1) // zero would say that nothing waits
	if int64(ids.to.MS-ids.from.MS) > max(ms/ageErrorParts, idTimeSlackMS) {
		return resp.Null()
	}
	return resp.Int(ms)
}

// firstUnread finds the first entry after the position of g, and reports whether there is one.
func (c *lagCounter) firstUnread(g *group) (_ span, found bool, err error) {
	h := c.h
	switch {
	case !g.delivered.Less(h.LastEntry):
		return span{}, false, nil
	case g.delivered.Less(h.First):
		return span{h.First, h.First}, true, nil
	case c.left <= 0:
		return anywhere, true, nil
	}
	c.left -= searchRecords
	from := following(g.delivered)
	if h.isCold(from) {
		blocks := c.tx.coldIter(h, from, MaxID)
		if blocks.blockFrom(from) {
			live := blocks.gaps.live
			if live.from.Less(from) {
				return span{from, live.to}, true, nil
			}
			return span{live.from, live.from}, true, nil
		}
		if blocks.err != nil {
			return span{}, false, blocks.err
		}
		from = h.hotFrom()
	}
	id, found, err := c.tx.firstBetween(h, from, MaxID)
	return span{id, id}, found, err
}

// firstParked finds the first parked entry of g, and reports whether there is one. It passes over the IDs of deleted entries.
func (c *lagCounter) firstParked(g *group) (first span, found bool, err error) {
	h := c.h
	if g.parked() == 0 || h.Length == 0 || g.order.last.Less(h.First) {
		return span{}, false, nil
	}
	prefix := append(appendEpochKey(nil, h.Prefix, g.gid, g.order.epoch), orderParked)
	hi := keyspace.After(prefix)
	lo := maxID(g.order.first, h.First).appendBytes(prefix)
	entries := c.tx.entryCursor(h)
	end := max(c.left-lagRecords, 0)
	err = c.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		if c.left <= end {
			first, found = anywhere, true
			return false, nil
		}
		c.left -= searchRecords
		id := idOfKey(key)
		exists, err := entries.existsWithoutBlock(id)
		first, found = span{id, id}, exists
		return !exists, err
	})
	return first, found, keyspace.FirstError(err, entries.close())
}

// existsWithoutBlock reports whether the entry id, which was once added, is still there. It needs no cold block.
func (c *entryCursor) existsWithoutBlock(id ID) (bool, error) {
	if !c.h.isCold(id) {
		return c.find(id)
	}
	blocks := c.tx.coldIter(c.h, id, id)
	exists := blocks.rowFrom(id) && !blocks.gaps.has(id)
	return exists, blocks.err
}
