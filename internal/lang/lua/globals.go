package lua

import (
	"maps"
	"slices"
)

// missingGlobal is the error for the read of a global that does not exist.
const missingGlobal = "Script attempted to access nonexistent global variable '%s'"

// These tables are read-only, and shared by all runs.
var (
	globals            *table // without KEYS, ARGV and _G
	globalsMetatable   *table
	stringMetatable    *table
	level3JSON         *table // takes the place of cjson at feature level 3
	jsonArrayMetatable *table // marks a table that cjson encodes as an array, even if it is empty
)

// init builds the shared tables. Initialisers cannot, because the libraries refer to them.
func init() {
	strings := stringLibrary()
	all := baseLibrary()
	all["string"] = strings
	all["table"] = tableLibrary()
	all["math"] = mathLibrary()
	all["redis"] = redisLibrary()
	all[jsonName] = jsonLibrary().freeze()
	all["cmsgpack"] = msgpackLibrary()
	all["struct"] = structLibrary()
	all["bit"] = bitLibrary()
	globals = all.freeze().asTable()
	level3JSON = level3JSONLibrary().freeze().asTable()
	jsonArrayMetatable = library{jsonArrayMark: trueValue}.freeze().asTable()
	stringMetatable = library{"__index": strings}.freeze().asTable()
	globalsMetatable = library{"__index": nativeValue(indexGlobals)}.freeze().asTable()
}

// A library lists the fields of a shared table.
type library map[string]value

// freeze returns a read-only table whose keys are in alphabetical order.
func (l library) freeze() value {
	t := &table{readOnly: true, index: make(map[value]int32, len(l))}
	for i, name := range slices.Sorted(maps.Keys(l)) {
		t.entries = append(t.entries, entry{stringValue(name), l[name]})
		t.index[stringValue(name)] = int32(i)
	}
	return tableValue(t)
}

// field returns a field of a frozen table, for the compiler.
func (t *table) field(name string) value {
	if i, ok := t.index[stringValue(name)]; ok {
		return t.entries[i].val
	}
	return nilValue
}

// globalTable returns _G. Few scripts use it, so it is built on demand.
func (m *machine) globalTable() value {
	if m.globals == nil {
		t := m.newTable(0, len(globals.entries)+3)
		for _, e := range globals.entries {
			if m.level3 && e.key == stringValue(jsonName) {
				e.val = tableValue(level3JSON)
			}
			t.set(m, e.key, e.val)
		}
		t.set(m, stringValue("KEYS"), m.keys)
		t.set(m, stringValue("ARGV"), m.argv)
		t.set(m, stringValue("_G"), tableValue(t))
		t.meta, t.readOnly = globalsMetatable, true
		m.globals = t
	}
	return tableValue(m.globals)
}

// indexGlobals is the __index of _G.
func indexGlobals(m *machine, a args) {
	m.failf(missingGlobal, m.stringArg(a, 1))
}
