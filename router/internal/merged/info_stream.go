package merged

import (
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

func init() {
	Funcs["xlen"] = xlen
	Funcs["memory|usage"] = memoryUsage
	Funcs["xinfo|stream"] = xinfoStream
}

// xlen answers XLEN.
func xlen(r *Request) ([]byte, error) {
	pages, err := r.emptyPages()
	length := int64(0)
	for p := range pages {
		length += int64(pages[p].Length)
	}
	return resp.Encode(resp.Int(length), int(r.Proto)), err
}

// memoryUsage answers MEMORY USAGE with the sum of the partitions. The root, which has no entries, is left out.
func memoryUsage(r *Request) ([]byte, error) {
	sizes, err := r.repeatOnPartitions(2)
	sum := int64(0)
	for _, v := range sizes {
		sum += v.Int
	}
	return resp.Encode(resp.Int(sum), int(r.Proto)), err
}

// repeatOnPartitions runs the request's command, which only reads, on each partition. key is the index of the stream's name.
func (r *Request) repeatOnPartitions(key int) ([]resp.Value, error) {
	replies := make([]resp.Value, r.Layout.Holders())
	return replies, r.readEach(nil,
		func(p int) [][]byte { return r.Layout.For(p, r.Argv, key) },
		func(p int, v resp.Value) error { replies[p] = v; return nil })
}

// xinfoStream answers all forms of XINFO STREAM.
func xinfoStream(r *Request) ([]byte, error) {
	a, refusal := protocol.ParseStreamInfo(r.Argv)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	var info resp.Value
	var err error
	if a.Policy {
		info, err = r.streamPolicy()
	} else {
		info, err = r.streamInfo(a)
	}
	return resp.Encode(info, int(r.Proto)), err
}

// streamPolicy returns the reply to XINFO STREAM POLICY. All partitions have the same rules, and each applies the limits by itself.
func (r *Request) streamPolicy() (resp.Value, error) {
	policies, err := r.repeatOnPartitions(2)
	if err != nil {
		return resp.Value{}, err
	}
	policy := foldPolicies(policies, folds{
		"bytes": foldSum, "trimmed": foldSum, "trimmed-pending": foldSum, "expiring": foldSum, "scheduled": foldSum,
		"scheduled-bytes": foldSum, "walk": foldYes, "next-step-ms": foldEarliest,
		"local-bytes": foldSum, "cold-bytes": foldSum, "cold-entries": foldSum, "cold-segments": foldSum,
	})
	if r.Layout.HasOrigin() {
		policy.Elems = append(policy.Elems, resp.BulkString("origin-cut"), cutOf(r.Layout))
	}
	policy.Elems = append(policy.Elems, resp.BulkString("partitions"), resp.Int(int64(r.Layout.Len())))
	return policy, nil
}

var summaryFolds = folds{
	"length": foldSum, "radix-tree-keys": foldSum, "radix-tree-nodes": foldSum, "entries-added": foldSum,
	"max-deleted-entry-id": foldID(false), "recorded-first-entry-id": foldID(true),
	"pids-tracked": foldSum, "iids-tracked": foldSum, "iids-added": foldSum, "iids-duplicates": foldSum,
	"groups": foldGreatest,
}

// streamInfo returns the reply to XINFO STREAM, with or without FULL. It closes the partitions after it has read their
// summaries, so that each ID in the reply is a safe cursor.
func (r *Request) streamInfo(a protocol.StreamInfoArgs) (resp.Value, error) {
	summaries, err := r.summaries(a)
	if err != nil {
		return resp.Value{}, err
	}
	last, err := Greatest(r)
	if err != nil {
		return resp.Value{}, err
	}
	info := foldMaps(summaries, summaryFolds)
	*mapField(info, "last-generated-id") = resp.BulkString(last.String())
	if a.Counts {
		return info, nil
	}
	if a.Full {
		groups, err := r.fullGroups(summaries, a.Count)
		if err != nil {
			return resp.Value{}, err
		}
		rows, err := (&scan{r: r, to: last, count: a.Count}).rows()
		entries := resp.Encoded(len(rows), slices.Concat(rows...))
		return resp.Map(slices.Concat(info.Elems[:len(info.Elems)-2],
			[]resp.Value{resp.BulkString("entries"), entries, resp.BulkString("groups"), groups})...), err
	}
	for i, name := range []string{"first-entry", "last-entry"} {
		s, entry := scan{r: r, query: protocol.PageQuery{Reverse: i == 1}, to: last, count: 1}, resp.Null()
		err := s.run(func(_ protocol.PageRow, data []byte) bool {
			entry = resp.Raw(data)
			return false
		})
		if err != nil {
			return resp.Value{}, err
		}
		info.Elems = append(info.Elems, resp.BulkString(name), entry)
	}
	return info, nil
}

// summaries returns the reply of each partition to _XSUMMARY. Its last field is "groups".
func (r *Request) summaries(a protocol.StreamInfoArgs) ([]resp.Value, error) {
	if !a.Full {
		a.Count = -1
	}
	all := make([]resp.Value, r.Layout.Holders())
	return all, r.askPartitions(nil, 1, func(g fanout.Group) fanout.Call {
		room := r.replyRoom(protocol.MaxRangeBytes) / len(all) * len(g.Partitions)
		return r.callFor(g, call.Read, op.XSummary(a.Count, room))
	}, func(p int, v []resp.Value) error {
		if all[p] = v[0]; len(v[0].Elems) == 0 {
			return fanout.ErrShape
		}
		return nil
	})
}
