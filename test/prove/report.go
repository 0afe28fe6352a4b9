package main

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/test/bench/machine"
)

// The names of the report's files.
const (
	pageFile = "report.html"
	jsonFile = "report.json"
)

// status is the outcome of a part or of a test.
type status string

const (
	passed     status = "passed"
	failed     status = "failed"
	incomplete status = "incomplete" // nothing failed, but something was left out
	notRun     status = "not run"
	notChosen  status = "not chosen"
)

// report is a whole run.
type report struct {
	Verdict  string          `json:"verdict"`
	ExitCode int             `json:"exit_code"`
	Began    time.Time       `json:"began"`
	Seconds  float64         `json:"seconds"`
	Commit   string          `json:"commit"`   // "unknown" outside of a git repository
	Modified bool            `json:"modified"` // the tree has changes that the commit lacks
	Seed     uint64          `json:"seed"`
	Command  string          `json:"command"` // repeats the run
	Machine  machine.Machine `json:"machine"`
	Versions []version       `json:"versions"`
	Parts    []*result       `json:"parts"`
}

// result is the outcome of one part.
type result struct {
	Key      string   `json:"key"`
	Title    string   `json:"title"`
	Claim    string   `json:"claim"`
	Status   status   `json:"status"`
	Summary  string   `json:"summary,omitempty"`
	Command  string   `json:"command,omitempty"` // repeats the part, in the root of the repository
	Seconds  float64  `json:"seconds"`
	Failures []string `json:"failures,omitempty"`
	Gaps     []string `json:"gaps,omitempty"` // things that did not run, each with its reason
	Facts    []fact   `json:"facts,omitempty"`
	Output   string   `json:"output,omitempty"` // of a command that failed, shortened

	Tests []*testCase `json:"tests,omitempty"`
	Bench *benchmark  `json:"bench,omitempty"`
	Chaos *chaosRun   `json:"chaos,omitempty"`
}

// fact is a line of a part's table.
type fact struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// newReport describes the tree and the machine before the run. The servers keep their data among the temporary files.
func newReport(ctx context.Context, o *options) *report {
	return &report{
		Began: time.Now().UTC().Truncate(time.Second), Seed: o.seed, Command: o.again, Machine: machine.Describe(os.TempDir()),
		Commit:   cmp.Or(ask(ctx, "git", "rev-parse", "HEAD"), "unknown"),
		Modified: ask(ctx, "git", "status", "--porcelain") != "",
	}
}

// conclude sets the verdict and the exit code of a run that ended at now.
func (r *report) conclude(now time.Time) {
	r.Seconds = now.Sub(r.Began).Round(time.Second).Seconds()
	keys := map[status][]string{}
	for _, p := range r.Parts {
		keys[p.Status] = append(keys[p.Status], p.Key)
	}
	var sentences []string
	for _, s := range []status{failed, notRun, incomplete, passed, notChosen} {
		if len(keys[s]) > 0 {
			sentences = append(sentences, fmt.Sprintf("%s%s: %s.", strings.ToUpper(string(s[:1])), s[1:], strings.Join(keys[s], ", ")))
		}
	}
	r.Verdict = strings.Join(sentences, " ")
	switch {
	case len(keys[failed]) > 0:
		r.ExitCode = exitFailed
	case len(keys[notRun])+len(keys[incomplete]) > 0:
		r.ExitCode = exitIncomplete
	default:
		r.ExitCode = exitPassed
	}
}

// Brief returns one line about the part: its numbers, or else the first reason why it has none.
func (r *result) Brief() string {
	if all := nonEmpty(slices.Concat([]string{r.Summary}, r.Failures, r.Gaps)...); len(all) > 0 {
		return all[0]
	}
	return ""
}

// shownReasons bounds the failures and gaps of each part in the terminal. The files have all.
const shownReasons = 3

// print writes the outcome of each part for a terminal.
func (r *report) print(w io.Writer) {
	fmt.Fprintln(w)
	for _, p := range r.Parts {
		fmt.Fprintln(w, strings.TrimSpace(fmt.Sprintf("%-8s %-13s %s", p.Key, p.Status, p.Summary)))
		reasons := slices.Concat(p.Failures, p.Gaps)
		if more := len(reasons) - shownReasons; more > 0 {
			reasons = append(reasons[:shownReasons], fmt.Sprintf("The report has %d more.", more))
		}
		for _, reason := range reasons {
			line, _, _ := strings.Cut(reason, "\n")
			fmt.Fprintf(w, "%23s%s\n", "", line)
		}
	}
	fmt.Fprintf(w, "\n%s\n", r.Verdict)
}

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"number":  number,
	"class":   func(s status) string { return strings.ReplaceAll(string(s), " ", "-") },
	"seconds": func(s float64) time.Duration { return time.Duration(s) * time.Second },
	"ms":      func(d time.Duration) time.Duration { return d.Round(time.Millisecond) },
}).Parse(pageText))

// write writes both files into dir, which exists.
func (r *report) write(dir string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, jsonFile), append(b, '\n'), 0o644); err != nil {
		return err
	}
	var page bytes.Buffer
	if err := pageTemplate.Execute(&page, r); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, pageFile), page.Bytes(), 0o644)
}

// number prints three digits of a number below 100, and a greater one whole: 0.432, 12.3, 17,342.
func number(x float64) string {
	if x < 100 {
		return strconv.FormatFloat(x, 'g', 3, 64)
	}
	s := strconv.FormatFloat(math.Round(x), 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
