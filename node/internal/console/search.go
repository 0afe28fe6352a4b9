package console

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
)

// A search takes as many requests as it needs, so that the node keeps nothing of it. Each request searches for searchFor, and
// its page has a link that goes on from there. The script follows these links, and adds their rows to the list.
const (
	searchFor = 400 * time.Millisecond
	// searchHeader marks such a request of the script. Its value is the number of rows that the list has so far.
	searchHeader = "Millrace-Search"
)

func (v *view) continuesSearch() bool { return v.r.Header.Get(searchHeader) != "" }

// searchState says how far an unfinished search has come.
type searchState struct {
	Percent    int
	Text, Href string
	Trouble    string // the error that has interrupted it
	// Next tells the script what to do: go "on", "retry" after a pause, or "halt" until the user asks.
	Next string
}

// browser lists the entries of a stream, the newest first. It reads with XREVRANGE and XREAD, so that no group notices.
type browser struct {
	v      *view
	s      *section
	key    string
	info   *admin.StreamInfo
	column partitionColumn
}

// fill adds the form and the entries that it asks for.
func (b *browser) fill() {
	v, s := b.v, b.s
	s.Form = v.search("Show",
		input{Name: "key", Type: "hidden"},
		input{Name: "filter", Label: "With a text", Placeholder: "status=paid", Type: "search"},
		input{Name: "expression", Label: "Filter", Placeholder: admin.FilterExample, Type: "search"},
		input{Name: "until", Label: "Up to", Placeholder: "an ID, a time, or 15m"})
	text, filter := v.param("filter"), strings.TrimSpace(v.query.Get("expression"))
	until := "+"
	if place := v.param("until"); place != "" {
		var err error
		if until, err = v.conn.PlaceIn(b.key, place, time.Now()); s.failed(err) {
			return
		}
		if !v.continuesSearch() {
			s.Links = []link{{Text: "Newest", Href: v.here("until", "")}}
		}
	}
	if filter != "" {
		s.Empty = "No entries were found. The filter also passes over an entry on which it fails, as int(f.total) does on 2.50."
	}
	if filter != "" && !v.continuesSearch() {
		if err := v.conn.CheckFilter(b.key, filter); s.failed(err) {
			return
		}
	}
	if text == "" && filter == "" {
		v.entryRows(s, b.key, until, "until", b.row)
		return
	}
	b.search(v.conn.Search(b.key, until, filter), text)
}

func (b *browser) row(e *admin.Entry) *entryRow {
	row := newEntryRow(b.key, e, b.column.cells(e)...)
	row.Tools = append(row.Tools, b.v.offer(args{"key": b.key, "id": e.ID}, "delete-entry")...)
	return row
}

// search adds the entries of a search that have a text, until the list is full or the time of this request is over.
func (b *browser) search(search *admin.Search, text string) {
	shown, _ := strconv.Atoi(b.v.r.Header.Get(searchHeader)) // 0 for the page itself
	room := pageRows - min(max(shown, 0), pageRows)
	for began := time.Now(); ; {
		entries, err := search.Step()
		for _, e := range entries {
			switch {
			case b.s.full(room):
				b.older(e.ID)
				return
			case matches(&e, text):
				b.s.Entries = append(b.s.Entries, b.row(&e))
			case e.Cut:
				b.s.warn("Of large entries, only the beginning was searched for the text.")
			}
		}
		switch {
		case search.Done():
			return
		case b.s.full(room):
			b.older(search.Until)
			return
		case err != nil || time.Since(began) >= searchFor:
			b.interrupt(search.Until, err)
			return
		}
	}
}

// older links the page that begins at an ID.
func (b *browser) older(until string) {
	b.s.Links = append(b.s.Links, link{Text: "Older", Href: b.v.here("until", until)})
}

// interrupt leaves the IDs up to until to the next request. err is nil if only the time is over.
func (b *browser) interrupt(until string, err error) {
	state := &searchState{Text: "Nothing was searched yet.", Href: b.v.here(), Next: "on"}
	if until != "+" {
		state.Percent = 100 - admin.PercentAt(b.info.FirstID, until, b.info.LastID)
		state.Text, state.Href = "Searched back to "+admin.Whereabouts(until)+".", b.v.here("until", until)
	}
	if err != nil {
		state.Trouble, state.Next = sentence(err), "halt"
	}
	if admin.Passing(err) {
		state.Next = "retry"
	}
	b.s.Search = state
}

// matches reports whether filter is a part of the fields of e, written as name=value. Such a filter also finds a
// member of JSON in a field: status=paid finds {"status": "paid"}.
func matches(e *admin.Entry, filter string) bool {
	if filter == "" || strings.Contains(e.Summary(), filter) {
		return true
	}
	name, want, pair := strings.Cut(filter, "=")
	if !pair {
		return slices.ContainsFunc(e.Fields, func(f [2]admin.Text) bool { return strings.Contains(string(f[1]), filter) })
	}
	key := quote(name)
	var named admin.Entry // only these fields are worth parsing
	for _, f := range e.Fields {
		isNamed := string(f[0]) == name || f[0].String() == name
		if isNamed || strings.Contains(string(f[1]), key) {
			named.Fields = append(named.Fields, f)
		}
	}
	root := entryValue(&named, pageValues)
	return root.has(key, want)
}
