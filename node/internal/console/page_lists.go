package console

import (
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/admin/figures"
)

var matchInput = input{Name: "match", Label: "Part of a stream's name, or a pattern with *", Type: "search"}

// match returns the pattern for the text in matchInput.
func (v *view) match() string {
	typed := v.param(matchInput.Name)
	if typed == "" || strings.Contains(typed, "*") {
		return typed
	}
	return "*" + admin.Literal(typed) + "*"
}

// listing adds the section for a list of the census, and returns the query of the request. sorts has the word of SORT for each column,
// and usual is the one for a request that names none.
func (v *view) listing(usual string, columns []string, sorts ...string) (*section, admin.Query) {
	q := admin.Query{Match: v.match(), Sort: v.param("sort"), Desc: v.param("desc") == "true", Offset: v.offset(), Count: pageRows}
	if q.Sort == "" {
		q.Sort, q.Desc = usual, q.Desc || usual != "name"
	}
	s := v.add(&section{ID: "list", Live: true, Head: head(columns...), Empty: "Nothing was found that you may read."})
	s.Form = v.search("Search",
		matchInput,
		input{Name: "sort", Type: "hidden"},
		input{Name: "desc", Type: "hidden"})
	for i, by := range sorts {
		desc := by != "name"
		if by == q.Sort {
			s.Head[i].Sorted, desc = "ascending", !q.Desc // a second click turns the order round
			if q.Desc {
				s.Head[i].Sorted = "descending"
			}
		}
		if by != "" {
			s.Head[i].Href = v.here("sort", by, "desc", strconv.FormatBool(desc), "offset", "0")
		}
	}
	return s, q
}

// endListing adds the pager of a list, and says how old it is and which rows it lacks.
func endListing[T any](v *view, s *section, l *admin.Listing[T]) {
	lacks(s, l, nil)
	s.Links = v.pager(l.Total)
	s.sayAge(l.AgeMS)
}

func (s *section) sayAge(ms int64) {
	if ms > 2000 {
		s.Links = append(s.Links, link{Text: "counted " + admin.Age(ms) + " ago"})
	}
}

// lacks lets s say which rows a list lacks, or that it has failed with err. Then s does not claim that there is nothing.
func lacks[T any](s *section, l *admin.Listing[T], err error) {
	s.failed(err)
	if s.warn(l.Gaps()); len(l.Missing) > 0 || l.LeftOut > 0 {
		s.Empty = ""
	}
}

func streamsPage(v *view) error {
	v.Title, v.Actions = "Streams", v.offer(args{}, "new-stream")
	columns := []string{"Stream", "#Entries", "#Size", "#Added/s", "#Groups", "#Most lag", "#Pending", "#Oldest pending"}
	s, q := v.listing("name", columns, "name", "entries", "bytes", "rate", "groups", "lag", "pending", "age")
	l, err := v.conn.Streams(q)
	const afterSize = 3
	tiered := admin.AnyCold(l.Rows)
	if tiered {
		s.Head = slices.Insert(s.Head, afterSize, head("#Local", "#Cold")...)
	}
	for _, r := range l.Rows {
		cells := []cell{
			streamCell(r.Name), number(r.Entries), size(r.Bytes), figure(figures.StreamRate(&r)),
			number(r.Groups), number(r.Lag), number(r.Pending), figure(admin.Age(r.OldestPendingMS)),
		}
		if tiered {
			cells = slices.Insert(cells, afterSize, size(r.LocalBytes()), size(r.ColdBytes))
		}
		s.row(cells...)
	}
	endListing(v, s, &l)
	return err
}

func groupsPage(v *view) error {
	v.Title = "Groups"
	s, q := v.listing("name", groupColumns, "name", "", "state", "consumers", "lag", "lag-age", "pending", "age", "depth")
	l, err := v.conn.Groups(q)
	s.groupRows(l.Rows)
	endListing(v, s, &l)
	return err
}

func size(bytes int64) cell { return figure(admin.Size(uint64(bytes))) }

func streamCell(name admin.Text) cell {
	return cell{Text: name.String(), Href: href("stream", "key", string(name)), Class: "name"}
}

func groupCell(g *admin.Group) cell {
	return cell{Text: g.Name.String(), Href: href("group", "key", string(g.Stream), "group", string(g.Name)), Class: "name"}
}

func stateCell(g *admin.Group) cell { return toned(figures.GroupState(g), stateTone(g)) }

func stateTone(g *admin.Group) string {
	if figures.IsStuck(g) {
		return bad
	}
	return ""
}

var groupColumns = []string{"Stream", "Group", "State", "#Consumers", "#Lag", "#Lag age", "#Pending", "#Oldest pending", "#Dead letters"}

func (s *section) groupRows(groups []admin.Group) {
	for _, g := range groups {
		s.row(streamCell(g.Stream), groupCell(&g), stateCell(&g),
			number(g.Consumers), figure(g.LagText()), figure(g.LagAgeText()), number(g.Pending), figure(admin.Age(g.OldestPendingMS)), deadCell(&g))
	}
}

// deadCell shows how many dead letters wait now, and leads to them.
func deadCell(g *admin.Group) cell {
	c := figure(g.DeadText())
	if g.DeadDepth > 0 {
		c.Href = href("dead", "key", string(g.Stream), "group", string(g.Name))
	}
	return c
}
