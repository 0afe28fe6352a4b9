package docs

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// step is a command of a console block, with the output that the page shows below it.
// A block has this notation:
//
//   - "$ command": a command, with its output below it. It goes on after "\", and from "<<EOF" or "<<'EOF'" to "EOF". Empty lines,
//     the width of spaces and lines that begin with "waiting" do not count.
//   - "..." in a line of output: any text.
//   - "..." as a line: any number of lines.
//   - an entry ID such as "1781870400000-0": the ID that the run first prints in this place, also in later commands and output.
//   - eight hexadecimal digits: the ID of any node.
//   - "# exits with 10" behind a command: its exit code, which is otherwise 0.
//   - "# repeat until …": the command is repeated until its output fits.
//   - "# … in any order": the lines may come in another order.
//   - "# keeps running": the command gets a terminal of its own. The test goes on when the shown output has appeared.
//   - "^C": Ctrl-C in the newest such terminal.
type step struct {
	line    int // in the page, from 1
	command string
	output  []string

	// The comment behind the command sets these.
	keepsRunning bool // the command has a terminal of its own
	repeat       bool // the command is repeated until its output fits
	anyOrder     bool // the lines may come in another order
	exitCode     int
}

// interrupt is the step that presses Ctrl-C in the newest terminal.
const interrupt = "^C"

var (
	commentPattern  = regexp.MustCompile(`(?m)\s# (.*)$`)
	exitCodePattern = regexp.MustCompile(`exits with (\d+)`)
	hereDocument    = regexp.MustCompile(`<<'?EOF`)
	entryID         = regexp.MustCompile(`\b\d{13}-\d+\b`)
	// variable matches the parts of a shown line that differ from run to run.
	variable = regexp.MustCompile(`\.\.\.|` + entryID.String() + `|\b[0-9a-f]{8}\b`)
)

// parseSteps returns the steps of all console blocks of a page. A block may be indented.
func parseSteps(page string) ([]step, error) {
	var steps []step
	inBlock, first, indent := false, 0, ""
	for i, line := range strings.Split(page, "\n") {
		if !inBlock {
			indent, inBlock = strings.CutSuffix(line, "```console")
			inBlock, first = inBlock && strings.TrimSpace(indent) == "", len(steps)
			continue
		}
		line = strings.TrimPrefix(line, indent)
		switch {
		case line == "```":
			inBlock = false
		case len(steps) > first && steps[len(steps)-1].isOpen():
			steps[len(steps)-1].command += "\n" + line
		case line == interrupt, strings.HasPrefix(line, "$ "):
			steps = append(steps, step{line: i + 1, command: strings.TrimPrefix(line, "$ ")})
		case len(steps) == first:
			return nil, fmt.Errorf("line %d: a console block begins with \"$ \" and a command", i+1)
		default:
			steps[len(steps)-1].output = append(steps[len(steps)-1].output, line)
		}
	}
	for i := range steps {
		steps[i].readComment()
	}
	return steps, nil
}

// isOpen reports whether the command goes on in the next line: after a backslash, or in a here-document.
func (s *step) isOpen() bool {
	return strings.HasSuffix(s.command, `\`) || hereDocument.MatchString(s.command) && !strings.HasSuffix(s.command, "\nEOF")
}

func (s *step) readComment() {
	comment := commentPattern.FindString(s.command)
	s.keepsRunning = strings.Contains(comment, "keeps running")
	s.repeat = strings.Contains(comment, "repeat until")
	s.anyOrder = strings.Contains(comment, "in any order")
	if m := exitCodePattern.FindStringSubmatch(comment); m != nil {
		s.exitCode, _ = strconv.Atoi(m[1]) // the pattern allows only digits
	}
}

// entryIDs maps each entry ID that a page shows to the ID that the run has in its place.
type entryIDs map[string]string

// fill replaces the known IDs in a command.
func (ids entryIDs) fill(command string) string {
	return entryID.ReplaceAllStringFunc(command, func(shown string) string {
		if actual, ok := ids[shown]; ok {
			return actual
		}
		return shown
	})
}

// match reports whether output fits the step. If so, it returns ids with those that the output has introduced.
func (s *step) match(output string, ids entryIDs) (entryIDs, bool) {
	want := tidy(s.output)
	if s.keepsRunning {
		want = append(want, "...") // more is to come
	}
	return matchLines(want, tidy(strings.Split(output, "\n")), s.anyOrder, ids)
}

// tidy drops empty lines, the spaces that align columns, and the reports of progress that only a slow run prints.
func tidy(lines []string) []string {
	var out []string
	for _, line := range lines {
		if words := strings.Fields(line); len(words) > 0 && !strings.HasPrefix(line, "waiting") {
			out = append(out, strings.Join(words, " "))
		}
	}
	return out
}

func matchLines(want, got []string, anyOrder bool, ids entryIDs) (entryIDs, bool) {
	if len(want) == 0 {
		return ids, len(got) == 0
	}
	if want[0] == "..." {
		for skipped := range len(got) + 1 {
			if more, ok := matchLines(want[1:], got[skipped:], anyOrder, ids); ok {
				return more, true
			}
		}
		return nil, false
	}
	for i := 0; i < len(got) && (i == 0 || anyOrder); i++ {
		if more, ok := matchLine(want[0], got[i], ids); ok {
			if more, ok = matchLines(want[1:], slices.Concat(got[:i], got[i+1:]), anyOrder, more); ok {
				return more, true
			}
		}
	}
	return nil, false
}

func matchLine(want, got string, ids entryIDs) (entryIDs, bool) {
	var pattern strings.Builder
	var shownIDs []string
	parts := variable.FindAllString(want, -1)
	for i, literal := range variable.Split(want, -1) {
		pattern.WriteString(regexp.QuoteMeta(literal))
		switch {
		case i == len(parts):
		case parts[i] == "...":
			pattern.WriteString(".*")
		case entryID.MatchString(parts[i]):
			pattern.WriteString("(" + entryID.String() + ")")
			shownIDs = append(shownIDs, parts[i])
		default:
			pattern.WriteString("[0-9a-f]{8}") // the ID of a node
		}
	}
	m := regexp.MustCompile("^" + pattern.String() + "$").FindStringSubmatch(got)
	if m == nil {
		return nil, false
	}
	ids = maps.Clone(ids)
	for i, shown := range shownIDs {
		if before, known := ids[shown]; known && before != m[i+1] {
			return nil, false
		}
		ids[shown] = m[i+1]
	}
	return ids, true
}

// TestTranscript shows that the comparison tells a wrong output from a right one.
func TestTranscript(t *testing.T) {
	const a, b = "1798000000001-0", "1798000000002-0"
	for _, tt := range []struct {
		name, block, output string
		fits                bool
	}{
		{"columns", "$ x\nA   B", "\nA B\n", true},
		{"another word", "$ x\nA B", "A C", false},
		{"a line too many", "$ x\nA", "A\nB", false},
		{"a line too few", "$ x\nA\nB", "A", false},
		{"progress", "$ x\nA", "waiting: no leader\nA", true},
		{"nothing is shown", "$ x", "A", false},
		{"dots in a line", "$ x\ntook ... ms", "took 3 ms", true},
		{"dots stay in their line", "$ x\ntook ... ms", "took 3\n4 ms", false},
		{"a line of dots", "$ x\n...\nB\n...", "A\nA\nB", true},
		{"a line of dots before a missing line", "$ x\n...\nC", "A\nB", false},
		{"order", "$ x\nA\nB", "B\nA", false},
		{"any order", "$ x  # in any order\nA\nB", "B\nA", true},
		{"any order, but each line once", "$ x  # in any order\nA\nA", "B\nA", false},
		{"a node", "$ x\n47ac4b96 leads", "c71df614 leads", true},
		{"one entry twice", "$ x\n1700000000000-0\n1700000000000-0", a + "\n" + a, true},
		{"two entries for one", "$ x\n1700000000000-0\n1700000000000-0", a + "\n" + b, false},
		{"long commands", "$ x \\\n  y <<EOF\nz\nEOF\nA", "A", true},
	} {
		steps, err := parseSteps("```console\n" + tt.block + "\n```\n")
		if err != nil || len(steps) != 1 {
			t.Fatalf("%s: %d steps, %v", tt.name, len(steps), err)
		}
		if _, fits := steps[0].match(tt.output, entryIDs{}); fits != tt.fits {
			t.Errorf("%s: fits is %v", tt.name, fits)
		}
	}
}
