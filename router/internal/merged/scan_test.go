package merged

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/stream/streamid"
)

// TestCursorsNeverSkip reads while clocks differ, and while writes and SCALEs come between any two calls. Each reply must agree with
// the stream as it is in the end. It catches mutant.WatermarkSkipped.
func TestCursorsNeverSkip(t *testing.T) {
	for seed := range uint64(12) {
		if err := readAmongWrites(t, seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// observed is a reply that claims to have all entries between two IDs.
type observed struct {
	line     string
	from, to streamid.ID
	ids      []streamid.ID
}

func readAmongWrites(t *testing.T, seed uint64) error {
	rnd := rand.New(rand.NewPCG(seed, 1))
	r := newReadRig(t, 3, 1+rnd.IntN(3))
	r.room = []int{0, 40_000}[seed%2]
	for _, s := range r.Shards {
		s.NowMS += rnd.Int64N(2000)
	}
	r.before = func() {
		for range rnd.IntN(5) / 2 {
			r.add(rnd.IntN(40), "v "+strings.Repeat("x", 1+rnd.IntN(2)*rnd.IntN(900)))
			r.Shards[rnd.IntN(3)].NowMS += rnd.Int64N(3) * rnd.Int64N(40)
		}
		if rnd.IntN(120) == 0 && r.layout.Len() < 20 {
			r.scale(r.layout.Len() * (2 + rnd.IntN(2)))
		}
	}
	var seen []observed
	var ends []observed // each has all IDs that there were up to a cursor when it was returned
	var cursor streamid.ID
	for range 50 {
		acked, count := slices.MaxFunc(append(r.added, streamid.ID{}), streamid.ID.Compare), 1+rnd.IntN(20)
		o := observed{}
		o.from, _ = cursor.Succ()
		switch rnd.IntN(6) {
		case 0:
			o.line, o.to = "XINFO STREAM s", idInBulk(*mapField(r.ask("XINFO STREAM s"), "last-generated-id"))
			if o.to.Less(acked) {
				return fmt.Errorf("XINFO answers %v after %v was added", o.to, acked)
			}
		case 1:
			o.line = fmt.Sprint("XREVRANGE s + - COUNT ", count)
			o.ids, o.from = entryIDsOf(r.ask(o.line)), streamid.ID{}
			if slices.Reverse(o.ids); len(o.ids) == count {
				o.from = o.ids[0]
			}
			o.to = slices.MaxFunc(append(slices.Clip(o.ids), acked), streamid.ID.Compare)
			seen = append(seen, o)
		default:
			o.line = fmt.Sprintf([]string{"XRANGE s (%[2]v + COUNT %[1]d", "XREAD COUNT %d STREAMS s %v"}[rnd.IntN(2)], count, cursor)
			if o.ids = entryIDsOf(r.ask(o.line)); len(o.ids) > 0 {
				cursor = o.ids[len(o.ids)-1]
			}
			if o.to = cursor; len(o.ids) < count && cursor.Less(acked) {
				return fmt.Errorf("%s ends at %v after %v was added", o.line, cursor, acked)
			}
			seen = append(seen, o)
		}
		ends = append(ends, observed{line: o.line, to: o.to, ids: between(r.added, streamid.ID{}, o.to)})
	}
	for _, o := range append(seen, ends...) {
		if want := between(r.added, o.from, o.to); !slices.Equal(o.ids, want) {
			return fmt.Errorf("%s saw %d entries from %v to %v, and in the end there are %d", o.line, len(o.ids), o.from, o.to, len(want))
		}
	}
	return nil
}

func between(ids []streamid.ID, from, to streamid.ID) []streamid.ID {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id streamid.ID) bool { return id.Less(from) || to.Less(id) })
	slices.SortFunc(ids, streamid.ID.Compare)
	return ids
}

func TestReadsAnswerLikeAnOrdinaryStream(t *testing.T) {
	r := newReadRig(t, 3, 5)
	for i := range 300 {
		r.add(i*i%23, fmt.Sprint("n ", i, " odd ", i%2))
		r.Shards[i%3].NowMS += int64(i % 4)
	}
	r.twin()
	for _, line := range []string{
		"XRANGE # - +", "XRANGE # - + COUNT 7", "XRANGE # - + COUNT 0", "XRANGE # - + COUNT -1", "XRANGE # 1050 1100", "XRANGE # (1000-0 (1003-1 COUNT 90",
		"XRANGE # 1100 1050", "XRANGE # 9999 +", "XRANGE # x +", "XRANGE # - + COUNT 9223372036854775807",
		"XREVRANGE # + -", "XREVRANGE # + - COUNT 1", "XREVRANGE # 1100 1050 COUNT 11", "XREVRANGE # (1100-0 -", "XREVRANGE # 5 -", "XREVRANGE # + 9999",
		"XLEN #",
	} {
		if got, want := r.try(strings.Replace(line, "#", "s", 1)), r.Run(strings.Replace(line, "#", "o", 1)); got.String() != want.String() {
			t.Errorf("%s:\n got %.300v\nwant %.300v", line, got, want)
		}
	}
	for _, options := range []string{
		"", "COUNT 9", "MAXCOUNT 4", "COUNT 3 MAXCOUNT 5", "MAXSIZE 1", "MAXSIZE 700", "FIELDS 2 odd k", "COUNT 2 FIELDS 1 none",
		"FILTER f.odd=='1'", "COUNT 3 FILTER f.k=='4' FIELDS 1 n", "FILTER f.odd=='0'", "FILTER f.odd=='2'",
	} {
		for _, id := range []string{"0", "1070-2", "+", "$", "18446744073709551615-18446744073709551615", ">"} {
			got, want := r.try("XREAD "+options+" STREAMS s "+id), r.Run("XREAD "+options+" STREAMS o "+id)
			if len(want.Elems) == 2 {
				want = want.Elems[1]
			}
			if want.IsErr() != (id == ">") || got.String() != want.String() && !(want.IsNull() && !got.IsErr() && len(got.Elems) == 0) {
				t.Errorf("XREAD %s STREAMS s %s:\n got %.300v\nwant %.300v", options, id, got, want)
			}
		}
	}
}

func TestReadsCostLittle(t *testing.T) {
	r := newReadRig(t, 4, 256)
	for i := range 6000 {
		r.add(i/3%1500, "")
		r.Sleep(0)
	}
	for range 500 { // one key alone
		r.add("hot", "")
	}
	r.ask("XREVRANGE s + - COUNT 1")
	if r.writes != 4 {
		t.Errorf("the first read makes %d writes in 4 shards", r.writes)
	}
	for _, line := range []string{"XRANGE s - + COUNT 100", "XREVRANGE s 5000 - COUNT 100", "XRANGE s 7000 + COUNT 100", "XREAD COUNT 100 STREAMS s 3000"} {
		r.writes, r.calls, r.rows = 0, 0, 0
		if got := len(r.ask(line).Elems); got != 100 || r.writes > 0 || r.rows > 900 || r.calls > 16 {
			t.Errorf("%s: %d entries for %d writes, %d calls and %d rows", line, got, r.writes, r.calls, r.rows)
		}
	}
	r.add("new", "")
	if r.ask("XRANGE s - + COUNT 100"); r.writes > 0 {
		t.Error("a read of old entries writes")
	}
}

func TestLargeEntries(t *testing.T) {
	r := newReadRig(t, 1, 64)
	for i := range 100 {
		r.add(i, "v "+strings.Repeat("x", 10_000))
	}
	r.room = 100_000
	if v := r.try("XRANGE s - +"); string(v.Str) != errNoRoom(r.room).Error() {
		t.Errorf("XRANGE answers %.80v", v)
	}
	var all []streamid.ID
	for cursor := (streamid.ID{}); len(all) < 100; cursor = all[len(all)-1] {
		ids := entryIDsOf(r.ask(fmt.Sprint("XREAD STREAMS s ", cursor)))
		if all = append(all, ids...); len(ids) == 0 || len(ids) > 9 {
			t.Fatalf("XREAD answers %d entries", len(ids))
		}
	}
	if !slices.Equal(all, between(r.added, streamid.ID{}, streamid.Max)) || r.largest > r.room/2 {
		t.Errorf("read %v, with a page of %d bytes", all, r.largest)
	}
}

func TestFilterEndsWithACursor(t *testing.T) {
	r := newReadRig(t, 2, 8)
	for i := range 200 {
		r.add(i, "v "+strings.Repeat("x", 40_000)) // large entries use up the units of the filter
	}
	r.Sleep(0)
	last := r.add("it", "")
	r.proto = 2
	first := r.ask("XREAD FILTER f.k=='it' STREAMS s 0")
	if len(first.Elems) != 1 || !first.Elems[0].Elems[1].IsNull() || !slices.Contains(r.added, entryIDsOf(first)[0]) {
		t.Fatalf("got %v", first)
	}
	if ids := entryIDsOf(r.ask(fmt.Sprint("XREAD FILTER f.k=='it' STREAMS s ", entryIDsOf(first)[0]))); !slices.Equal(ids, []streamid.ID{last}) {
		t.Errorf("got %v, want %v", ids, last)
	}
}

func TestReadsWithFailingShards(t *testing.T) {
	r := newReadRig(t, 3, 3)
	r.add("a", "")
	doubts := 2
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Kind == call.Write && doubts > 0 {
			doubts--
			return call.Result{Err: call.ErrInDoubt}
		}
		return run()
	}
	r.Shards[0].NowMS, r.Shards[1].NowMS, r.Shards[2].NowMS = 2000, 2000, 2000
	r.add("a", "")
	if got := len(r.ask("XRANGE s - +").Elems); got != 2 || doubts > 0 {
		t.Errorf("%d entries, and %d closes were not tried", got, doubts)
	}
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if c.Shard == 1 {
			return call.Result{Err: call.ErrTimeout}
		}
		return run()
	}
	if _, err := Greatest(&Request{Cluster: r, Layout: r.layout}); !errors.Is(err, call.ErrTimeout) || !r.try("XRANGE s - +").IsErr() {
		t.Errorf("a read leaves a partition out: %v", err)
	}
}

func TestSchedList(t *testing.T) {
	r := newReadRig(t, 2, 4)
	var tickets []string
	for i := range 20 {
		tickets = append(tickets, string(r.on(r.layout.OfKey(fmt.Append(nil, i)), 1, fmt.Sprint("XADD s DELAY ", 9000-100*i, " * k ", i)).Str))
	}
	slices.Reverse(tickets)
	for options, want := range map[string][]string{
		"": tickets, "COUNT 3 FULL": tickets[:3], "AFTER " + tickets[4] + " COUNT 6": tickets[5:11], "ONLY " + tickets[7]: tickets[7:8],
		"ONLY name": nil, "ONLY " + tickets[7] + " AFTER " + tickets[7]: nil,
	} {
		var got []string
		for _, row := range r.ask("XSCHED LIST s " + options).Elems {
			got = append(got, string(row.Elems[0].Str))
		}
		if !slices.Equal(got, want) || r.writes > 0 {
			t.Errorf("%s: got %v with %d writes, want %v", options, got, r.writes, want)
		}
	}
}

func TestReadersOfACopyStopAtTheLowestWatermark(t *testing.T) {
	r := newReadRig(t, 1, 3)
	for i := range 40 {
		if r.add(i, ""); i == 29 {
			r.ask("XREVRANGE s + - COUNT 1")
		}
		r.Sleep(0)
	}
	r.Run("_MIRROR m following s host:1 c")
	r.writes = 0
	lowest, err := Greatest(&Request{Cluster: r, Layout: r.layout})
	want := between(r.added, streamid.ID{}, lowest)
	if err != nil || len(want) < 30 || len(want) == 40 {
		t.Fatalf("%d entries are up to %v: %v", len(want), lowest, err)
	}
	backward := entryIDsOf(r.ask("XREVRANGE s + -"))
	slices.Reverse(backward)
	if forward := entryIDsOf(r.ask("XRANGE s - +")); !slices.Equal(forward, want) || !slices.Equal(backward, want) {
		t.Errorf("got %v and %v, want %v", forward, backward, want)
	}
	f, err := Read(&Request{Cluster: r, Layout: r.layout}, &command.Read{}, lowest.Append(nil))
	if err != nil || len(f.Entries) > 0 || !f.Held || r.writes > 0 {
		t.Errorf("got %+v, %v after %d writes", f, err, r.writes)
	}
}
