package console

import (
	"bytes"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/format/job"
)

// rowBytes of an element are in a list of them. Its own page has maxEntryBytes.
const rowBytes = 8 << 10

// elementList is a section of elements while it is filled. It gets a column for the names of jobs only if a row has one.
type elementList struct {
	k      *key
	s      *section
	titles []string // for each row
	times  bool     // a score is shown as a time
}

// add adds the row for e. If whole is set, it is opened, and shows as much as one page may.
func (l *elementList) add(e *element, whole bool) *entryRow {
	k, j := l.k, job.Of(e.data)
	row, title := elementRow(e.data, j, whole), ""
	if j != nil {
		title = j.Title
	}
	switch k.kind {
	case admin.ListQueue:
		row.Cells = []cell{{Text: admin.Number(e.place.index()), Class: "index"}}
	case admin.SortedQueue:
		row.Cells = []cell{{Text: e.score, Class: "score"}}
		if t, ok := job.TimeOf(e.score); ok {
			row.Cells[0].Text, l.times = t.Format(time.DateTime), true
			row.Size += "; score " + e.score + ", " + fromNow(t)
		}
	case "hash":
		row.Cells = []cell{{Text: nameText(string(e.field)), Class: "field"}}
	}
	if f := job.FrameworkOfIDs(k.name); f != nil && k.ordered && len(e.data) <= nameChars {
		hash := f.HashOf(k.name, e.data)
		if k.v.may("HSCAN", hash, "0") {
			row.Actions, title = []link{{Text: "Job", Href: keyLink(k.db, hash, "hash").Href}}, k.titleIn(hash, f.TitleField)
		}
	}
	page := href("element", k.address(e).params()...)
	if row.Tools = []link{{Text: "Download", Href: page + "&download=true"}}; !whole {
		row.Tools = append([]link{{Text: "Link", Href: page}}, row.Tools...)
		if row.Cut {
			row.Whole = page
		}
	}
	l.s.Entries, l.titles = append(l.s.Entries, row), append(l.titles, title)
	return row
}

// titleIn returns a field of a job's hash, or "" if it cannot be read.
func (k *key) titleIn(hash, field string) string {
	if k.readBytes > maxElementBytes {
		return ""
	}
	reply, _ := k.v.conn.Do("HGET", hash, field)
	k.readBytes += len(reply.Str)
	return string(reply.Str[:min(len(reply.Str), rowBytes)])
}

// finish sets the headings, which depend on the rows.
func (l *elementList) finish() {
	var columns []heading
	last := "Value"
	switch l.k.kind {
	case admin.ListQueue:
		columns, last = []heading{{Text: "Index", Class: "index"}}, "Element"
	case admin.SortedQueue:
		columns, last = []heading{{Text: "Score", Class: "score"}}, "Member"
		if l.times {
			columns[0].Text = "Score (UTC)"
		}
	case "hash":
		columns = []heading{{Text: "Field", Class: "field"}}
	case "set":
		last = "Member"
	}
	if strings.Join(l.titles, "") != "" {
		columns = append(columns, heading{Text: "Job", Class: "job"})
		for i, row := range l.s.Entries {
			title := cell{Class: "job"}
			if l.titles[i] != "" {
				title.Text = nameText(l.titles[i])
			}
			row.Cells = append(row.Cells, title)
		}
	}
	l.s.Head, l.s.Elements = append(columns, heading{Text: last}), true
}

// fromNow returns "in 5.0 min" or "5.0 min ago".
func fromNow(t time.Time) string {
	ms := time.Until(t).Milliseconds()
	if ms > 0 {
		return "in " + admin.Age(ms)
	}
	return admin.Age(max(-ms, 1)) + " ago"
}

// elementRow returns the row for the bytes of an element, without cells and links. j is the job in them, or nil.
func elementRow(data []byte, j *job.Job, whole bool) *entryRow {
	mostBytes, most := rowBytes, listValues
	if whole {
		mostBytes, most = maxEntryBytes, pageValues
	}
	row := &entryRow{Size: admin.Size(uint64(len(data))), Open: whole, Cut: len(data) > mostBytes}
	v := beginningOf(data, mostBytes, most)
	row.Tree = v.tree()
	line := v
	if v.text != "{}" || v.members == nil {
		line = value{members: []value{v}}
	}
	if j != nil {
		line.members = nil
		for _, pair := range j.Gist {
			m := beginningOf([]byte(pair[1]), rowBytes, listValues)
			if !nests(pair[1]) && len(pair[1]) <= rowBytes && m.note == "" {
				m.text = pair[1] // it is JSON already
			}
			m.key = quote(pair[0])
			line.members = append(line.members, m)
		}
	}
	if j != nil && j.Body != nil && !row.Cut {
		body := beginningOf(j.Body, mostBytes, most)
		row.Decoded = body.tree()
	}
	row.Preview = line.preview()
	return row
}

// beginningOf returns the first mostBytes of data as a value, with up to most values unfolded.
func beginningOf(data []byte, mostBytes, most int) value {
	if len(data) > mostBytes {
		data = []byte(wholeRunes(admin.Text(data[:mostBytes])))
	}
	return valueOf(data, &most)
}

// matches reports whether filter is a part of e or of the arguments that Celery has encoded in it.
// As with entries, status=paid also finds {"status": "paid"}.
func (e *element) matches(filter string) bool {
	if filter == "" || bytes.Contains(e.field, []byte(filter)) || textMatches(e.data, filter) {
		return true
	}
	j := job.Of(e.data)
	return j != nil && textMatches(j.Body, filter)
}

func textMatches(data []byte, filter string) bool {
	if bytes.Contains(data, []byte(filter)) {
		return true
	}
	name, want, pair := strings.Cut(filter, "=")
	if !pair || len(data) > maxEntryBytes || !bytes.Contains(data, []byte(quote(name))) || !bytes.Contains(data, []byte(want)) {
		return false
	}
	v := beginningOf(data, maxEntryBytes, pageValues)
	return v.has(quote(name), want)
}
