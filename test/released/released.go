package released

import (
	_ "embed" // for names.txt
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

//go:embed names.txt
var list string

var record = flag.String("record-release", "", "add today's names to this `file`, the list of a new release")

// Lines returns the released names of a kind, without that word.
func Lines(t *testing.T, kind string) (names []string) {
	t.Helper()
	for line := range strings.Lines(list) {
		if rest, ok := strings.CutPrefix(line, kind+" "); ok {
			names = append(names, unpack(strings.TrimSpace(rest))...)
		}
	}
	if len(names) == 0 {
		t.Fatalf("the list has no name of the kind %s", kind)
	}
	return names
}

// Check fails the test for each released name of a kind that today lacks.
func Check(t *testing.T, kind string, today []string) {
	t.Helper()
	today = slices.Compact(slices.Sorted(slices.Values(today)))
	if *record != "" {
		text, _ := os.ReadFile(*record) // the first kind finds no file
		for _, line := range pack(today) {
			text = fmt.Appendln(text, kind, line)
		}
		if err := os.WriteFile(*record, text, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, name := range Lines(t, kind) {
		if _, ok := slices.BinarySearch(today, name); !ok {
			t.Errorf("the last release has the %s %q, and this version does not", kind, name)
		}
	}
}

// ownedName matches a flag of a command, or a field of an output.
var ownedName = regexp.MustCompile(`^(.+?) ([-.].*)$`)

// pack returns the lines for sorted names. Members that have the same owners share a line.
func pack(names []string) (lines []string) {
	ownersOf := make(map[string][]string)
	for _, name := range names {
		if match := ownedName.FindStringSubmatch(name); match != nil {
			owner, member := match[1], match[2]
			ownersOf[member] = append(ownersOf[member], owner)
		} else {
			lines = append(lines, name)
		}
	}
	membersOf := make(map[string][]string)
	for _, member := range slices.Sorted(maps.Keys(ownersOf)) {
		owners := strings.Join(ownersOf[member], ", ")
		membersOf[owners] = append(membersOf[owners], member)
	}
	for owners, members := range membersOf {
		lines = append(lines, owners+": "+strings.Join(members, ", "))
	}
	slices.Sort(lines)
	return lines
}

// unpack returns the names that a line stands for.
func unpack(line string) (names []string) {
	owners, members, packed := strings.Cut(line, ": ")
	if !packed {
		return []string{line}
	}
	for owner := range strings.SplitSeq(owners, ", ") {
		for member := range strings.SplitSeq(members, ", ") {
			names = append(names, owner+" "+member)
		}
	}
	return names
}
