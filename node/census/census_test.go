package census

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// shardOf returns a Config for one shard with streams s0, s1 …, each with a group whose lag is its number. Each
// stream gets ten entries a second, and a step of 500 streams takes 10 ms, which are added to worked.
func shardOf(streams, bytes int, worked *time.Duration) Config {
	n := func(i int) resp.Value { return resp.Int(int64(i)) }
	return Config{Bytes: 2 * bytes, Led: func() []uint32 { return []uint32{1} }, Read: func(_ context.Context, _ uint32, words ...string) (resp.Value, error) {
		from, _ := strconv.Atoi(words[1])
		to := min(from+500, streams)
		var rows []resp.Value
		for i := from; i < to; i++ {
			group := resp.Array(resp.BulkString("g"), resp.BulkString("0-0"), n(1), n(i), n(2), n(0), n(0), resp.BulkString(""), n(0))
			rows = append(rows, resp.Array(resp.BulkString(fmt.Sprint("s", i)), n(i), n(i), resp.Int(time.Now().UnixMilli()/100), n(0), n(1), resp.Array(group), n(0)))
		}
		time.Sleep(10 * time.Millisecond)
		*worked += 10 * time.Millisecond
		return resp.Array(n(to%streams), n(to-from), resp.Array(rows...)), nil
	}}
}

func all([]byte) bool { return true }

func TestBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, bytes = 20_000, 2 << 20
		var worked time.Duration
		c := New(shardOf(streams, bytes, &worked))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.Run(ctx)
		if worked > time.Minute/share+burst+30*time.Millisecond {
			t.Errorf("it has worked for %v of a minute", worked)
		}
		tables := c.Tables()
		if sum := Sum(tables); sum.Streams != streams || sum.Pending != 2*streams || sum.MaxLag != streams-1 {
			t.Errorf("totals: %+v", sum)
		}
		l, _ := Groups.Part(t.Context(), tables, admin.Query{Match: "*", Sort: "lag", Desc: true, Count: 1000}, all)
		if rows := l.Total + len(tables[1].streams); rows*rowBytes > bytes || l.Total+int(l.LeftOut) != streams || l.Rows[999].Lag != streams-1000 {
			t.Errorf("%d rows, %d groups left out, the last is %+v", rows, l.LeftOut, l.Rows[999])
		}
		choice := (&Chooser{Patterns: []string{"*"}}).Choose(tables)
		if len(choice.Streams) != MaxStreams || len(choice.Groups) != MaxGroups || choice.LeftOut == 0 {
			t.Errorf("metrics for %d streams and %d groups", len(choice.Streams), len(choice.Groups))
		}
	})
}

func TestListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(shardOf(30, 1<<20, new(time.Duration)))
		for _, wait := range []time.Duration{0, interval, time.Second} { // the last count keeps the rates
			time.Sleep(wait)
			c.count(t.Context(), 0)
		}
		for options, want := range map[string]string{
			"COUNT 3": "s0 s1 s10 of 29", "sort LAG desc offset 1 count 2": "s27 s26 of 29", "MATCH *9 DESC": "s9 s19 of 2", "COUNT 0": "of 29", "OFFSET 99": "of 29",
			"COUNT 1001": "COUNT takes a number from 0 to 1000", "MATCH": "syntax error", "SORT x": "SORT takes name, age, bytes, entries, groups, lag, pending, rate, scheduled",
		} {
			q, err := Streams.Parse(strings.Fields(options))
			if err != nil {
				if err.Error() != want {
					t.Errorf("%s: %v", options, err)
				}
				continue
			}
			part, _ := Streams.Part(t.Context(), c.Tables(), q, func(name []byte) bool { return string(name) != "s29" })
			l := Streams.Merge(map[string]admin.Listing[admin.Stream]{"a": part}, q, []uint32{1, 2})
			var got []string
			for _, s := range l.Rows {
				if got = append(got, string(s.Name)); math.Round(s.Rate) != 10 {
					t.Errorf("%+v", s)
				}
			}
			if got := strings.Join(append(got, fmt.Sprint("of ", l.Total)), " "); got != want || !strings.HasPrefix(l.Gaps(), "1 of 2 shards") {
				t.Errorf("%s: %s; %s", options, got, l.Gaps())
			}
		}
	})
}

// tableOf returns the count of a shard in which each stream has a million entries and one group.
func tableOf(groups []admin.Group) map[uint32]*Table {
	b := newBuilder(1, nil, 1<<30)
	for _, g := range groups {
		s := b.newRow(admin.Stream{Name: g.Stream, Entries: 1_000_000, Groups: 1})
		b.addGroup(s, g)
		b.addStream(s)
	}
	return map[uint32]*Table{1: b.Table}
}

// The depth of a hidden stream of letters neither shows in the order, nor takes the place of a visible one.
func TestHiddenDepthIsNotSorted(t *testing.T) {
	tables := tableOf([]admin.Group{{Stream: "a", DeadStream: "hidden", DeadDepth: 9}, {Stream: "b", DeadStream: "open", DeadDepth: 1}})
	q := admin.Query{Match: "*", Sort: "depth", Desc: true, Count: 2}
	l, err := Groups.Part(t.Context(), tables, q, func(name []byte) bool { return string(name) != "hidden" })
	if err != nil || l.Rows[0].Stream != "b" || l.Rows[1].DeadDepth != admin.UnknownDepth || l.Rows[1].DeadStream != "" {
		t.Errorf("%+v, %v", l.Rows, err)
	}
	if l, _ = Groups.Part(t.Context(), tables, q, all); l.Rows[0].DeadDepth != 9 {
		t.Errorf("a user who may read all gets %+v", l.Rows)
	}
}

// A group that is too far behind to be counted must not look like one without lag.
func TestUnknownLagIsLarge(t *testing.T) {
	tables := tableOf([]admin.Group{{Stream: "a", Name: "g", Lag: 5}, {Stream: "b", Name: "g", Lag: admin.UnknownLag}})
	l, _ := Streams.Part(t.Context(), tables, admin.Query{Match: "*", Sort: "lag", Desc: true, Count: 1}, all)
	if l.Rows[0].Name != "b" || Sum(tables).MaxLag != 1_000_000 {
		t.Errorf("the first row is %+v, and the greatest lag %d", l.Rows[0], Sum(tables).MaxLag)
	}
}

// The alert for old pending entries needs the series of their group, however many other groups match a pattern.
func TestTopComesBeforePatterns(t *testing.T) {
	groups := []admin.Group{{Stream: "stuck", Name: "g", OldestPendingMS: 3_600_000}}
	for i := range 3000 {
		groups = append(groups, admin.Group{Stream: admin.Text(fmt.Sprint("s", i)), Name: "g", Lag: 7})
	}
	choice := (&Chooser{Patterns: []string{"*"}, Top: 5}).Choose(tableOf(groups))
	if !slices.ContainsFunc(choice.Groups, func(g *admin.Group) bool { return g.Stream == "stuck" }) ||
		!slices.ContainsFunc(choice.Streams, func(s *admin.Stream) bool { return s.Name == "stuck" }) {
		t.Error("the group with the oldest pending entry, or its stream, has no series")
	}
	if len(choice.Groups) != MaxGroups || choice.LeftOut != 2*len(groups)-MaxStreams-MaxGroups {
		t.Errorf("%d groups are chosen, and %d rows left out", len(choice.Groups), choice.LeftOut)
	}
}

func TestTopLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Chooser{Top: 1}
		for _, step := range []struct {
			after  time.Duration
			lagOfB int64
			want   int
		}{{0, 9, 2}, {linger - time.Second, 0, 2}, {2 * time.Second, 0, 1}} {
			time.Sleep(step.after)
			choice := c.Choose(tableOf([]admin.Group{{Stream: "a", Name: "g", Lag: 1, OldestPendingMS: 1}, {Stream: "b", Name: "g", Lag: step.lagOfB}}))
			if len(choice.Groups) != step.want {
				t.Errorf("%+v: %d groups", step, len(choice.Groups))
			}
		}
	})
}

// Names with bytes that a scrape has to escape cannot make it large.
func TestLabelsHaveABound(t *testing.T) {
	var groups []admin.Group
	for i := range MaxGroups {
		groups = append(groups, admin.Group{Stream: admin.Text(fmt.Sprint(strings.Repeat("\xff", 250), i)), Name: "g"})
	}
	choice := (&Chooser{Patterns: []string{"*"}}).Choose(tableOf(groups))
	rows := len(choice.Streams) + len(choice.Groups)
	if bytes := rows * 4 * 250 * len(`\\xff`); rows == 0 || bytes > 1<<20 || rows+choice.LeftOut != 2*len(groups) {
		t.Errorf("%d rows with %d bytes of names, %d left out", rows, bytes, choice.LeftOut)
	}
}

// A client that asks for lists without a pause never waits for the pauses of the census.
func TestRefreshDoesNotWaitForPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(shardOf(30, 1<<20, new(time.Duration)))
		go c.Run(t.Context())
		for i := range 100 {
			began := time.Now()
			if c.Refresh(t.Context()); time.Since(began) > 20*time.Millisecond {
				t.Fatalf("refresh %d took %v", i, time.Since(began))
			}
		}
	})
}
