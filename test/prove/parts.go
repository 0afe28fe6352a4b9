package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// part is one section of the report.
type part struct {
	key, title string
	claim      string // the statement that the part puts to the test
	plan       func(o *options, h *host) plan
}

// plan says how a part runs on this machine.
type plan struct {
	argv    []string // empty: the part cannot run, for the reasons in gaps
	env     []string
	gaps    []string // things that are left out here, each with its reason
	results []string // files that the command writes; those of an earlier run are removed first
	// read fills r from the command's results, and from its output in the file log.
	read func(r *result, log string) error
}

// parts are run in this order. The benchmark is the first, while the machine is still at rest.
var parts = []part{
	{"bench", "Benchmark", "Three nodes are measured beside Redis and NATS JetStream. All sync each write, and all share this machine.", planBench},
	{"diff", "Differential tests", "Random commands get the same replies from Millrace and from a live Redis, but for the differences that test/compat/diff lists.", planDiff},
	{"golden", "Golden transcripts", "Recorded sessions get the replies that Redis gave, but for the differences that test/compat/golden lists.", planGolden},
	{"clients", "Client libraries", "Unmodified Redis clients work with three nodes, and go on when their node is killed.", planClients},
	{"suites", "Redis's own tests", "A test of Redis fails only if it uses a command that Millrace does not serve, or if test/compat/suites/testdata/known.txt lists it with a reason.", planSuites},
	{"chaos", "Chaos run", "While faults hit three nodes, no acknowledged write is lost, doubled or misread, and the cluster recovers in the promised time.", planChaos},
}

func planDiff(o *options, h *host) plan {
	if h.noRedis != "" && h.newest == "" {
		return plan{gaps: []string{h.noRedis, h.noNewest}}
	}
	p := goTest("./test/compat/diff", `compared with Redis|blocks were played`, fmt.Sprint("-commands=", o.commands), fmt.Sprint("-seed=", o.seed))
	p.env, p.gaps = h.newestEnv(), nonEmpty(h.noRedis, h.noNewest)
	return p
}

func planGolden(*options, *host) plan { return goTest("./test/compat/golden", "") }

func planClients(_ *options, h *host) plan {
	if h.noClients != "" {
		p := goTest("./test/compat/clients", "")
		p.gaps = []string{h.noClients}
		return p
	}
	return goTest("./test/compat/clients", "", "-installed")
}

func planSuites(_ *options, h *host) plan {
	if gaps := nonEmpty(h.noNewest, h.noTcl); len(gaps) > 0 {
		return plan{gaps: gaps}
	}
	p := goTest("./test/compat/suites", `^\d+ passed, \d+ failed`)
	read := p.read
	p.env, p.read = h.newestEnv(), func(r *result, log string) error {
		err := read(r, log)
		r.Summary = sumSuites(r.Facts)
		return err
	}
	return p
}

// sumSuites adds up Redis's tests. The count of Go tests would hide the failures that are expected.
func sumSuites(suites []fact) string {
	var good, bad, unserved int
	for _, s := range suites {
		var g, b, u int
		if _, err := fmt.Sscanf(s.Value, "%d passed, %d failed, of which %d", &g, &b, &u); err == nil {
			good, bad, unserved = good+g, bad+b, unserved+u
		}
	}
	return fmt.Sprintf("Tests of Redis: %d passed, %d failed, of which %d use commands that are not served.", good, bad, unserved)
}

func nonEmpty(texts ...string) []string {
	return slices.DeleteFunc(texts, func(s string) bool { return s == "" })
}

// run runs the part if it is chosen and can run. It does not fail: the result tells.
func (p *part) run(ctx context.Context, o *options, h *host) *result {
	r := &result{Key: p.key, Title: p.title, Claim: p.claim, Status: notRun}
	if !slices.Contains(o.parts, p.key) {
		r.Status = notChosen
		return r
	}
	if ctx.Err() != nil {
		r.Gaps = []string{"The run was interrupted before this part."}
		return r
	}
	pl := p.plan(o, h)
	if r.Gaps = pl.gaps; len(pl.argv) == 0 {
		return r
	}
	r.Command = shell(slices.Concat(pl.env, pl.argv)...)
	path := filepath.Join(o.out, p.key+".log")
	log.Printf("%s: %s (output in %s)", p.key, r.Command, path)
	began := time.Now()
	err := removeAll(pl.results)
	if err == nil {
		err = execute(ctx, pl.argv, pl.env, path)
		r.Seconds = time.Since(began).Round(time.Second).Seconds()
		r.settle(ctx.Err() != nil, err, pl.read(r, path))
	} else {
		r.Gaps = append(r.Gaps, err.Error())
	}
	if r.Status == failed && r.Output == "" {
		r.Output = tail(path)
	}
	log.Printf("%s: %s", p.key, r.Status)
	return r
}

// settle sets the status of a part whose command has ended with runErr, and whose results were read with readErr.
func (r *result) settle(interrupted bool, runErr, readErr error) {
	switch {
	case interrupted && runErr != nil:
		r.Gaps = append(r.Gaps, "The run was interrupted in this part.")
	case runErr != nil:
		r.Failures = append(r.Failures, fmt.Sprintf("The command ended with %v.", runErr))
	case readErr != nil:
		r.Failures = append(r.Failures, fmt.Sprintf("The results cannot be read: %v.", readErr))
	}
	switch {
	case len(r.Failures) > 0:
		r.Status = failed
	case len(r.Gaps) > 0:
		r.Status = incomplete
	default:
		r.Status = passed
	}
}

func removeAll(files []string) error {
	for _, f := range files {
		if err := os.Remove(f); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// tailLines bounds each piece of output that the report quotes.
const tailLines = 40

// tail returns the last lines of a file, or the reason why it cannot be read.
func tail(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return strings.Join(lastLines(strings.Split(strings.TrimSpace(string(b)), "\n")), "\n")
}

func lastLines(lines []string) []string { return lines[max(0, len(lines)-tailLines):] }

var (
	plainWord  = regexp.MustCompile(`^[\w./:,=+-]+$`)
	assignment = regexp.MustCompile(`^[A-Z0-9]+=`)
)

// shell joins words so that a shell reads the same words, and a leading NAME=value as a variable.
func shell(words ...string) string {
	var out []string
	for _, w := range words {
		if !plainWord.MatchString(w) {
			name := assignment.FindString(w)
			w = name + "'" + strings.ReplaceAll(w[len(name):], "'", `'\''`) + "'"
		}
		out = append(out, w)
	}
	return strings.Join(out, " ")
}
