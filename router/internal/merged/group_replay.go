package merged

import (
	"maps"
	"slices"
	"strconv"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func init() { Funcs["xreplay"] = xreplay }

// XREPLAY's answers for an ID that is no dead letter of the stream, and for a letter whose entry is gone.
var noLetter, noEntry = resp.Int(-1), resp.Int(0)

const errOriginGone = fanout.Refusal("ERR READD is not possible for a letter from before a CONVERT, because the stream has no origin to take it; add the entry with XADD")

const errLettersLeft = fanout.Refusal("ERR XREPLAY is not possible from an ordinary stream, because the origin of the converted stream is gone; add the entries with XADD")

// layoutOfLetters returns the layout of XREPLAY's first key, or nil if that is no partitioned stream. It has a cut of its own.
func (r *Request) layoutOfLetters() (*partition.Layout, error) {
	v, err := fanout.Ask(r.Cluster, r.Argv[1], call.Read, op.XLayout(r.Argv[1]))
	if err != nil || len(v.Elems) == 0 {
		return nil, err
	}
	l, err := partition.DecodeLayout(v.Elems[0].Str)
	if err != nil || l.Len() == 0 {
		return nil, fanout.ErrShape
	}
	return l, nil
}

// xreplay answers XREPLAY. The layout is that of its second key. The letters of partition p are in partition p of the
// dead-letter stream, which has the same hash tag. So each letter goes back in one step.
func xreplay(r *Request) ([]byte, error) {
	ids, readd, refusal := protocol.ParseReplay(r.Argv)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	var dead *partition.Layout
	var err error
	if r.Layout.HasOrigin() {
		if dead, err = r.layoutOfLetters(); err != nil {
			return nil, err
		}
	}
	places := make(map[int][]int) // of the IDs of each partition
	for i, id := range ids {
		// A partition that the layout lacks is asked of another one, which finds no letter, or that the layout is stale.
		p := partition.OfSeq(id.Seq) % r.Layout.Len()
		if r.Layout.HasOrigin() && (dead == nil || inOrigin(dead, id)) {
			p = r.Layout.Len()
		}
		places[p] = append(places[p], i)
	}
	if len(places) > 1 { // so that a stale layout or a missing leader is met before any write
		err := r.readEach(
			func(p int) bool { return places[p] != nil },
			func(p int) [][]byte { return r.Layout.For(p, [][]byte{[]byte("XLEN"), nil}, 1) },
			func(int, resp.Value) error { return nil })
		if err != nil {
			return nil, err
		}
	}
	partitions := slices.Sorted(maps.Keys(places))
	calls := make([]fanout.Call, len(partitions))
	for i, p := range partitions {
		argv := [][]byte{r.Argv[0], r.Argv[1], r.Layout.NameOf(p)}
		if p < r.Layout.Len() {
			argv[1] = partition.Name(r.Argv[1], p, r.Layout.Salts[p])
		} else if dead != nil { // otherwise the letters are in an ordinary stream that no group named at the CONVERT
			argv[1] = dead.OriginName()
		}
		if readd {
			argv = append(argv, []byte("READD"))
		}
		argv = append(argv, []byte("IDS"), strconv.AppendInt(nil, int64(len(places[p])), 10))
		for _, at := range places[p] {
			argv = append(argv, ids[at].Append(nil))
		}
		if calls[i], err = r.writeTo(p, r.Layout.Stamp(), argv); err != nil {
			return nil, err
		}
	}
	answers := make([]resp.Value, len(ids))
	changed, err := joinReplays(r.Cluster.Do(calls), answers, func(i int) []int { return places[partitions[i]] })
	if err != nil {
		return nil, err
	}
	if r.Layout.Origin != nil && r.Layout.Origin.Gone && slices.ContainsFunc(answers, isNoLetter) {
		// An error would hide the letters that were replayed.
		if err := r.explainMissing(ids, answers, readd); err != nil && !changed {
			return nil, err
		}
	}
	return resp.Encode(resp.Array(answers...), int(r.Proto)), nil
}

func inOrigin(l *partition.Layout, id streamid.ID) bool { return l.OfID(id.MS, id.Seq) == l.Len() }

func isNoLetter(answer resp.Value) bool { return answer.Int == noLetter.Int }

// explainMissing corrects the answers for letters that no partition has found, because they are from before a CONVERT and the origin
// is gone. Only the shard of the roots knows, so it is not asked while the partitions find all letters.
func (r *Request) explainMissing(ids []streamid.ID, answers []resp.Value, readd bool) error {
	dead, err := r.layoutOfLetters()
	if err != nil {
		return err
	}
	if dead == nil {
		length, err := fanout.Ask(r.Cluster, r.Argv[1], call.Read, [][]byte{[]byte("XLEN"), r.Argv[1]})
		if err == nil && length.Int > 0 {
			return errLettersLeft
		}
		return err
	}
	for i, id := range ids {
		if isNoLetter(answers[i]) && inOrigin(dead, id) {
			if answers[i] = noEntry; readd {
				err = errOriginGone
			}
		}
	}
	return err
}

// joinReplays fills in the answers of an XREPLAY, and reports whether a letter was replayed. places returns the indexes of the IDs that a call had.
func joinReplays(results []call.Result, answers []resp.Value, places func(call int) []int) (changed bool, failed error) {
	for i, res := range results {
		v, err := fanout.Decode(res)
		if err == nil && len(v.Elems) != len(places(i)) {
			err = fanout.ErrShape
		}
		if err != nil {
			failed = graver(failed, err)
			continue
		}
		for j, at := range places(i) {
			answers[at], changed = v.Elems[j], changed || v.Elems[j].Int > 0
		}
	}
	if failed != nil {
		return changed, fanout.AfterChanges(changed, failed)
	}
	return changed, nil
}
