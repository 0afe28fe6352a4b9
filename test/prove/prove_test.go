package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/fault"
	"millrace/test/chaos/measure"
	chaosreport "millrace/test/chaos/report"
)

func contains(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("%q is missing in:\n%s", w, text)
		}
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestParse(t *testing.T) {
	o, err := parse([]string{"-size", "smallest", "-commands", "7", "-parts", "diff,chaos"}, io.Discard)
	if err != nil || o.commands != 7 || o.chaos != sizes["smallest"].chaos || !slices.Equal(o.parts, []string{"diff", "chaos"}) {
		t.Fatalf("%+v, %v", o, err)
	}
	// The printed command must lead to the same options, with the seed that was picked.
	again, err := parse(strings.Fields(strings.Trim(strings.TrimPrefix(o.again, "make prove ARGS="), "'")), io.Discard)
	if err != nil || o.seed == 0 || again.seed != o.seed || again.size != o.size || again.again != o.again {
		t.Errorf("%s gives %+v, %v", o.again, again, err)
	}
	for _, bad := range []string{"-parts=bnech", "-parts=", "-size=huge", "-commands=-1", "-chaos=1ms", "chaos"} {
		if _, err := parse([]string{bad}, io.Discard); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestShell(t *testing.T) {
	line := shell("V=a b", "sh", "-c", `printf '%s|' "$V" "$@"`, "sh", "it's", "", "-n=1,2")
	if out, err := exec.Command("sh", "-c", line).Output(); err != nil || string(out) != "a b|it's||-n=1,2|" {
		t.Errorf("%s printed %q, %v", line, out, err)
	}
}

// Events of `go test -json`, without the fields that are not read.
const (
	passing = `{"Action":"output","Test":"TestA","Output":"=== RUN   TestA\n"}
{"Action":"output","Test":"TestA/x","Output":"    a_test.go:12: 9 commands compared\n"}
{"Action":"pass","Test":"TestA/x"}
{"Action":"pass","Test":"TestA"}
`
	skipping = `{"Action":"output","Test":"TestB","Output":"    b_test.go:3: there is no oracle\n"}
{"Action":"output","Test":"TestB","Output":"--- SKIP: TestB (0.00s)\n"}
{"Action":"skip","Test":"TestB"}
`
	failing = `{"Action":"output","Test":"TestC","Output":"    c_test.go:3: got <b>1</b>\n"}
{"Action":"fail","Test":"TestC"}
`
)

// fake returns a part whose command prints the events of tests and ends with an exit code.
func fake(events, code string, gaps ...string) *part {
	return &part{key: "fake", plan: func(*options, *host) plan {
		p := goTest("", "compared")
		p.argv, p.env, p.gaps = []string{"sh", "-c", `printf %s "$EVENTS"; exit ` + code}, []string{"EVENTS=" + events}, gaps
		return p
	}}
}

func runPart(ctx context.Context, t *testing.T, p *part) *result {
	return p.run(ctx, &options{parts: []string{"fake"}, out: t.TempDir()}, &host{})
}

func TestStatus(t *testing.T) {
	for _, tt := range []struct {
		name   string
		part   *part
		status status
		exit   int
		shown  string // in the terminal
	}{
		{"all pass", fake(passing, "0"), passed, exitPassed, "1 passed, 0 failed, 0 skipped"},
		{"a skip", fake(passing+skipping, "0"), incomplete, exitIncomplete, "TestB was skipped: there is no oracle\n"},
		{"a missing tool", fake(passing, "0", "No Ruby."), incomplete, exitIncomplete, "No Ruby."},
		{"a failure beats a skip", fake(passing+skipping+failing, "1"), failed, exitFailed, "TestC failed"},
		{"a failure with exit code 0", fake(failing, "0"), failed, exitFailed, "TestC failed"},
		{"a crash after the last test", fake(passing, "2"), failed, exitFailed, "exit status 2"},
		{"a timeout", fake(passing+`{"Action":"run","Test":"TestD"}`, "1"), failed, exitFailed, "TestD did not end"},
		{"no test", fake("", "0"), failed, exitFailed, "no test ran"},
		{"cannot run", &part{key: "fake", plan: func(*options, *host) plan { return plan{gaps: []string{"No tclsh."}} }}, notRun, exitIncomplete, "No tclsh."},
		{"not chosen", &part{key: "other"}, notChosen, exitPassed, "Not chosen: other."},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := &report{Parts: []*result{runPart(t.Context(), t, tt.part)}}
			r.conclude(r.Began)
			if got := r.Parts[0].Status; got != tt.status || r.ExitCode != tt.exit {
				t.Errorf("%s with exit code %d, want %s with %d", got, r.ExitCode, tt.status, tt.exit)
			}
			var terminal strings.Builder
			r.print(&terminal)
			contains(t, terminal.String(), tt.shown)
		})
	}
}

func TestCompilerOutput(t *testing.T) {
	contains(t, runPart(t.Context(), t, fake("undefined: x\n", "1")).Output, "undefined: x")
}

// A long differential test logs a line for each round, and its result or its failure after them.
func TestLongLog(t *testing.T) {
	noise := func(test string) string {
		return strings.Repeat(`{"Action":"output","Test":"`+test+`","Output":"a round\n"}`+"\n", 2*tailLines)
	}
	r := runPart(t.Context(), t, fake(noise("TestA/x")+passing+noise("TestC")+failing, "1"))
	if len(r.Facts) != 1 || !strings.Contains(r.Output, "got <b>1") || strings.Count(r.Output, "a round") >= tailLines {
		t.Errorf("facts %v, output:\n%s", r.Facts, r.Output)
	}
}

func TestInterrupt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p := &part{key: "fake", plan: func(*options, *host) plan {
		time.AfterFunc(100*time.Millisecond, cancel) // the outcome is the same if the command has not started by then
		return plan{argv: []string{"sleep", "600"}, read: func(*result, string) error { return errors.New("no results") }}
	}}
	for _, want := range []status{incomplete, notRun} { // the part that was running, and the next one
		if r := runPart(ctx, t, p); r.Status != want || !strings.Contains(r.Brief(), "interrupted") {
			t.Errorf("%+v, want %s", r, want)
		}
	}
}

// A command that writes nothing must not get the results of an earlier run.
func TestStaleResults(t *testing.T) {
	o := &options{parts: []string{"fake"}, out: t.TempDir()}
	writeBench(t, o.out, "")
	p := &part{key: "fake", plan: func(o *options, h *host) plan {
		p := planBench(o, h)
		p.argv = []string{"true"}
		return p
	}}
	if r := p.run(t.Context(), o, &host{}); r.Status != failed || r.Bench != nil {
		t.Errorf("%+v", r)
	}
}

// Without a tool, each part that needs it says so, and the others are planned in full.
func TestPlans(t *testing.T) {
	o := &options{size: sizes["short"], seed: 42}
	for _, tt := range []struct {
		host   host
		gaps   string // keys of the parts with gaps
		cannot string // keys of those that do not run at all
	}{
		{host{newest: "new"}, "", ""},
		{host{noNewest: "x"}, "diff suites", "suites"},
		{host{newest: "new", noTcl: "x", noClients: "x", noNATS: "x"}, "bench clients suites", "suites"},
		{host{noNewest: "x", noRedis: "x"}, "bench diff suites", "diff suites"},
		{host{noNewest: "x", noRedis: "x", noNATS: "x"}, "bench diff suites", "bench diff suites"},
	} {
		var gaps, cannot []string
		for _, p := range parts {
			pl := p.plan(o, &tt.host)
			if len(pl.gaps) > 0 {
				gaps = append(gaps, p.key)
			}
			if len(pl.argv) == 0 {
				cannot = append(cannot, p.key)
			}
		}
		if strings.Join(gaps, " ") != tt.gaps || strings.Join(cannot, " ") != tt.cannot {
			t.Errorf("%+v: gaps in %v, and %v cannot run", tt.host, gaps, cannot)
		}
	}
	contains(t, shell(planDiff(o, &host{}).argv...), "-seed=42")
	contains(t, shell(planChaos(o, &host{}).argv...), "-seed 42")
}

// writeBench writes the files of a benchmark with one row. The system with the key broken has failed.
func writeBench(t *testing.T, dir, broken string) (out string) {
	out = filepath.Join(dir, "bench")
	writeFile(t, out+".svg", "<svg/>")
	writeFile(t, out+".json", `{"rounds": 1, "duration_ms": 1500,
		"systems": [{"key": "millrace", "name": "Millrace"}, {"key": "redis", "name": "Redis"}, {"key": "nats", "name": "NATS"}],
		"rows": [{"key": "xadd", "title": "XADD, 50 clients", "unit": "/s", "failed": {"`+broken+`": "timeout"},
			"medians": {"millrace": {"value": 17342.4}, "redis": {"value": 40000}}}]}`)
	return out
}

func benchResult(t *testing.T, broken string) *result {
	r := &result{Key: "bench"}
	r.settle(false, nil, r.readBench(writeBench(t, t.TempDir(), broken)))
	return r
}

func TestBench(t *testing.T) {
	for broken, want := range map[string]status{"": passed, "nats": incomplete, "millrace": failed} {
		if r := benchResult(t, broken); r.Status != want || !strings.Contains(r.Summary, "Rows: 1.") {
			t.Errorf("a failed turn of %q: %+v, want %s", broken, r, want)
		}
	}
}

func TestSumSuites(t *testing.T) {
	const rest = " use commands that are not served"
	contains(t, sumSuites([]fact{{"a", "70 passed, 3 failed, of which 1" + rest}, {"b", "5 passed, 9 failed, of which 9" + rest}}),
		"75 passed, 12 failed, of which 10 use")
}

// chaosResult reads a report that the chaos run's own package has written.
func chaosResult(t *testing.T, change func(*chaosreport.Report)) *result {
	c := &chaosreport.Report{
		Took: 3 * time.Second, Total: measure.Point{Acked: 1234},
		Events:   []fault.Event{{Name: "kill", From: time.Second, To: 2 * time.Second}},
		Promises: []fault.Promise{{Name: "writes go on", Samples: 1, Kept: true}},
		Timeline: []measure.Point{{Acked: 1234, Replied: 1234, P50us: 900, P99us: 9000, MaxUs: 90_000}, {Second: 1}},
	}
	change(c)
	dir, r := t.TempDir(), &result{Key: "chaos"}
	if err := c.Write(dir); err != nil {
		t.Fatal(err)
	}
	r.settle(false, nil, r.readChaos(dir))
	return r
}

func violate(c *chaosreport.Report) {
	c.Violations, c.Problems = 3, []check.Problem{{At: time.Second, Invariant: "S1", Text: "lost <&>"}}
}

func TestChaos(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*chaosreport.Report)
		want   status
	}{
		"clean":       {func(*chaosreport.Report) {}, passed},
		"violations":  {violate, failed},
		"no network":  {func(c *chaosreport.Report) { c.Missing = []string{"network faults"} }, incomplete},
		"ended early": {func(c *chaosreport.Report) { c.Ended = "interrupted" }, incomplete},
		"no fault":    {func(c *chaosreport.Report) { c.Events = nil }, failed},
	} {
		if r := chaosResult(t, tt.change); r.Status != tt.want {
			t.Errorf("%s: %+v, want %s", name, r, tt.want)
		}
	}
}

func TestFiles(t *testing.T) {
	chaos := chaosResult(t, violate)
	r := &report{Commit: "abc123", Modified: true, Seed: 4242, Command: "make prove", Versions: []version{{"Go", "go1.26"}},
		Parts: []*result{benchResult(t, ""), runPart(t.Context(), t, fake(passing+skipping+failing, "1")), chaos}}
	r.Machine.CPU = "Z80"
	r.conclude(r.Began)
	dir := t.TempDir()
	if err := r.write(dir); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, pageFile))
	if err != nil {
		t.Fatal(err)
	}
	page := string(b)
	contains(t, page, "Failed: fake, chaos. Passed: bench.", "abc123", "not committed", "4242", "Z80", "go1.26",
		"17,342/s", "data:image/svg", // the benchmark
		"9 commands compared", "there is no oracle", "got &lt;b&gt;1", "exit 1", // the tests, with their command
		"Violation of S1 at 1s: lost &lt;&amp;&gt;", "2 more violations", "<svg ", "writes go on")
	for _, m := range regexp.MustCompile(`(?:src|href)="([^"]*)|url\(|@import|<script`).FindAllStringSubmatch(page, -1) {
		if !strings.HasPrefix(m[1], "data:") && !strings.HasPrefix(m[1], "#") {
			t.Errorf("the page needs another file: %s", m[0])
		}
	}
	for _, m := range regexp.MustCompile(`class="(\w+)"`).FindAllStringSubmatch(string(chaos.Chaos.Picture), -1) {
		if !strings.Contains(page, "svg ."+m[1]+" {") {
			t.Errorf("page.html has no colour for class %s of the chaos run's picture", m[1])
		}
	}
	var back report
	if err := readJSON(filepath.Join(dir, jsonFile), &back); err != nil || back.ExitCode != exitFailed || back.Seed != r.Seed ||
		len(back.Parts[0].Bench.Rows) != 1 || back.Parts[1].Command != r.Parts[1].Command {
		t.Errorf("read back: %+v, %v", back, err)
	}
}

func TestNumber(t *testing.T) {
	for x, want := range map[float64]string{0: "0", 0.4336: "0.434", 12.34: "12.3", 99.99: "100", 999.6: "1,000", 2600000: "2,600,000"} {
		if got := number(x); got != want {
			t.Errorf("%v: %s, want %s", x, got, want)
		}
	}
}
