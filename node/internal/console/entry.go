package console

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"millrace/admin"
)

const (
	// maxSearched bounds the entries that a page reads to find the dead letters of one group.
	maxSearched = 900
	// maxShownBytes of HTML end a list of large entries early.
	maxShownBytes = 1 << 20
	// maxEntryBytes and maxEntryFields bound the entry on a page of its own. A larger one is shortened as in a list.
	maxEntryBytes, maxEntryFields = 1 << 20, 10_000
)

// entryRow is an entry as one line, which opens into its fields as JSON. The row of an element has no Time and no ID.
type entryRow struct {
	Time, ID      string
	Cells         []cell // further columns, each with a short text
	Preview, Tree template.HTML
	Decoded       template.HTML // a tree for the part of a job that Tree shows in base64
	Size          string
	Missing       string // says why there are no fields
	Cut           bool   // only the beginning is shown, so it is not offered for copying
	Whole         string // the address of a page that may have more of it
	Open          bool
	Actions       []link // on the line
	Tools         []link // in the opened entry
}

// entryHead returns the headings of a list of entries whose rows have some further cells.
func entryHead(further ...string) []heading {
	return head(slices.Concat([]string{"Time (UTC)", "ID"}, further, []string{"Fields"})...)
}

// newEntryRow returns the row for an entry of the stream key. key is empty if the entry is in no stream.
func newEntryRow(key string, e *admin.Entry, cells ...cell) *entryRow {
	row := rowOf(e, listValues)
	if row.Cells = cells; key != "" {
		page := href("entry", "key", key, "id", e.ID)
		row.Tools = []link{{Text: "Link", Href: page}, downloadLink(key, e.ID)}
		if e.Cut {
			row.Whole = page
		}
	}
	return row
}

// rowOf returns a row without links, in which up to most values have colours.
func rowOf(e *admin.Entry, most int) *entryRow {
	shown := *e
	if e.Cut {
		shown.Fields = withWholeRunes(e.Fields)
	}
	v := entryValue(&shown, most)
	return &entryRow{
		Time: strings.TrimSuffix(strings.Replace(e.Time(), "T", " ", 1), "Z"), ID: e.ID, Preview: v.preview(), Tree: v.tree(), Cut: e.Cut,
		Size: admin.Counted(int64(len(e.Fields)), "field") + ", " + admin.Size(uint64(e.Bytes())),
	}
}

// withWholeRunes applies wholeRunes to the values of shortened fields.
func withWholeRunes(fields [][2]admin.Text) [][2]admin.Text {
	fields = slices.Clone(fields)
	for i, f := range fields {
		fields[i][1] = wholeRunes(f[1])
	}
	return fields
}

// wholeRunes drops the rest of a character from the end of a shortened value, which would otherwise pass for binary.
func wholeRunes(t admin.Text) admin.Text {
	for end := len(t); end > max(len(t)-utf8.UTFMax, hexBytes); end-- {
		if utf8.ValidString(string(t[:end])) {
			return t[:end]
		}
	}
	return t
}

func downloadLink(key, id string) link {
	return link{Text: "Download", Href: href("export", "key", key, "id", id)}
}

func letterHead() []heading { return entryHead("Reason", "Deliveries") }

// letterRow returns the row for a dead letter in the stream dead. Its preview leaves out the fields that the group has added.
func letterRow(dead string, e *admin.Entry) *entryRow {
	n, err := strconv.ParseInt(string(e.Get("_dead-deliveries")), 10, 64)
	if err != nil {
		return newEntryRow(dead, e, text("unknown"), text("-"))
	}
	row := newEntryRow(dead, e, toned(e.Get("_dead-reason").String(), bad), deliveries(n))
	own := slices.DeleteFunc(slices.Clone(e.Fields), func(f [2]admin.Text) bool { return strings.HasPrefix(string(f[0]), "_dead-") })
	row.Preview = rowOf(&admin.Entry{Fields: own, Cut: e.Cut}, listValues).Preview
	return row
}

// deliveries shows how often an entry was delivered. XNACK FATAL replaces that number with the greatest one.
func deliveries(n int64) cell {
	if n == math.MaxInt64 {
		return text("-")
	}
	return text(admin.Number(n))
}

// entryRows fills a list with the entries for which row returns one, from until downwards. If more follow, it
// adds a link with the next ID in the parameter param.
func (v *view) entryRows(s *section, key, until, param string, row func(*admin.Entry) *entryRow) {
	read := 0
	for e, err := range v.conn.Walk(key, until, "-", admin.Page, true) {
		if s.failed(err) {
			return
		}
		if read++; s.full(pageRows) || read > maxSearched {
			s.Links = append(s.Links, link{Text: "Older", Href: v.here(param, e.ID)}, link{Text: fmt.Sprintf("%d entries were read", read-1)})
			return
		}
		if r := row(&e); r != nil {
			s.Entries = append(s.Entries, r)
		}
	}
}

// full reports whether s has the most entries, or maxShownBytes.
func (s *section) full(most int) bool {
	bytes := 0
	for _, row := range s.Entries {
		bytes += len(row.Tree) + len(row.Decoded) + row.linkBytes()
	}
	return len(s.Entries) >= most || bytes > maxShownBytes
}

// linkBytes returns the size of the addresses in a row. Each has the name of the key, which may be long.
func (row *entryRow) linkBytes() (n int) {
	for _, l := range slices.Concat(row.Actions, row.Tools) {
		n += len(l.Href)
	}
	return n
}

// entryPage shows one entry, opened. The script also takes the rest of a shortened entry from here.
func entryPage(v *view) error {
	key, id := v.param("key"), v.param("id")
	v.Title, v.Above = admin.Text(id).String(), []link{aboveStream, streamLink(key)}
	v.conn.Brief = false
	found, err := v.conn.Range(key, id, id, 1)
	if err == nil && len(found) > 0 && (found[0].Bytes() > maxEntryBytes || len(found[0].Fields) > maxEntryFields) {
		v.conn.Brief = true
		found, err = v.conn.Range(key, id, id, 1)
	}
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return admin.Refusal("ERR no such entry: it may have been deleted or trimmed")
	}
	row := rowOf(&found[0], pageValues)
	row.Open, row.Tools = true, append([]link{downloadLink(key, row.ID)}, v.offer(args{"key": key, "id": row.ID}, "delete-entry")...)
	column := readPartitionColumn(v.conn, key)
	row.Cells = column.cells(&found[0])
	v.add(&section{ID: "entry", Head: column.head(), Entries: []*entryRow{row}})
	return nil
}
