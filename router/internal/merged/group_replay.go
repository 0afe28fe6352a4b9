package merged

import (
	"maps"
	"slices"
	"strconv"

	"millrace/call"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/service/fanout"
	"millrace/internal/state/streams"
	"millrace/resp"
)

func init() { Funcs["xreplay"] = xreplay }

// XREPLAY's answers for an ID that is no dead letter of the stream, and for a letter whose entry is gone.
var noLetter, noEntry = resp.Int(-1), resp.Int(0)

const errOriginGone = fanout.Refusal("ERR READD is not possible for a letter from before a CONVERT, because the stream has no origin to take it; add the entry with XADD")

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
	ids, readd, refusal := streams.ParseReplay(r.Argv)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	dead, err := r.layoutOfLetters()
	if err == nil && dead != nil && dead.HasOrigin() && !r.Layout.HasOrigin() {
		_, err = r.emptyPages() // no partition is asked about some IDs, and the layout may be out of date
	}
	if err != nil {
		return nil, err
	}
	answers := slices.Repeat([]resp.Value{noLetter}, len(ids))
	places := make(map[int][]int) // of the IDs of each partition
	for i, id := range ids {
		// A partition that the layout lacks is asked of another one, which finds no letter, or that the layout is stale.
		p := partition.OfSeq(id.Seq) % r.Layout.Len()
		inOrigin := dead != nil && dead.OfID(id.MS, id.Seq) == dead.Len()
		switch {
		case r.Layout.HasOrigin() && (inOrigin || dead == nil):
			p = r.Layout.Len()
		case inOrigin && readd:
			return nil, errOriginGone
		case inOrigin:
			answers[i] = noEntry
			continue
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
	return r.joinReplays(r.Cluster.Do(calls), answers, func(i int) []int { return places[partitions[i]] })
}

// joinReplays returns the reply to an XREPLAY. places returns the indexes of the IDs that a call had.
func (r *Request) joinReplays(results []call.Result, answers []resp.Value, places func(call int) []int) ([]byte, error) {
	var failed error
	changed := false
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
		return nil, fanout.AfterChanges(changed, failed)
	}
	return resp.Encode(resp.Array(answers...), int(r.Proto)), nil
}
