package census

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
)

func all([]byte) bool { return true }

func TestListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, tables := newLedger(1), map[uint32]*Table{}
		for _, wait := range []time.Duration{0, 2 * interval, time.Second} { // the last count keeps the rates
			time.Sleep(wait)
			for i := range int64(30) {
				l.putStream(rowOf(admin.Stream{Name: admin.Text(fmt.Sprint("s", i)), Added: time.Now().UnixMilli() / 100}, admin.Group{Lag: i}))
			}
			tables[1] = l.publish(time.Now(), 0)
		}
		for options, want := range map[string]string{
			"COUNT 3": "s0 s1 s10 of 29", "sort LAG desc offset 1 count 2": "s27 s26 of 29", "MATCH *9 DESC": "s9 s19 of 2", "COUNT 0": "of 29", "OFFSET 99": "of 29",
			"COUNT 1001": "COUNT takes a number from 0 to 1000", "MATCH": `syntax error: "MATCH" is no option, or lacks its value`, "DB 1": `syntax error: unexpected "DB"`, "SORT x": `SORT takes name, age, bytes, entries, groups, lag, pending, rate, scheduled: got "x"`,
		} {
			q, err := Streams.Parse(strings.Fields(options))
			if err != nil {
				if err.Error() != want {
					t.Errorf("%s: %v", options, err)
				}
				continue
			}
			part, _ := Streams.Part(t.Context(), tables, q, func(name []byte) bool { return string(name) != "s29" })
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
	l := newLedger(1)
	for _, g := range groups {
		l.putStream(rowOf(admin.Stream{Name: g.Stream, Entries: 1_000_000}, g))
	}
	return map[uint32]*Table{1: l.publish(time.Now(), 0)}
}

// rowOf returns the row of a stream with one group.
func rowOf(stream admin.Stream, g admin.Group) *streamRow {
	stream.Groups = 1
	s := &streamRow{Stream: stream, counted: time.Now()}
	s.addGroup(groupRow{Group: g})
	return s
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
