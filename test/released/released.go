// Package released has a list for each release: the flags, routes, JSON fields and metrics on which scripts for it may rely. Tests
// compare the lists with today's product, so that a later version takes none of them away. tools/apidiff.sh does that for Go names.
//
// A line of a list begins with its kind:
//
//	flag COMMAND --NAME|-LETTER value|switch
//	route METHOD PATH
//	json OUTPUT .PATH TYPE
//	metric NAME TYPE LABEL…
//
// A line never changes. If the next release has already taken it away, it begins with "#", and docs/reference/changes.md names its replacement.
package released

import (
	"cmp"
	"embed"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

//go:embed *.txt
var lists embed.FS

var record = flag.String("record-release", "", "add today's lines to this `file`, the list of a new release")

// Lines returns the lines of a kind, without that word, and for each one a release that has it.
func Lines(t *testing.T, kind string) map[string]string {
	t.Helper()
	lines := make(map[string]string)
	files, _ := fs.Glob(lists, "*.txt") // the pattern is valid
	for _, file := range files {
		list, _ := lists.ReadFile(file) // it is embedded
		for line := range strings.Lines(string(list)) {
			if rest, ok := strings.CutPrefix(line, kind+" "); ok {
				lines[strings.TrimSpace(rest)] = strings.TrimSuffix(file, ".txt")
			}
		}
	}
	if len(lines) == 0 {
		t.Fatalf("no release has a line of the kind %s", kind)
	}
	return lines
}

// Check fails the test for each released line of a kind that today lacks.
func Check(t *testing.T, kind string, today []string) {
	t.Helper()
	today = slices.Compact(slices.Sorted(slices.Values(today)))
	if *record != "" {
		list, _ := os.ReadFile(*record) // the first kind finds no file
		for _, line := range today {
			list = fmt.Appendln(list, kind, line)
		}
		if err := os.WriteFile(*record, list, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	lines := Lines(t, kind)
	for _, line := range slices.Sorted(maps.Keys(lines)) {
		if _, ok := slices.BinarySearch(today, line); !ok {
			t.Errorf("the release %s has the %s %q, and this version does not", lines[line], kind, line)
		}
	}
}

// hasTags reports whether t is a struct whose tags describe its JSON. It may still write some values itself.
func hasTags(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Tag.Get("json") != ""
}

// Fields returns a line for each value in the JSON of a type, such as "status .nodes[].id string" for the path "status ".
func Fields(path string, t reflect.Type) (lines []string) {
	if t.Kind() == reflect.Pointer {
		return Fields(path, t.Elem())
	}
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if _, ok := reflect.PointerTo(t).MethodByName(method); ok && !hasTags(t) {
			return []string{path + " marshaled"}
		}
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return Fields(path+"[]", t.Elem())
	case reflect.Map:
		return Fields(path+".*", t.Elem())
	case reflect.String, reflect.Bool, reflect.Interface:
		return []string{path + " " + t.Kind().String()}
	case reflect.Struct:
		for f := range t.Fields() {
			switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
			case f.Anonymous && name == "":
				lines = append(lines, Fields(path, f.Type)...)
			case f.IsExported() && name != "-":
				lines = append(lines, Fields(path+"."+cmp.Or(name, f.Name), f.Type)...)
			}
		}
		return lines
	}
	return []string{path + " number"}
}
