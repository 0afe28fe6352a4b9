package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"millrace/admin"
	"millrace/internal/format/database"
)

// maxKeyScans bounds the SCANs of one page. Each looks at about scanKeys keys if it searches, and otherwise at a page of them.
const maxKeyScans, scanKeys = 40, 1000

func keysPage(v *view) error {
	v.Title = "Keys"
	return v.findKeys(v.param("type"))
}

func listsPage(v *view) error {
	v.Title, v.Above = "Lists", []link{{Text: "Keys", Href: href("keys")}}
	return v.findKeys(admin.ListQueue)
}

// databaseInput lets a search choose one database, or all.
func databaseInput() input {
	in := input{Name: "db", Label: "Database", Choices: [][2]string{{"", "all"}}}
	for n := range database.Count {
		in.Choices = append(in.Choices, [2]string{strconv.Itoa(n), strconv.Itoa(n)})
	}
	return in
}

// keySearch fills a table with keys.
type keySearch struct {
	v     *view
	s     *section
	kind  string          // as TYPE names it; empty: all
	db    database.Number // that of the connection
	scans int
}

// findKeys shows the keys whose names match, of one type or of all. It goes through the databases one after the other, within
// maxKeyScans. A key with exactly the typed name comes first, so that it is found among millions too.
func (v *view) findKeys(kind string) error {
	s := v.add(&section{ID: "keys", Head: head("Key", "Type", "#Database", "#Length"), Empty: "No key was found that you may read. An empty queue has no key."})
	types := input{Name: "type", Label: "Type", Choices: [][2]string{{"", "all"}}}
	for _, name := range []string{"list", "zset", "hash", "set", "string", "stream"} {
		types.Choices = append(types.Choices, [2]string{name, keyTypes[name].title})
	}
	s.Form = v.search("Search", input{Name: matchInput.Name, Label: "A name, a part of it, or a pattern with *", Type: "search"}, types, databaseInput())
	s.Form.Action, s.Form.Inputs[1].Value = href("keys"), kind
	first, err := v.database()
	if err != nil {
		return err
	}
	last := first
	if v.param("db") == "" {
		last = database.Count - 1
	} else if first != 0 {
		err = v.need("SELECT", fmt.Sprint(first))
	}
	if err == nil && !v.may("TYPE", "") {
		err = admin.Refusal("NOPERM This user may not run TYPE")
	}
	if err != nil {
		return err
	}
	search, cursor := keySearch{v: v, s: s, kind: kind}, v.param("cursor")
	if name := v.param(matchInput.Name); name != "" && cursor == "" {
		if err := search.each(first, last, func() (bool, error) { return true, search.add([]string{name}) }); err != nil {
			return err
		}
	}
	if in, err := strconv.ParseUint(v.param("in"), 10, 4); err == nil {
		first = database.Number(in)
	}
	return search.each(first, last, func() (goOn bool, err error) {
		goOn, err = search.scan(cmp.Or(cursor, "0"))
		cursor = ""
		return goOn, err
	})
}

// each calls visit in those of some databases that the user may select, until it returns false.
func (f *keySearch) each(first, last database.Number, visit func() (bool, error)) error {
	for db := first; db <= last; db++ {
		if !f.mayEnter(db) {
			continue
		}
		err := f.enter(db)
		if admin.Refused(err, "ERR database") && db > first {
			return nil // the cluster's feature level has only database 0
		}
		if err != nil {
			return err
		}
		if goOn, err := visit(); !goOn || err != nil {
			return err
		}
	}
	return nil
}

func (f *keySearch) mayEnter(db database.Number) bool {
	if db == 0 {
		return f.v.door.MayUseDatabaseZero(f.v.User)
	}
	return f.v.may("SELECT", fmt.Sprint(db))
}

// enter takes the connection to db. A user who may not select database 0 gets back there with a new connection.
func (f *keySearch) enter(db database.Number) (err error) {
	switch {
	case db == f.db:
	case db == 0 && !f.v.may("SELECT", "0"):
		err = f.v.connect(f.v.r.Context())
	default:
		_, err = f.v.conn.Do("SELECT", fmt.Sprint(db))
	}
	if err == nil {
		f.db = db
	}
	return err
}

// scan adds the keys of the present database from a cursor on. If the page is full before their end, it links to the next one, and returns false.
func (f *keySearch) scan(cursor string) (finished bool, err error) {
	v, options := f.v, []string{"COUNT", strconv.Itoa(pageRows)}
	if v.match() != "" || f.kind != "" {
		options = []string{"COUNT", strconv.Itoa(scanKeys), "MATCH", cmp.Or(v.match(), "*")}
	}
	if f.kind != "" {
		options = append(options, "TYPE", f.kind)
	}
	for ; len(f.s.Rows) < pageRows && f.scans < maxKeyScans; f.scans++ {
		reply, err := v.conn.Do(append([]string{"SCAN", cursor}, options...)...)
		if err != nil {
			return false, err
		}
		var names []string
		for _, name := range reply.Elems[1].Elems {
			if string(name.Str) != v.param(matchInput.Name) || len(name.Str) == 0 { // the typed one was shown first
				names = append(names, string(name.Str))
			}
		}
		slices.Sort(names)
		if cursor, err = string(reply.Elems[0].Str), f.add(names); cursor == "0" || err != nil {
			return true, err
		}
	}
	f.s.Links = []link{{Text: "Search more keys", Href: v.here("in", fmt.Sprint(f.db), "cursor", cursor)}}
	f.s.Empty = "No key was found so far."
	return false, nil
}

// add adds the rows for some names in the present database. It leaves out the keys that have gone, and those that the user may not read.
func (f *keySearch) add(names []string) error {
	var questions [][]string
	for _, name := range names {
		questions = append(questions, []string{"TYPE", name})
	}
	types, err := f.ask(questions)
	if err != nil {
		return err
	}
	var kinds []string
	questions = nil
	for i, name := range names {
		t, known := keyTypes[types[i]]
		if known && cmp.Or(f.kind, types[i]) == types[i] && f.v.need(args{"key": name}.words(t.read)...) == nil {
			kinds, questions = append(kinds, types[i]), append(questions, []string{t.length, name})
		}
	}
	lengths, err := f.ask(questions)
	for i, answer := range lengths {
		t, length := keyTypes[kinds[i]], unknown
		if n, err := strconv.ParseInt(answer, 10, 64); err == nil {
			length = admin.Counted(n, t.noun)
		}
		f.s.row(keyLink(f.db, questions[i][1], kinds[i]).cell(), token(t.title), number(int64(f.db)), figure(length))
	}
	return err
}

// ask runs commands with short replies, and returns these as text, or "" for a command that the user may not run.
// A shard that does not answer is an error, so that its keys do not pass for missing.
func (f *keySearch) ask(questions [][]string) ([]string, error) {
	var sent [][]string
	var indexes []int // of sent, in questions
	for i, words := range questions {
		if f.v.need(words...) == nil {
			sent, indexes = append(sent, words), append(indexes, i)
		}
	}
	replies, err := f.v.conn.Pipeline(sent...)
	if err != nil {
		return nil, err
	}
	answers := make([]string, len(questions))
	for i, reply := range replies {
		if refusal := admin.Refusal(reply.Str); reply.IsErr() && admin.Passing(refusal) {
			return nil, refusal
		}
		answers[indexes[i]] = admin.Plain(reply)
	}
	return answers, nil
}
