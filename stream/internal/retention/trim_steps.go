package retention

import (
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An XTRIM that is sent alone goes on in steps, and answers when all are done. The router ends each step with a mark, which
// Command.Check refuses from clients. A step that stops at its bound answers the mark for the next one beside its count:
//
//	XTRIM s MAXLEN 40000 _STEP                                  [32768, "_STEP 7 90000 90000 0 32768 0 0 0"]
//	XTRIM s MAXLEN 40000 "_STEP 7 90000 90000 0 32768 0 0 0"    17232
//
// The mark describes the stream at the first step. So the later steps spare newer entries, and end however fast these come.

const stepMarkFormat = protocol.StepMark + " %d %d %d %d %d %d %d %d"

// trimProgress is the content of a mark.
type trimProgress struct {
	number  uint64 // Head.Number at the first step, like the next two
	added   uint64
	last    streamid.ID // Head.LastEntry
	deleted uint64      // by the steps so far
	passed  protocol.PassedBlocks
}

func (p trimProgress) mark() []byte {
	return fmt.Appendf(nil, stepMarkFormat, p.number, p.added, p.last.MS, p.last.Seq, p.deleted,
		p.passed.Before.MS, p.passed.Before.Seq, p.passed.Entries)
}

func parseStepMark(mark []byte) (p trimProgress, ok bool) {
	_, err := fmt.Sscanf(string(mark), stepMarkFormat, &p.number, &p.added, &p.last.MS, &p.last.Seq, &p.deleted,
		&p.passed.Before.MS, &p.passed.Before.Seq, &p.passed.Entries)
	return p, err == nil
}

var errTrimRenamed = resp.Err("ERR the stream was renamed before the trim was done")

// trimStep runs the step of t that has a mark. h is the stream that has the name now, or nil.
func trimStep(tx *store.Tx, name []byte, h *store.Head, t protocol.TrimArgs, mark []byte) (resp.Value, error) {
	if tx.Level < level.TrimsFinish { // the router has heard of the upgrade before the leader
		return resp.Array(resp.Int(0), resp.Bulk(mark)), nil
	}
	p, isLater := parseStepMark(mark)
	rest, hasLimitLeft := restAfter(t, p.deleted, tx.Settings().ChunkMaxEntries)
	switch {
	case !hasLimitLeft || !isLater && h == nil:
		return resp.Int(0), nil
	case !isLater:
		p = trimProgress{number: h.Number, added: h.Added, last: h.LastEntry}
	case h == nil || h.Number != p.number:
		return missedStep(tx, name, p.number)
	case t.By == protocol.TrimMinID:
		t = rest
		t.GivenMinID = t.MinID
		t.MinID = streamid.Lesser(t.MinID, streamid.Following(p.last))
	default:
		newer, err := entriesSince(tx, h, p)
		if err != nil {
			return resp.Value{}, err
		}
		t = rest
		t.MaxLen, t.End = t.MaxLen+newer, streamid.Following(p.last)
	}
	t.Resumed, t.Passed = isLater, p.passed
	n, err := trim(tx, h, &t)
	if err != nil || !t.Stopped {
		return resp.Int(int64(n)), err
	}
	p.deleted, p.passed = p.deleted+n, t.Passed
	return resp.Array(resp.Int(int64(n)), resp.Bulk(p.mark())), nil
}

// entriesSince returns how many entries of h are newer than the first step. If they are cold or too many to count, it includes
// those that were deleted again, so that the trim rather deletes too few.
func entriesSince(tx *store.Tx, h *store.Head, p trimProgress) (uint64, error) {
	added := min(h.Added-min(p.added, h.Added), math.MaxInt64)
	if h.ColdFrom(streamid.Following(p.last)) {
		return added, nil
	}
	work := 0
	n, err := CountRange(tx, h, p.last, streamid.Max, &work)
	if work >= MaxCountWork {
		n = max(n, added)
	}
	return n, err
}

// missedStep answers a step whose stream has lost its name. If it was deleted, the trim is done. If it was renamed, its
// records are still there, because they are stored under its slot and number.
func missedStep(tx *store.Tx, name []byte, number uint64) (resp.Value, error) {
	reply := resp.Int(0)
	if err := tx.FlushRemoved(); err != nil { // or the answer would depend on whether the DEL is in the same batch
		return reply, err
	}
	for _, kind := range []byte{store.KindChunk, store.KindEntry} {
		prefix := slices.Clip(keyspace.ValuePrefix(kv.Slot(name), number))
		err := tx.Scan(append(prefix, kind), append(prefix, kind+1), func(_, _ []byte) (bool, error) {
			reply = errTrimRenamed
			return false, nil
		})
		if err != nil {
			return reply, fmt.Errorf("look for the records of %q: %w", name, err)
		}
	}
	return reply, nil
}
