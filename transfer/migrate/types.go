package migrate

import (
	"log/slog"
	"slices"

	"millrace/stream/rdb"
)

// dataTypes has an entry for each type that Millrace has. Strings come last, because they take each key that no other type holds.
var dataTypes = []dataType{
	{name: "stream", handler: streamType{}, hasSettings: true, translates: []string{"XADD", "XTRIM", "XSETID", "XGROUP"}, lines: []string{
		"stream", "partition", "entry", "group", "consumer", "pending", "parked", "retry", "retention", "scheduled", "idempotency", "idempotent",
	}},
	{name: "list", handler: listType{}, lines: []string{"element"}, translates: []string{"LPUSH", "RPUSH", "LPUSHX", "RPUSHX", "LMOVE", "RPOPLPUSH"}},
	{name: "set", handler: sets, lines: []string{"set_member"}},
	{name: "hash", handler: hashes, lines: []string{"field"}},
	{name: "zset", handler: sortedSets, lines: []string{"member"}},
	{name: "string", handler: stringType{}, oneRecord: true, lines: []string{"string"}, translates: []string{"SET", "SETEX", "PSETEX", "GETSET", "MSET", "MSETNX", "MSETEX", "PFMERGE"}},
}

// dataType is all that generic code knows about a type.
type dataType struct {
	handler
	name        string   // as TYPE names it
	lines       []string // the types of its lines in an export; a key begins with the first
	translates  []string // its commands that Millrace has, but that cannot run as the source sends them
	hasSettings bool     // its keys may have settings (settings.go), or be partitioned
	oneRecord   bool     // RESTORE writes one record for a value, so only the size of a command limits it
}

// handler has the functions of a data type. A type embeds noHooks, and so needs only the first group.
type handler interface {
	// holds reports whether the value of k has this type.
	holds(k *rdb.Key) bool
	// encode returns the value of k, which is all in memory, for RESTORE.
	encode(k *rdb.Key) []byte
	// build adds the ordinary commands that make the value of k.
	build(b *builder, k *fileKey)
	// fetch copies a key from the source, and counts it in t. k has its name and deadline, and kind is the name of this type.
	fetch(c *comparer, t *Tally, kind string, k *rdb.Key) error
	// readFacts notes the value that a server has.
	readFacts(f *facts, server *pool, key string, d depth) error
	// compare returns a mismatch unless the target has the value of k.
	compare(im *Import, k *fileKey) error
	// writeLines writes the value of k to an export.
	writeLines(j *lineWriter, k *rdb.Key)
	// checkLine names the fields that one of its lines needs, and reports whether r has them.
	checkLine(r *record) (needs string, has bool)
	// readLine adds a line that has passed checkLine to its key.
	readLine(k *fileKey, r *record) error

	// translate makes the steps for one of the commands in translates. name is in upper case, and keys are the indexes of its keys.
	translate(r *round, name string, args []string, keys []int) error
	// emulate makes the steps for a command of this type that Millrace lacks. It returns false for any other command.
	emulate(r *round, name string, args []string) (bool, error)
	// repeatable reports whether a command is one of this type, and has the same effect when it runs twice in a row.
	repeatable(name string, args []string) bool
	// collect reads a key of Values into memory for encode. It returns false if one RESTORE cannot make the value.
	collect(k *rdb.Key) bool
	// export calls write, which writes k to an export. It counts in t the things that the file cannot hold.
	export(t *Tally, k *rdb.Key, asRDB bool, write func() error) error
	// finish completes a key of an export after its last line. An error names its line.
	finish(k *fileKey) error
	// warnOfEnd logs the signs that an export was cut off within k, its last key.
	warnOfEnd(log *slog.Logger, k *fileKey)
	// beforeLoad sees each key of an export that is about to be loaded.
	beforeLoad(l *linesLoader, k *fileKey) error
	// loadLarge replaces a key of the target with a key of an export that one RESTORE does not make.
	loadLarge(l *linesLoader, k *fileKey) error
}

// noHooks has the optional methods of a handler.
type noHooks struct{}

func (noHooks) translate(*round, string, []string, []int) error               { return nil }
func (noHooks) emulate(*round, string, []string) (bool, error)                { return false, nil }
func (noHooks) repeatable(string, []string) bool                              { return false }
func (noHooks) collect(*rdb.Key) bool                                         { return true }
func (noHooks) export(_ *Tally, _ *rdb.Key, _ bool, write func() error) error { return write() }
func (noHooks) finish(*fileKey) error                                         { return nil }
func (noHooks) warnOfEnd(*slog.Logger, *fileKey)                              {}
func (noHooks) beforeLoad(*linesLoader, *fileKey) error                       { return nil }
func (noHooks) loadLarge(l *linesLoader, k *fileKey) error                    { return l.buildLarge(k, settings{}) }

// findType returns the first type that matches, or nil.
func findType(match func(dataType) bool) *dataType {
	if i := slices.IndexFunc(dataTypes, match); i >= 0 {
		return &dataTypes[i]
	}
	return nil
}

// typeNamed returns the type that TYPE names, or nil if Millrace lacks it.
func typeNamed(kind string) *dataType {
	return findType(func(t dataType) bool { return t.name == kind })
}

// typeOf returns the type of the value of k.
func typeOf(k *rdb.Key) *dataType { return findType(func(t dataType) bool { return t.holds(k) }) }

// typeOfLine returns the type to which a line of an export belongs, or nil.
func typeOfLine(r *record) *dataType {
	return findType(func(t dataType) bool { return slices.Contains(t.lines, r.Type) })
}
