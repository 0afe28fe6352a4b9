package console

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"millrace/admin"
)

const (
	// maxListScans bounds the SCANs of one page of lists, each of which looks at about scanCount keys.
	maxListScans, scanCount = 20, 1000
	// elementChars is the length of the part of an element that a page shows.
	elementChars = 400
	// databases is the number of databases, with database 0.
	databases = 16
)

// selectDatabase switches to the database that the address names, and returns its number. Without one, the connection stays where it began.
func (v *view) selectDatabase() (db string, err error) {
	if db = v.param("db"); db != "" {
		_, err = v.conn.Do("SELECT", db)
	}
	return db, err
}

// listsPage shows the keys of the type list with their lengths, because job frameworks keep their queues in them.
func listsPage(v *view) error {
	v.Title = "Lists"
	choices := [][2]string{{"", "default"}}
	for n := range databases {
		choices = append(choices, [2]string{strconv.Itoa(n), strconv.Itoa(n)})
	}
	s := v.add(&section{ID: "lists", Live: true, Head: head("List", "#Elements"), Empty: "No list was found in this database. An empty queue has no key."})
	s.Form = v.search("Search", input{Name: matchInput.Name, Label: "Part of a list's name, or a pattern with *", Type: "search"},
		input{Name: "db", Label: "Database", Choices: choices})
	db, err := v.selectDatabase()
	if err != nil {
		return err
	}
	names, next, err := v.scanLists(cmp.Or(v.param("cursor"), "0"))
	if err != nil {
		return err
	}
	if next != "0" {
		s.Links, s.Empty = []link{{Text: "Search more keys", Href: v.here("cursor", next)}}, "No list was found among the keys so far."
	}
	questions := make([][]string, len(names))
	for i, name := range names {
		questions[i] = []string{"LLEN", name}
	}
	lengths, err := v.conn.Pipeline(questions...)
	for i := 0; err == nil && i < len(names); i++ {
		if lengths[i].Int > 0 { // otherwise it has gone, or the user may not read it
			s.row(cell{Text: admin.Text(names[i]).String(), Href: href("list", "key", names[i], "db", db), Class: "name"}, number(lengths[i].Int))
		}
	}
	if err == nil {
		s.Links = append(s.Links, v.otherDatabases(db)...)
	}
	return err
}

var keyspaceLine = regexp.MustCompile(`(?m)^db(\d+):keys=(\d+)`)

// otherDatabases returns links to the numbered databases with keys, except shown. It leaves the connection in database 1, whose INFO
// covers all shards. A user who may not ask, or a cluster without databases, gets no links.
func (v *view) otherDatabases(shown string) (links []link) {
	if !v.may("SELECT", "1") || !v.may("INFO") {
		return nil
	}
	replies, err := v.conn.Pipeline([]string{"SELECT", "1"}, []string{"INFO", "keyspace"})
	if err != nil {
		return nil
	}
	for _, m := range keyspaceLine.FindAllStringSubmatch(string(replies[1].Str), -1) {
		if keys, _ := strconv.ParseInt(m[2], 10, 64); m[1] != "0" && m[1] != shown {
			links = append(links, link{Text: "Database " + m[1] + " has " + admin.Counted(keys, "key"), Href: href("lists", "db", m[1])})
		}
	}
	return links
}

// scanLists returns the sorted names of some lists from a cursor on, and the cursor for more.
func (v *view) scanLists(cursor string) (names []string, next string, err error) {
	for range maxListScans {
		reply, err := v.conn.Do("SCAN", cursor, "MATCH", cmp.Or(v.match(), "*"), "COUNT", strconv.Itoa(scanCount), "TYPE", "list")
		if err != nil {
			return nil, "", err
		}
		for _, name := range reply.Elems[1].Elems {
			names = append(names, string(name.Str))
		}
		if cursor = string(reply.Elems[0].Str); cursor == "0" || len(names) >= pageRows {
			break
		}
	}
	slices.Sort(names)
	return names, cursor, nil
}

// listPage shows the elements of a list from left to right. It asks for one at a time, because each may have megabytes.
func listPage(v *view) error {
	key := v.param("key")
	db, err := v.selectDatabase()
	v.Title, v.Above = admin.Text(key).String(), []link{{Text: "Lists", Href: href("lists")}}
	if err != nil {
		return err
	}
	if db != "" {
		v.Above = append(v.Above, link{Text: "Database " + db, Href: href("lists", "db", db)})
	}
	length, err := v.conn.Do("LLEN", key)
	if err != nil {
		return err
	}
	s := v.add(&section{ID: "elements", Title: admin.Counted(length.Int, "element") + ", from left to right", Head: head("#Index", "#Size", "Element")})
	s.Empty, s.Links = "The list has no elements here.", v.pager(int(length.Int))
	for i := v.offset(); i < min(v.offset()+pageRows, int(length.Int)); i++ {
		element, err := v.conn.Do("LINDEX", key, strconv.Itoa(i))
		if err != nil || element.IsNull() {
			return err
		}
		s.row(number(int64(i)), size(int64(len(element.Str))), code(beginningOf(element.Str)))
	}
	return nil
}

// beginningOf returns an element as text, shortened to elementChars.
func beginningOf(element []byte) string {
	whole := admin.Text(element).String()
	if shown := fmt.Sprintf("%.*s", elementChars, whole); shown != whole {
		return shown + "…"
	}
	return whole
}
