package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
)

// scheduledStreams is the number of streams with scheduled entries on the page of queues. Each costs a command for its next entry.
const scheduledStreams = 20

const howToSchedule = "XADD with DELAY and XSCHED SET add entries later."

// queuesPage shows all that waits for workers: groups and job queues, and below them dead letters and scheduled entries.
func queuesPage(v *view) error {
	v.Title = "Queues"
	if err := v.allQueues(); err != nil || v.poll {
		return err
	}
	match := v.match()
	return cmp.Or(v.deadGroups(match), v.schedulingStreams(match))
}

func (v *view) deadGroups(match string) error {
	s := v.add(&section{ID: "dead", Title: "Dead letters", Head: head("Stream", "Group", "#Waiting now", "#Ever made", "Dead-letter stream", "Actions")})
	s.Empty = "No dead letter waits in the streams that you may read."
	l, err := v.groupsIn(admin.Query{Match: match, Sort: "depth", Desc: true, Count: pageRows + 1})
	lacks(s, &l, nil)
	if slices.ContainsFunc(l.Rows, func(g admin.Group) bool { return g.DeadDepth == admin.UnknownDepth }) {
		s.Empty = "The dead letters of some groups are unknown."
	}
	groups := slices.DeleteFunc(l.Rows, func(g admin.Group) bool { return g.DeadDepth <= 0 })
	if len(groups) > pageRows {
		groups, s.Links = groups[:pageRows], []link{{Text: "All groups, by dead letters", Href: href("groups", "match", v.param("match"), "sort", "depth", "desc", "true")}}
	}
	// The census knows the length of each stream of letters. Only a shared one has to be read.
	shared, failure := v.conn.DeadDepths(slices.DeleteFunc(slices.Clone(groups), func(g admin.Group) bool { return !g.DeadShared }))
	s.failed(failure)
	for _, g := range groups {
		key, name, waiting := string(g.Stream), string(g.Name), deadCell(&g)
		if g.DeadShared {
			own := shared[0].Depth
			if shared, waiting.Text = shared[1:], own.WaitingText(); own.Exact && own.Waiting == 0 {
				continue
			}
		}
		links := append([]link{{Text: "Show", Href: waiting.Href}}, v.letterActions(key, name, string(g.DeadStream))...)
		s.row(streamCell(g.Stream), groupCell(&g), waiting, number(g.DeadLetters), streamCell(g.DeadStream), cell{Links: links})
	}
	return err
}

func (v *view) schedulingStreams(match string) error {
	s := v.add(&section{ID: "scheduled", Title: "Scheduled entries", Head: head("Stream", "#Scheduled", "Next (UTC)", "Due", "Repeats")})
	s.Empty = "No entry is scheduled in the streams that you may read. " + howToSchedule
	q := admin.Query{Match: match, Sort: "scheduled", Desc: true, Count: scheduledStreams + 1}
	l, err := listIn(v, q, v.conn.Streams, func(r admin.Stream) admin.Text { return r.Name })
	lacks(s, &l, nil)
	for i, r := range slices.DeleteFunc(l.Rows, func(r admin.Stream) bool { return r.Scheduled == 0 }) {
		if i == scheduledStreams {
			s.Links = []link{{Text: fmt.Sprintf("These %d streams have the most. The search finds others.", i)}}
			break
		}
		name, count := streamCell(r.Name), number(r.Scheduled)
		name.Href = href("scheduled", "key", string(r.Name))
		if next, _ := v.conn.Schedules(string(r.Name), "", 1); len(next) > 0 { // the stream's own page names an error
			s.row(name, count, token(utc(next[0].DueMS)), text(dueIn(next[0].DueMS)), text(next[0].Repeats()))
		} else {
			s.row(name, count, text("-"), text("-"), text("-"))
		}
	}
	return err
}

// dueIn returns "in 5.0 min", or "now" for an entry that is due.
func dueIn(dueMS int64) string {
	if ms := dueMS - time.Now().UnixMilli(); ms > 0 {
		return "in " + admin.Age(ms)
	}
	return "now"
}

// scheduledPage shows the delayed and the repeating entries of a stream, the next one first.
func scheduledPage(v *view) error {
	key := v.param("key")
	v.Title, v.Above = admin.Text(key).String(), []link{aboveStream}
	info, err := v.conn.Stream(key)
	if err != nil {
		return err
	}
	v.streamTabs(key)
	s := v.add(&section{ID: "scheduled", Head: entryHead("Due", "Repeats"), Empty: "No entry is scheduled. " + howToSchedule})
	s.Head[0].Text, s.Head[1].Text = "Next (UTC)", "Ticket or name"
	list, err := v.conn.Schedules(key, v.param("after"), pageRows+1)
	for i, e := range list {
		if s.full(pageRows) {
			s.Links = []link{{Text: "Later", Href: v.here("after", list[i-1].Ticket)}}
			break
		}
		s.Entries = append(s.Entries, v.scheduledRow(key, &e))
	}
	if n := info.Retention.Scheduled; n > 0 {
		s.Title = admin.Counted(n, "scheduled entry") + ", the next one first"
	}
	return err
}

func (v *view) scheduledRow(key string, e *admin.Scheduled) *entryRow {
	entry := e.Entry()
	which := cmp.Or(string(e.Name), e.Ticket) // a repeating entry gets a new ticket each time
	row := newEntryRow("", &entry, text(dueIn(e.DueMS)), text(e.Repeats()))
	row.Time, row.ID, row.Actions = utc(e.DueMS), admin.Text(which).String(), v.offer(args{"key": key, "which": which}, "cancel")
	for _, f := range e.Facts() {
		if f.Label != "fields" && f.Label != "due" && f.Label != "name" {
			row.Size += "; " + f.Label + " " + f.Value
		}
	}
	return row
}
