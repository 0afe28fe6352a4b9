// Command runner runs go test without the tests that some lists name, and says what was skipped.
// Plain go test prints "ok" for a package whose tests were all skipped. The runner prints the
// same lines, then one line with "SKIPPED: " for each reason, which .ci/run collects.
//
//	go run ./test/runner [-without test/long.txt,…] -- FLAG… PACKAGE…
//
// A list has the name of one test on each line, such as TestName or TestName/subtest. A comment begins with #.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

func main() {
	without := flag.String("without", "", "`files` with the names of tests to leave out, separated by commas")
	flag.Parse()
	if err := run(strings.FieldsFunc(*without, func(r rune) bool { return r == ',' }), flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

// run runs go test with args, and returns an error unless that exits with 0.
func run(lists, args []string) error {
	var patterns []string
	for _, file := range lists {
		names, err := readList(file)
		if err != nil {
			return err
		}
		for _, name := range names {
			patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
		}
	}
	cmd := exec.Command("go", append([]string{"test", "-json", "-skip=" + strings.Join(patterns, "|")}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := newReport(os.Stdout)
	r.read(events)
	for _, file := range lists {
		fmt.Fprintf(r.w, "SKIPPED: the tests that %s names\n", file)
	}
	r.summarize()
	return cmd.Wait()
}

// readList returns the names in a list.
func readList(file string) (names []string, err error) {
	text, err := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		names = append(names, strings.Fields(line)...)
	}
	return names, err
}

// event is a line of go test -json; see go doc test2json.
type event struct {
	Action, Package, Test, Output string
}

// report turns events into the output of plain go test, and remembers the skipped tests.
type report struct {
	w       io.Writer
	output  map[string]map[string][]string // by package and test, until the test ends; test "" is the package
	counts  map[string]int                 // of tests, by their last action
	skipped map[string][]string            // names of tests, by package and reason
}

func newReport(w io.Writer) *report {
	return &report{w: w, output: map[string]map[string][]string{}, counts: map[string]int{}, skipped: map[string][]string{}}
}

// read handles events until their end. A line that is no event is printed as it is.
func (r *report) read(events io.Reader) {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			r.handle(e)
		} else {
			fmt.Fprint(r.w, string(line))
		}
		if err != nil {
			return
		}
	}
}

func (r *report) handle(e event) {
	if r.output[e.Package] == nil {
		r.output[e.Package] = map[string][]string{}
	}
	output := r.output[e.Package]
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.w, e.Output)
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			output[e.Test] = append(output[e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e, output)
		} else {
			r.endTest(e, strings.Join(output[e.Test], ""))
		}
		delete(output, e.Test)
	}
}

// endPackage prints the line "ok" of a package. After a failure it prints all its output, and that
// of the tests which did not end, because a panic or a time-out is reported there.
func (r *report) endPackage(e event, output map[string][]string) {
	switch own := output[""]; {
	case e.Action == "pass" && len(own) > 0:
		fmt.Fprint(r.w, own[len(own)-1])
	case e.Action == "fail":
		for _, test := range slices.Backward(slices.Sorted(maps.Keys(output))) {
			fmt.Fprint(r.w, strings.Join(output[test], ""))
		}
	}
}

// logLine matches the first line of a message of a test. The last message of a skipped test is its reason.
var logLine = regexp.MustCompile(`(?m)^\s+\S+\.go:\d+: (.*)$`)

// A failed test with more than longOutput lines gets its first causeLines repeated.
const (
	longOutput = 40
	causeLines = 6
)

// withCause repeats the beginning of a long output before its last line, which names the failed test.
// The cause is mostly there, and the logs of servers follow it.
func withCause(output string) string {
	lines := slices.Collect(strings.Lines(output))
	if len(lines) <= longOutput {
		return output
	}
	last := len(lines) - 1
	return strings.Join(slices.Concat(lines[:last], []string{"    The output of this test began with:\n"}, lines[:causeLines], lines[last:]), "")
}

func (r *report) endTest(e event, output string) {
	r.counts[e.Action]++
	switch e.Action {
	case "fail":
		fmt.Fprint(r.w, withCause(output))
	case "skip":
		reason := "no reason given"
		for _, m := range logLine.FindAllStringSubmatch(output, -1) {
			reason = m[1]
		}
		key := strings.TrimPrefix(e.Package, "millrace/") + ": " + reason
		r.skipped[key] = append(r.skipped[key], e.Test)
	}
}

// summarize prints a line for each reason to skip, and the numbers of tests.
func (r *report) summarize() {
	for _, key := range slices.Sorted(maps.Keys(r.skipped)) {
		names, more := r.skipped[key], ""
		if len(names) > 1 {
			more = fmt.Sprintf(" and %d more", len(names)-1)
		}
		fmt.Fprintf(r.w, "SKIPPED: %s (%s%s)\n", key, names[0], more)
	}
	fmt.Fprintf(r.w, "%d passed, %d failed, %d skipped\n", r.counts["pass"], r.counts["fail"], r.counts["skip"])
}
