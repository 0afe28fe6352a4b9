package console

import (
	"cmp"
	"fmt"
	"strconv"
	"unicode/utf8"

	"millrace/admin"
	"millrace/internal/format/database"
)

// keyType has the words and the commands for one type of key.
type keyType struct {
	title, noun string // of a key, and of its elements
	length      string // the command that counts the elements
	read        string // the command that reads them, as in an action
	ordered     bool   // the elements have indexes, so the key may be a queue
}

// keyTypes has the types by the names that TYPE gives them.
var keyTypes = map[string]keyType{
	"list":   {"list", "element", "LLEN", "LRANGE $key 0 0", true},
	"zset":   {"sorted set", "member", "ZCARD", "ZRANGE $key 0 0", true},
	"hash":   {"hash", "field", "HLEN", "HSCAN $key 0", false},
	"set":    {"set", "member", "SCARD", "SSCAN $key 0", false},
	"string": {"string", "byte", "STRLEN", "GET $key", false},
	"stream": {"stream", "entry", "XLEN", "XRANGE $key - +", false},
}

// noKey is the answer of TYPE for a name without a key.
const noKey = "none"

// key is the key that a request names. The connection of its view is in its database.
type key struct {
	keyType
	v         *view
	db        database.Number
	name      string
	kind      string // as TYPE names it
	count     int64  // of its elements, when it was opened
	readBytes int    // of the elements that this request has read
}

// database returns the database that the address names, and 0 without one.
func (v *view) database() (database.Number, error) {
	n, err := strconv.ParseUint(cmp.Or(v.param("db"), "0"), 10, 8)
	if err != nil || n >= database.Count {
		return 0, admin.Refusal("ERR no such database")
	}
	return database.Number(n), nil
}

// use takes a new connection, which begins in database 0, to db.
func (v *view) use(db database.Number) (err error) {
	if db != 0 {
		_, err = v.conn.Do("SELECT", fmt.Sprint(db))
	}
	return err
}

// openKey finds the key that the address names. It asks for its type unless kind gives one. A missing key has no elements.
func (v *view) openKey(kind string) (k *key, err error) {
	k = &key{v: v, name: v.param("key"), kind: kind}
	if k.db, err = v.database(); err != nil {
		return nil, err
	}
	if err := v.use(k.db); err != nil {
		return nil, err
	}
	if kind == "" {
		reply, err := v.conn.Do("TYPE", k.name)
		if err != nil {
			return nil, err
		}
		k.kind = string(reply.Str)
	}
	if k.keyType = keyTypes[k.kind]; k.length == "" {
		return k, nil
	}
	count, err := v.conn.Do(k.length, k.name)
	k.count = count.Int
	return k, err
}

// args returns the parameters that name k in an address, and some more.
func (k *key) args(more ...string) args {
	a := args{"key": k.name, "db": databaseParam(k.db)}
	for i := 0; i < len(more); i += 2 {
		a[more[i]] = more[i+1]
	}
	return a
}

// databaseParam leaves database 0 out of an address.
func databaseParam(db database.Number) string {
	if db == 0 {
		return ""
	}
	return fmt.Sprint(db)
}

// keyLink returns the link to a key of a type, which may be empty if it is not known.
func keyLink(db database.Number, name, kind string) link {
	l := link{Text: nameText(name), Href: href("key", "key", name, "db", databaseParam(db))}
	switch kind {
	case admin.ListQueue, admin.SortedQueue:
		l.Href = href(kind, "key", name, "db", databaseParam(db))
	case "stream":
		l.Href = href("stream", "key", string(db.Key([]byte(name))))
	}
	return l
}

func (l link) cell() cell { return cell{Text: l.Text, Href: l.Href, Class: "name"} }

// nameChars bounds a name on a page. A key may have 64 KiB.
const nameChars = 200

// nameText returns a name for people to read, shortened to nameChars.
func nameText(name string) string {
	text := admin.Text(name[:min(len(name), utf8.UTFMax*nameChars)])
	if len(text) < len(name) {
		text = wholeRunes(text)
	}
	whole := text.String()
	if shown := fmt.Sprintf("%.*s", nameChars, whole); shown != whole || len(text) < len(name) {
		return shown + "…"
	}
	return whole
}

// above returns the path to the page of k.
func (k *key) above() []link {
	path := []link{{Text: "Keys", Href: href("keys")}}
	if k.ordered {
		path[0] = link{Text: "Queues", Href: href("queues")}
	}
	if k.db != 0 {
		path = append(path, link{Text: fmt.Sprint("Database ", k.db), Href: path[0].Href + "?db=" + fmt.Sprint(k.db)})
	}
	return path
}

// aboveElements returns the path to a page below that of k.
func (k *key) aboveElements() []link { return append(k.above(), keyLink(k.db, k.name, k.kind)) }
