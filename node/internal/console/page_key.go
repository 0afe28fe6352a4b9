package console

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/internal/format/job"
	"millrace/internal/format/overdue"
	"millrace/internal/lang/glob"
)

// keyPage shows a key of any type. Lists and sorted sets have addresses of their own, which still work when they are empty.
func keyPage(v *view) error       { return v.showKey("") }
func listPage(v *view) error      { return v.showKey(admin.ListQueue) }
func sortedSetPage(v *view) error { return v.showKey(admin.SortedQueue) }

// showKey shows the elements of a key, beside its figures. kind is the type that the key must have, or empty.
func (v *view) showKey(kind string) error {
	v.Title = nameText(v.param("key"))
	k, err := v.openKey(kind)
	if err != nil {
		return err
	}
	if k.kind == "stream" {
		http.Redirect(v.w, v.r, keyLink(k.db, k.name, k.kind).Href, http.StatusSeeOther)
		return errAnswered
	}
	if v.Above = k.above(); k.kind == noKey {
		return admin.Refusal("ERR no such key: it may have expired, and an empty queue has no key")
	}
	s := &section{ID: "entries"}
	if !v.poll {
		v.add(s)
	}
	v.figures(k)
	switch {
	case v.poll:
		return nil
	case k.count == 0 && k.ordered:
		s.Empty = "The " + k.title + " is empty."
		return nil
	case k.kind == "string":
		reply, err := v.conn.Do("GET", k.name)
		k.showElement(s, &element{data: reply.Str})
		return err
	case k.ordered:
		v.Actions = v.offer(k.args(), "empty-queue")
		return v.browseQueue(s, k)
	}
	cursor := cmp.Or(v.param("cursor"), "0")
	if cursor != "0" {
		s.Links = []link{{Text: "First", Href: v.here("cursor", "")}}
	}
	return v.browseElements(s, k, k.scan(cursor), cursor)
}

// figures adds the sections beside the elements.
func (v *view) figures(k *key) {
	s := v.add(&section{ID: "info", Side: true, Live: true})
	var q *admin.Queue
	if k.ordered {
		q = v.queueOf(s, k)
	}
	s.Facts = []admin.Fact{{Label: "Type", Value: k.title}, {Label: "Length", Value: admin.Counted(k.count, k.noun)}}
	if left, _ := v.conn.Do("PTTL", k.name); left.Int > 0 { // a user without that right does not learn the deadline
		s.Facts = append(s.Facts, admin.Fact{Label: "Expires in", Value: admin.Age(left.Int)})
	}
	if q != nil {
		if k.count == 0 {
			q.OldestMS = 0 // the census may be some seconds behind
		}
		s.Facts = append(s.Facts, []admin.Fact{
			{Label: "Oldest has waited", Value: figures.OldestWait(q)},
			{Label: "Added a second", Value: figures.QueueRate(q.InRate)},
			{Label: "Taken a second", Value: figures.QueueRate(q.OutRate)},
			{Label: "Waiting workers", Value: countText(q.Waiting)},
			{Label: "Leases", Value: countText(q.Leases)},
		}...)
	}
	if k.ordered {
		v.queueTrends(v.add(&section{ID: "trends", Side: true, Live: true}), k)
	}
}

// queueOf returns the census's row for k. Without one it returns nil, and s gets the reason if there is one.
func (v *view) queueOf(s *section, k *key) *admin.Queue {
	if !v.may("MILLRACE", "QUEUES") {
		return nil
	}
	l, err := v.conn.Queues(admin.Query{Match: glob.Narrow(k.name), DB: fmt.Sprint(k.db), Count: admin.MaxCount})
	l.Rows = slices.DeleteFunc(l.Rows, func(q admin.Queue) bool { return string(q.Name) != k.name })
	if !s.failed(err) && (len(l.Rows) == 0 || l.AgeMS > overdue.AfterMS) {
		s.warn(l.Gaps())
	}
	if len(l.Rows) == 0 {
		return nil
	}
	return &l.Rows[0]
}

// browseQueue fills s with the elements of a list or a sorted set from one end on. If the address names no end, it is that of the oldest job.
func (v *view) browseQueue(s *section, k *key) error {
	left, right := link{Text: "Lowest scores"}, link{Text: "Highest scores"}
	var from place
	if k.kind == admin.ListQueue {
		left.Text, right.Text = "Left end", "Right end"
		f, err := k.framework()
		switch {
		case err != nil:
			return err
		case f == nil:
		case f.TakesRight:
			left.Text, right.Text, from.fromRight = "Newest", "Oldest", true
			s.Hint = f.Name + " pushes on the left and takes from the right, so its oldest job has the index -1."
		default:
			left.Text, right.Text = "Oldest", "Newest"
			s.Hint = f.Name + " pushes on the right and takes from the left, so its oldest job has the index 0."
		}
	}
	rightFirst := from.fromRight
	if end := v.param("end"); end != "" {
		from.fromRight = end == "right"
	}
	left.Href, left.Current = v.here("end", "left", "offset", "0"), !from.fromRight
	right.Href, right.Current = v.here("end", "right", "offset", "0"), from.fromRight
	if v.Tabs = []link{left, right}; rightFirst {
		v.Tabs = []link{right, left}
	}
	offset, _ := strconv.ParseInt(v.param("offset"), 10, 48) // anything else is 0, or the bound
	from.offset = max(offset, 0)
	batch := int64(batchElements)
	if v.param("filter") == "" {
		batch = pageRows + 1
	}
	if from.offset > 0 && v.param("filter") == "" {
		s.Links = []link{{Text: "Previous", Href: v.here("offset", fmt.Sprint(max(from.offset-pageRows, 0)))}}
	}
	return v.browseElements(s, k, k.walk(from, batch), "")
}

// framework returns the framework that has filled a list, as its name or its first element tell, or nil.
func (k *key) framework() (*job.Framework, error) {
	if f := job.FrameworkOfIDs(k.name); f != nil {
		return f, nil
	}
	first, err := k.readRange(place{}, 1)
	if len(first) > 0 {
		if j := job.Of(first[0].data); j != nil {
			return j.Framework, nil
		}
	}
	return nil, err
}

// browseElements fills s with the first elements that match the filter of the request. cursor is that of a scan's first reply.
func (v *view) browseElements(s *section, k *key, elements iter.Seq2[*element, error], cursor string) error {
	s.Form = v.search("Show",
		input{Name: "key", Type: "hidden"}, input{Name: "db", Type: "hidden"}, input{Name: "end", Type: "hidden"},
		input{Name: "filter", Label: "With a text", Placeholder: "status=paid", Type: "search"})
	s.Empty = "No " + k.noun + " was found."
	list, filter, seen := elementList{k: k, s: s}, v.param("filter"), 0
	defer list.finish()
	var shown []*element // for each of s.Entries
	defer func() { k.offerDeletions(s.Entries, shown) }()
	for e, err := range elements {
		if err != nil {
			return err
		}
		mayEnd := k.ordered || e.cursor != cursor
		if mayEnd && (s.full(pageRows) || k.exhausted(seen)) {
			next := link{Text: "Next", Href: v.here("offset", fmt.Sprint(e.place.offset))}
			if !k.ordered {
				next.Href = v.here("cursor", e.cursor)
			}
			s.Empty = "No " + k.noun + " was found so far. Next searches on."
			s.Links = append(s.Links, next, link{Text: admin.Number(int64(seen)) + " of " + admin.Counted(k.count, k.noun) + " were read"})
			break
		}
		if seen, cursor = seen+1, e.cursor; e.matches(filter) {
			list.add(e, false)
			shown = append(shown, e)
		}
	}
	return nil
}

// offerDeletions adds to each row the link that deletes its element.
func (k *key) offerDeletions(rows []*entryRow, elements []*element) {
	equals := map[string]int{}
	for _, e := range elements {
		equals[e.digest()]++
	}
	for i, e := range elements {
		rows[i].Tools = append(rows[i].Tools, k.deletion(e, equals[e.digest()])...)
	}
}

// showElement fills s with one opened element.
func (k *key) showElement(s *section, e *element) *entryRow {
	list := elementList{k: k, s: s}
	defer list.finish()
	return list.add(e, true)
}

// elementPage shows one element, opened, or sends its bytes. The script also takes the rest of a shortened element from here.
func elementPage(v *view) error {
	v.Title = "Element"
	k, err := v.openKey("")
	if err != nil {
		return err
	}
	v.Above = k.aboveElements()
	e, err := k.locate(v.params())
	if err != nil {
		return err
	}
	if v.param("download") != "" {
		return v.download("element", e.data)
	}
	row := k.showElement(v.add(&section{ID: "entry"}), e)
	row.Tools = append(row.Tools, k.deletion(e, 1)...)
	return nil
}
