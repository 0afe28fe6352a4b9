package console

import (
	"cmp"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/internal/format/database"
)

// queueRow is a job queue or a group in a table of both, with the values by which that sorts.
type queueRow struct {
	name         string
	depth, ageMS int64
	cells        []cell
}

var queueColumns = []string{"Queue", "Type", "#Database", "#Depth", "#Oldest", "#In/s", "#Out/s", "#Waiting workers", "#Pending"}

// countText returns a number that may be admin.Unknown for people to read.
func countText(n int64) string {
	if n == admin.Unknown {
		return unknown
	}
	return admin.Number(n)
}

func jobQueueRow(q *admin.Queue) queueRow {
	name := keyLink(database.Number(q.DB), string(q.Name), q.Type).cell()
	return queueRow{string(q.Name), q.Depth, q.OldestMS, []cell{
		name, token(keyTypes[q.Type].title), number(int64(q.DB)), figure(countText(q.Depth)), figure(figures.OldestWait(q)),
		figure(figures.QueueRate(q.InRate)), figure(figures.QueueRate(q.OutRate)), figure(countText(q.Waiting)), figure(countText(q.Leases)),
	}}
}

// groupQueueRow returns the row for a group. Its depth is its lag. The census has no rates for it, and knows only the age of its pending entries.
func groupQueueRow(g *admin.Group) queueRow {
	db := database.Of([]byte(g.Stream))
	stream, name, oldest := string(db.Name([]byte(g.Stream))), groupCell(g), figure("")
	name.Text = nameText(stream) + " / " + nameText(string(g.Name))
	if g.OldestPendingMS > 0 {
		oldest.Text = admin.Age(g.OldestPendingMS) + " pending"
	}
	return queueRow{stream, g.Lag, g.OldestPendingMS, []cell{
		name, token("group"), number(int64(db)), figure(g.LagText()), oldest, figure(""), figure(""), figure(admin.Counted(g.Consumers, "consumer")), number(g.Pending),
	}}
}

// queueOrder is an order that both lists of the census have.
type queueOrder struct {
	ofGroups string // its word for MILLRACE GROUPS
	compare  func(a, b *queueRow) int
}

// queueOrders has the orders by their words for MILLRACE QUEUES.
var queueOrders = map[string]queueOrder{
	"name":  {"name", func(a, b *queueRow) int { return strings.Compare(a.name, b.name) }},
	"depth": {"lag", func(a, b *queueRow) int { return cmp.Compare(a.depth, b.depth) }},
	"age":   {"age", func(a, b *queueRow) int { return cmp.Compare(a.ageMS, b.ageMS) }},
}

// merge interleaves two sorted lists. Each keeps its own order, so that the next page begins where this one ends.
func (o queueOrder) merge(a, b []queueRow, desc bool) (out []queueRow) {
	for len(a) > 0 && len(b) > 0 {
		if c := o.compare(&a[0], &b[0]); c == 0 || c > 0 == desc {
			out, a = append(out, a[0]), a[1:]
		} else {
			out, b = append(out, b[0]), b[1:]
		}
	}
	return slices.Concat(out, a, b)
}

// allQueues adds the table of groups, lists and sorted sets. If one of the two lists fails, it still shows the other.
func (v *view) allQueues() error {
	s, q := v.listing("depth", queueColumns, "name", "", "", "depth", "age")
	s.Form.Inputs[0].Label = "Part of a name, or a pattern with *"
	s.Form.Inputs = append(s.Form.Inputs, v.search("", databaseInput()).Inputs...)
	s.Empty = "No group, list or sorted set that you may read was found."
	order, ok := queueOrders[q.Sort]
	_, err := v.database()
	if !ok || err != nil {
		return cmp.Or[error](err, admin.Refusal("ERR no such order"))
	}
	offset := min(q.Offset, admin.MaxCount-pageRows)
	q.Offset, q.Count, q.DB = 0, offset+pageRows, v.param("db")
	queues, err := v.conn.Queues(q)
	lacks(s, &queues, err)
	var ofJobs, ofGroups []queueRow
	for _, r := range queues.Rows {
		ofJobs = append(ofJobs, jobQueueRow(&r))
	}
	q.Sort = order.ofGroups
	groups, err := v.groupsIn(q)
	lacks(s, &groups, err)
	for _, g := range groups.Rows {
		ofGroups = append(ofGroups, groupQueueRow(&g))
	}
	rows := order.merge(ofJobs, ofGroups, q.Desc)
	for _, r := range rows[min(offset, len(rows)):min(q.Count, len(rows))] {
		s.row(r.cells...)
	}
	total := queues.Total + groups.Total
	if s.Links = v.pager(min(total, admin.MaxCount)); total > admin.MaxCount {
		s.Links = append(s.Links, link{Text: "The search finds the rest of " + admin.Number(int64(total)) + "."})
	}
	s.sayAge(max(queues.AgeMS, groups.AgeMS))
	return nil
}

// groupsIn lists the groups in the database that the address names, or in all.
func (v *view) groupsIn(q admin.Query) (admin.Listing[admin.Group], error) {
	return listIn(v, q, v.conn.Groups, func(g admin.Group) admin.Text { return g.Stream })
}

// listIn runs MILLRACE GROUPS or STREAMS for the database that the address names, or for all. These commands know the
// database of a stream only by the prefix of its name.
func listIn[T any](v *view, q admin.Query, list func(admin.Query) (admin.Listing[T], error), stream func(T) admin.Text) (l admin.Listing[T], err error) {
	db, err := v.database()
	if err != nil {
		return l, err
	}
	q.DB, q.Match = "", admin.Literal(string(db.Key(nil)))+cmp.Or(q.Match, "*")
	if v.param("db") == "" || db != 0 {
		return list(q)
	}
	count := q.Count
	q.Count = admin.MaxCount // no pattern leaves out the other databases
	l, err = list(q)
	own := slices.DeleteFunc(l.Rows, func(row T) bool { return database.Of([]byte(stream(row))) != 0 })
	l.Rows, l.Total = own[:min(len(own), count)], len(own)
	return l, err
}

// overviewQueues is the number of the deepest queues on the overview, and that of the longest-waiting ones.
const overviewQueues = 5

// searchedQueues is the number of queues in each of these orders among which the overview looks for stuck ones.
const searchedQueues = 100

// busiestQueues fills s with the deepest job queues, and then with those whose oldest elements have waited longest.
// It returns all queues that it has read.
func (v *view) busiestQueues(s *section) (read []admin.Queue) {
	s.Head, s.Empty = head(queueColumns...), "There are no lists or sorted sets that you may read."
	var shown []admin.Queue
	for _, by := range []string{"depth", "age"} {
		l, err := v.conn.Queues(admin.Query{Sort: by, Desc: true, Count: searchedQueues})
		if lacks(s, &l, err); err != nil {
			return read
		}
		for i, q := range l.Rows {
			same := func(o admin.Queue) bool { return o.DB == q.DB && o.Name == q.Name }
			if !slices.ContainsFunc(read, same) {
				read = append(read, q)
			}
			if i < overviewQueues && !slices.ContainsFunc(shown, same) && (by == "depth" || q.OldestMS > 0) {
				shown = append(shown, q)
				s.row(jobQueueRow(&q).cells...)
			}
		}
	}
	return read
}
