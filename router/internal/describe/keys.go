package describe

import (
	"slices"
	"strings"

	"millrace/internal/protocol/command"
	"millrace/resp"
)

// keySpecs are the key specifications of a command: one for each access in the table. For
// example, COPY reads its first key and overwrites its second one, so it has two.
func keySpecs(cmd *command.Command) []resp.Value {
	k := cmd.Keys
	if k.First == 0 && k.Fixed() {
		return nil
	}
	accesses := strings.Split(k.Access, "; ")
	var out []resp.Value
	for i, access := range accesses {
		search, find := keySearch(k, i, len(accesses))
		out = append(out, resp.Map(
			resp.BulkString("flags"), AccessFlags(access), resp.BulkString("begin_search"), search, resp.BulkString("find_keys"), find))
	}
	return out
}

// keySearch is the place where key specification i of n begins, and the rule for the keys
// from there on.
func keySearch(k command.Keys, i, n int) (begin, find resp.Value) {
	number := func(n int) resp.Value { return resp.Int(int64(n)) }
	text := resp.BulkString
	// With limit 2, the keys are the first half of the words that remain.
	keyRange := func(last, step, limit int) resp.Value {
		return spec("range", text("lastkey"), number(last), text("keystep"), number(step), text("limit"), number(limit))
	}
	switch {
	case k.First > 0 && k.Keyword != "" && i > 0: // one key behind each keyword
		return spec("keyword", text("keyword"), text(k.Keyword), text("startfrom"), number(k.KeywordFrom)), keyRange(0, 1, 0)
	case k.First > 0 && (k.Count == 0 || i == 0):
		last := k.Last
		if n > 1 && (last > 0 || i < n-1) {
			last = 0 // each specification is for one key, but the last may be for all that remain
		} else if last > 0 {
			last -= k.First
		}
		return spec("index", text("index"), number(k.First+i)), keyRange(last, k.Step, 0)
	case k.Keyword != "":
		return spec("keyword", text("keyword"), text(k.Keyword), text("startfrom"), number(k.KeywordFrom)), keyRange(-1, 1, 2)
	}
	return spec("index", text("index"), number(k.Count)),
		spec("keynum", text("keynumidx"), number(0), text("firstkey"), number(1), text("keystep"), number(k.Every))
}

// spec is one half of a key specification: a type, and the fields of that type.
func spec(kind string, pairs ...resp.Value) resp.Value {
	return resp.Map(resp.BulkString("type"), resp.BulkString(kind), resp.BulkString("spec"), resp.Map(pairs...))
}

// AccessFlags are the flags of one access to a key: "RW access update".
func AccessFlags(access string) resp.Value {
	var out []resp.Value
	for w := range strings.FieldsSeq(access) {
		out = append(out, resp.Simple(w))
	}
	return resp.Set(out...)
}

// KeyIndexes returns the places of the keys in argv, as COMMAND GETKEYS finds them.
func KeyIndexes(cmd *command.Command, argv [][]byte) []int {
	if cmd.Keys.Keyword != "" && cmd.Keys.First == 0 {
		return keywordKeys(cmd.Keys, argv)
	}
	return cmd.KeyIndexes(argv)
}

// KeyAccesses returns how argv uses its keys, in their order. The last access is also that of all further keys.
func KeyAccesses(cmd *command.Command, argv [][]byte) []string {
	switch cmd.Name {
	case "set":
		return []string{setAccess(argv)}
	case "delex":
		return []string{delexAccess(argv)}
	}
	return strings.Split(cmd.Keys.Access, "; ")
}

// keywordKeys finds keys by the key specification alone: they follow the first occurrence
// of the keyword. The other words may be wrong.
func keywordKeys(k command.Keys, argv [][]byte) (idx []int) {
	for i := k.KeywordFrom; i < len(argv); i++ {
		if strings.EqualFold(string(argv[i]), k.Keyword) {
			for n := range (len(argv) - i - 1) / 2 {
				idx = append(idx, i+1+n)
			}
			break
		}
	}
	return idx
}

// setAccess is the access of a SET to its key, which depends on the options. The rule is
// that of setGetKeys in redis src/db.c.
func setAccess(argv [][]byte) string {
	mode, access := "OW", ""
	for _, w := range argv[3:] {
		switch {
		case command.IsWord(w, "GET"):
			mode, access = "RW", " access"
		case isCondition(w):
			mode = "RW"
		}
	}
	return mode + access + " update"
}

// delexAccess is the access of a DELEX to its key: with a condition it reads the value. The
// rule is that of delexGetKeys in redis src/db.c.
func delexAccess(argv [][]byte) string {
	if slices.ContainsFunc(argv[2:], isCondition) {
		return "RW delete"
	}
	return "RM delete"
}

// isCondition reports whether a word begins a condition on the old value of a string.
func isCondition(w []byte) bool {
	return command.IsWord(w, "IFEQ") || command.IsWord(w, "IFNE") || command.IsWord(w, "IFDEQ") || command.IsWord(w, "IFDNE")
}
