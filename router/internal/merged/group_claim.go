package merged

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func init() { Funcs["xautoclaim"] = xautoclaim }

// A retaking is an XAUTOCLAIM or the read of a history. It surveys the pending lists, chooses the entries with the least IDs, and
// then has their partitions change just these. See stream/internal/partitions/survey.go.
type retaking struct {
	pendingMerge
	claim  op.Claim
	looks  int // pending entries that it may still walk over
	rounds int // of surveys that it may still make
	bytes  int // the sum of the chosen sizes, which include a share of their cold blocks

	joined bool // the reply has entries from elsewhere, or from an earlier choice
	atLast bool // the latest choice has ended at an entry's last delivery, which must come alone

	standing  protocol.Standing // of the consumer of a claim, in all partitions
	unwatched bool              // some partition has yet to mark that consumer; see router/xread_isolation.go
}

// maxSurveys bounds the rounds of surveys of an XAUTOCLAIM. Its cursor leads to the rest.
const maxSurveys = 32

func (r *Request) newRetaking(group, consumer []byte, purpose string, minIdle []byte) *retaking {
	t := &retaking{claim: op.Claim{Group: group, Consumer: consumer, Purpose: []byte(purpose), MinIdleMS: minIdle}}
	t.pendingMerge = pendingMerge{r: r,
		words: func(from streamid.ID, count int) [][]byte {
			return t.claim.Survey(nil, from.Append(nil), count)
		},
		open: func(reply resp.Value, _ int) ([]resp.Value, resp.Value) {
			if len(reply.Elems) < 2 {
				return []resp.Value{{}}, resp.Null() // a row of the wrong shape
			}
			if len(reply.Elems) > 2 {
				s := protocol.Standing(reply.Elems[2].Int)
				t.standing |= s
				t.unwatched = t.unwatched || !s.Has(protocol.Watched)
			}
			return reply.Elems[1].Elems, reply.Elems[0]
		},
	}
	return t
}

// choose returns the next IDs by partition: at most count, and none after the one with which their entries reach maxBytes.
func (t *retaking) choose(count, maxBytes int) (map[int][]streamid.ID, error) {
	chosen := make(map[int][]streamid.ID)
	t.atLast = false
	for maxBytes = min(maxBytes, protocol.RetakeBytes); count > 0 && maxBytes > 0 && t.looks > 0 && t.rounds > 0 && !t.ended(); {
		t.atLast = t.nextComesAlone() && !t.standing.Has(protocol.Busy) // no partition gives it to a busy consumer
		hasCompany := t.joined || len(chosen) > 0
		if t.atLast && hasCompany {
			break
		}
		row, ok, err := t.step()
		if err != nil {
			return nil, err
		}
		if !ok {
			t.rounds--
			continue
		}
		t.looks--
		if size := row.Elems[1].Int; size != protocol.SurveyPassed {
			count, maxBytes, t.bytes = count-1, maxBytes-int(size), t.bytes+int(size)
			chosen[row.partition] = append(chosen[row.partition], row.id)
			if t.atLast || len(chosen[row.partition]) == protocol.RetakeIDs {
				break
			}
		}
	}
	return chosen, nil
}

// nextComesAlone reports whether the next row is known, and is an entry's last delivery.
func (t *retaking) nextComesAlone() bool {
	_, l := t.position()
	return len(l.rows) > 0 && len(l.rows[0].Elems) > 2
}

// ErrOnlyAlone says that a history begins with an entry's last delivery, and so cannot be joined with other entries.
var ErrOnlyAlone = errors.New("merged: the history needs a reply of its own")

// retaken is the outcome of the second step.
type retaken struct {
	entries, dropped []resp.Value // in the order of their IDs
	err              error        // of a partition that has not done its part, or call.ErrInDoubt
	missed           streamid.ID  // with err: the least ID of such a part
}

// take has the partitions change the chosen entries. If there are none, one partition notes that the consumer was there.
// A pending entry never leaves its partition, so a SCALE since the survey does not matter.
func (t *retaking) take(chosen map[int][]streamid.ID) (out retaken) {
	if len(chosen) == 0 {
		chosen[0] = nil
	}
	l, partitions := t.r.Layout, slices.Sorted(maps.Keys(chosen))
	calls := make([]fanout.Call, len(partitions))
	for i, p := range partitions {
		argv := t.claim.Retake(l.NameOf(p))
		for _, id := range chosen[p] {
			argv = append(argv, id.Append(nil))
		}
		if calls[i], out.err = t.r.writeTo(p, partition.Stamp{Number: l.Number, Version: partition.AnyVersion}, argv); out.err != nil {
			return out
		}
	}
	out.missed = streamid.Max
	for i, res := range t.r.Cluster.Do(calls) {
		v, err := fanout.Decode(res)
		if err == nil && len(v.Elems) != 2 {
			err = fanout.ErrShape
		}
		if err == nil {
			out.entries, out.dropped = append(out.entries, v.Elems[0].Elems...), append(out.dropped, v.Elems[1].Elems...)
			continue
		}
		out.err = graver(out.err, err)
		if ids := chosen[partitions[i]]; ids != nil {
			out.missed = lesserID(out.missed, ids[0])
		}
	}
	byID := func(a, b resp.Value) int { return idOfEntry(a).Compare(idOfEntry(b)) }
	slices.SortFunc(out.entries, byID)
	slices.SortFunc(out.dropped, byID)
	return out
}

// writeTo returns the call of a write on partition p.
func (r *Request) writeTo(p int, stamp partition.Stamp, argv [][]byte) (fanout.Call, error) {
	shard, ok := r.Cluster.ShardOf(kv.Slot(r.Layout.NameOf(p)))
	if !ok {
		return fanout.Call{}, fanout.ErrNoShard
	}
	return fanout.Call{Shard: shard, Kind: call.Write, Cmds: [][][]byte{stamp.Wrap(argv)}, Proto: r.Proto}, nil
}

// graver returns the error to report of two writes, of which the first may have none.
func graver(first, second error) error {
	if first == nil || errors.Is(second, call.ErrInDoubt) {
		return second
	}
	return first
}

// idOfEntry returns the ID of an entry in a reply, which may be just an ID.
func idOfEntry(v resp.Value) streamid.ID {
	if len(v.Elems) > 0 {
		v = v.Elems[0]
	}
	return idInBulk(v)
}

func xautoclaim(r *Request) ([]byte, error) {
	a, refusal := protocol.ParseAutoClaim(r.Argv)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	purpose := protocol.SurveyClaim
	if a.JustID {
		purpose = protocol.SurveyJustID
	}
	t := r.newRetaking(r.Argv[2], r.Argv[3], purpose, r.Argv[4])
	t.looks, t.rounds = a.Looks, maxSurveys
	if err := t.begin(a.Start, a.Count); err != nil {
		return nil, err
	}
	chosen, err := t.choose(a.Count, protocol.RetakeBytes)
	if err != nil {
		return nil, err
	}
	cursor, _ := t.position()
	if err := t.isolate(chosen); err != nil {
		return nil, err
	}
	got := t.take(chosen)
	if got.err != nil {
		if errors.Is(got.err, call.ErrInDoubt) || len(got.entries)+len(got.dropped) == 0 {
			return nil, got.err
		}
		cursor = got.missed // the next call meets the entries that were left out
	}
	return resp.Encode(resp.Array(resp.Bulk(cursor.Append(nil)), resp.Array(got.entries...), resp.Array(got.dropped...)), int(r.Proto)), nil
}

// isolate prepares the claim of the chosen entries, so that a last delivery is all that its consumer holds.
func (t *retaking) isolate(chosen map[int][]streamid.ID) error {
	switch {
	case t.standing.Has(protocol.RunsLast):
		clear(chosen)
	case t.standing.Has(protocol.Busy):
		t.claim.Purpose = []byte(protocol.RetakeBusy)
	case t.atLast && t.unwatched:
		watch, all := *t, make(map[int][]streamid.ID)
		watch.claim.Purpose = []byte(protocol.RetakeWatch)
		for p := range t.r.Layout.Holders() {
			all[p] = nil
		}
		return watch.take(all).err
	}
	return nil
}

// The bounds of a history, as on an ordinary stream, and of the steps that find no entry because a retry policy withholds all.
const (
	maxHistoryEntries = 10_000
	maxHistoryBytes   = 16 << 20
	maxHistorySteps   = 1000
)

// History returns the n encoded entries after an ID that are pending for the consumer of a, and counts one more delivery of each.
// It leaves out none below the last one. It honours the options of a as for the first stream of a reply.
func History(r *Request, a *command.Read, after []byte) (n int, entries []byte, err error) {
	id, _ := protocol.ParseReadID(after)
	from, err := id.Succ()
	if err != nil {
		return 0, nil, nil //nolint:nilerr // nothing follows the greatest ID
	}
	count := int(min(cmp.Or(a.Count, a.MaxCount, maxHistoryEntries), maxHistoryEntries))
	room := r.replyRoom(maxHistoryBytes) / 2 // the last entry goes beyond it
	if a.MaxSize > 0 {
		around := len(resp.Encode(resp.Array(resp.Bulk(r.Layout.Name), resp.Array()), 2))
		room = int(max(min(int64(room), a.MaxSize-int64(around)), 1))
	}
	t := r.newRetaking(a.Group, a.Consumer, protocol.SurveyHistory, []byte("0"))
	t.looks, t.rounds = maxHistorySteps*protocol.RetakeIDs, maxHistorySteps
	if err := t.begin(from, count); err != nil {
		return 0, nil, err
	}
	for step := 0; step == 0 || n < count && len(entries) < room && !t.ended(); step++ {
		var got retaken
		t.joined = a.Joined || n > 0
		if step == maxHistorySteps || t.looks == 0 || t.rounds == 0 {
			got.err = call.ErrTimeout
		} else if chosen, err := t.choose(count-n, room-len(entries)); err != nil {
			got.err = err
		} else {
			got = t.take(chosen)
		}
		for _, v := range got.entries {
			if got.err != nil && got.missed.Less(idOfEntry(v)) {
				return 0, nil, call.ErrInDoubt // the client would go on after a gap
			}
			entries, n = resp.AppendValue(entries, protocol.Project(v, a.Fields), int(r.Proto)), n+1
		}
		if got.err != nil && (n == 0 || errors.Is(got.err, call.ErrInDoubt)) {
			return 0, nil, got.err
		} else if got.err != nil || n > 0 && t.bytes >= maxHistoryBytes {
			break
		}
		if t.atLast && n > 0 {
			break
		}
		if t.atLast && a.Joined {
			return 0, nil, ErrOnlyAlone
		}
	}
	return n, entries, nil
}
