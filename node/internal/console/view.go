package console

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
)

// view is one request, and the page that answers it. page.html shows the exported fields.
type view struct {
	Visit
	User     string // empty before a log-in
	LoggedIn bool   // with a cookie
	Title    string
	Above    []link // the pages that this one is below
	Tabs     []link // the pages beside this one
	Actions  []link
	Error    string
	Sections []*section

	w       http.ResponseWriter
	r       *http.Request
	query   url.Values
	poll    bool // the script asks, and takes only live sections
	door    Door
	stamp   string
	beganUS int64 // names the session, if LoggedIn
	conn    *admin.Conn

	confirmed bool // the user has confirmed the change that conn makes now
}

// section is a part of a page. All its fields but ID are optional.
type section struct {
	ID, Title string
	Side      bool   // it stands in a narrow column beside the earlier ones, or below them on a small screen
	Live      bool   // the script replaces all but Title, Actions and Form every two seconds
	Actions   []link // beside the title
	Form      *form
	Hint      string // a quiet sentence about the content
	Notes     []note
	Code      string // a command
	Tiles     []tile
	Facts     []admin.Fact
	Charts    []chart
	Head      []heading // of Rows or of Entries
	Rows      [][]cell
	Entries   []*entryRow
	Elements  bool         // the Entries are elements of a key
	Empty     string       // stands for a table without rows
	Tail      string       // address of events with further entries
	Search    *searchState // nil unless a search for further entries is unfinished
	Links     []link
}

// The tones of a note, a tile or a cell. Their text always says the same as their colour.
const (
	good    = "good"
	warning = "warning"
	bad     = "bad"
)

type (
	note struct{ Tone, Text string }
	tile struct{ Label, Value, Tone string }
	link struct {
		Text, Href string
		Current    bool
	}
	heading struct {
		Text, Href string
		Class      string // that of its cells, in a list of entries
		Sorted     string // ascending, descending, or empty
		Number     bool
	}
	cell struct {
		Text, Href, Class string
		Label             string // the heading of its column, which a small screen shows in each row
		Links             []link
	}
	form struct {
		Method, Action, Button string
		Danger                 bool
		Inputs                 []input
	}
	input struct {
		Name, Label, Value, Hint, Complete string
		Type                               string // of HTML, or "area"; empty: text
		Placeholder                        string
		Choices                            [][2]string // value and label of each option of a select
	}
)

// unknown stands for a figure that nobody knows. A zero or a dash would say that there is nothing.
const unknown = "unknown"

// These make the kinds of cells: prose, a name in a fixed width, a word that is never broken, and numbers.

func text(v any) cell            { return cell{Text: fmt.Sprint(v)} }
func code(v any) cell            { return cell{Text: fmt.Sprint(v), Class: "code"} }
func token(s string) cell        { return cell{Text: s, Class: "token"} }
func figure(s string) cell       { return cell{Text: s, Class: "number"} }
func number(n int64) cell        { return figure(admin.Number(n)) }
func toned(s, tone string) cell  { return cell{Text: s, Class: tone} }
func short(nodeID string) string { return fmt.Sprintf("%.8s", nodeID) }

// head returns the headings of a table. Those of columns with numbers begin with "#".
func head(names ...string) []heading {
	out := make([]heading, len(names))
	for i, name := range names {
		out[i].Text, out[i].Number = strings.CutPrefix(name, "#")
	}
	return out
}

func (v *view) add(s *section) *section {
	v.Sections = append(v.Sections, s)
	return s
}

// columns are the sections of a page by their place. Main and Side stand beside each other.
type columns struct{ Main, Side, Below []*section }

// Columns places the sections. Those that follow a side section have the whole width below it.
func (v *view) Columns() (c columns) {
	for _, s := range v.Sections {
		switch {
		case s.Side:
			c.Side = append(c.Side, s)
		case c.Side == nil:
			c.Main = append(c.Main, s)
		default:
			c.Below = append(c.Below, s)
		}
	}
	return c
}

// LabelledRows returns the rows, and gives each cell the heading of its column.
func (s *section) LabelledRows() [][]cell {
	for _, row := range s.Rows {
		for i := range min(len(row), len(s.Head)) {
			row[i].Label = s.Head[i].Text
		}
	}
	return s.Rows
}

// LabelledEntries does the same for the further cells of entries, which follow the time and the ID.
func (s *section) LabelledEntries() []*entryRow {
	if s.Elements {
		return s.Entries // their cells need no labels
	}
	for _, row := range s.Entries {
		for i := range min(len(row.Cells), len(s.Head)-2) {
			row.Cells[i].Label = s.Head[2+i].Text
		}
	}
	return s.Entries
}

func (s *section) row(cells ...cell) { s.Rows = append(s.Rows, cells) }

// warn adds a warning, unless text is empty or s has it already.
func (s *section) warn(text string) {
	if text != "" && !slices.Contains(s.Notes, note{warning, text}) {
		s.Notes = append(s.Notes, note{warning, text})
	}
}

// failed shows err in the place of the section's content, and reports whether there is one. The other sections stay.
func (s *section) failed(err error) bool {
	if err != nil {
		s.Empty = ""
		s.warn(sentence(err))
	}
	return err != nil
}

// href returns the address of a page with parameters: name, value, name, value … Values are shown as admin.Text, so
// that any bytes survive a form.
func href(page string, params ...string) string {
	q := url.Values{}
	for p := range slices.Chunk(params, 2) {
		if p[1] != "" {
			q.Set(p[0], admin.Text(p[1]).String())
		}
	}
	return strings.TrimSuffix("/ui/"+page+"?"+q.Encode(), "?")
}

// param returns a parameter of the address.
func (v *view) param(name string) string { return admin.ParseText(v.query.Get(name)) }

// params returns all parameters of the address.
func (v *view) params() args {
	a := args{}
	for name := range v.query {
		a[name] = v.param(name)
	}
	return a
}

// here returns the address of this page with some other parameters.
func (v *view) here(params ...string) string {
	q := maps.Clone(v.query)
	q.Del("done")
	q.Del("reply")
	for p := range slices.Chunk(params, 2) {
		q.Set(p[0], p[1])
	}
	return v.r.URL.Path + "?" + q.Encode()
}

// search returns a form that asks for this page again, with the present values in its inputs.
func (v *view) search(button string, inputs ...input) *form {
	for i := range inputs {
		inputs[i].Value = v.query.Get(inputs[i].Name)
	}
	return &form{Method: "get", Action: v.r.URL.Path, Button: button, Inputs: inputs}
}

// offset returns the number of rows before this page.
func (v *view) offset() int {
	n, _ := strconv.Atoi(v.param("offset")) // anything else is 0
	return min(max(n, 0), admin.MaxOffset)
}

// pager returns links to the pages beside this one, in a list with total rows.
func (v *view) pager(total int) (links []link) {
	at := v.offset()
	if at > 0 {
		links = append(links, link{Text: "Previous", Href: v.here("offset", strconv.Itoa(at-pageRows))})
	}
	if at+pageRows < total && at < admin.MaxOffset {
		links = append(links, link{Text: "Next", Href: v.here("offset", strconv.Itoa(at+pageRows))})
	}
	if at < total {
		links = append(links, link{Text: fmt.Sprintf("%d to %d of %s", at+1, min(at+pageRows, total), admin.Number(int64(total)))})
	}
	return links
}

func (v *view) may(command ...string) bool { return v.door.May(v.User, command) }

// need returns a refusal unless the user may run exactly this command.
func (v *view) need(command ...string) error {
	if len(command) > 1 && command[1] == "" { // may would take the key with the empty name for one that is yet to be named
		command = slices.Concat(command[:1], []string{"\x00"}, command[2:])
	}
	if v.may(command...) {
		return nil
	}
	return admin.Refusal("NOPERM This user may not run " + nameText(strings.Join(command[:min(len(command), 2)], " ")))
}
