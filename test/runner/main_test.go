package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestRunnerReport checks that failures, panics and skips are shown, and the log of a passed test is not.
func TestRunnerReport(t *testing.T) {
	const events = `{"Action":"build-output","Output":"c.go:1: undefined: x\n"}
no event
{"Action":"output","Package":"millrace/a","Test":"TestGood","Output":"    a_test.go:1: a log\n"}
{"Action":"pass","Package":"millrace/a","Test":"TestGood"}
{"Action":"output","Package":"millrace/a","Test":"TestOne","Output":"    a_test.go:2: a log\n"}
{"Action":"output","Package":"millrace/a","Test":"TestOne","Output":"    a_test.go:3: no redis-server\n"}
{"Action":"output","Package":"millrace/a","Test":"TestOne","Output":"--- SKIP: TestOne (0.00s)\n"}
{"Action":"skip","Package":"millrace/a","Test":"TestOne"}
{"Action":"output","Package":"millrace/a","Test":"TestTwo","Output":"    a_test.go:3: no redis-server\n"}
{"Action":"skip","Package":"millrace/a","Test":"TestTwo"}
{"Action":"output","Package":"millrace/a","Output":"PASS\n"}
{"Action":"output","Package":"millrace/a","Output":"ok millrace/a\n"}
{"Action":"pass","Package":"millrace/a"}
{"Action":"output","Package":"millrace/b","Test":"TestBad","Output":"=== RUN   TestBad\n"}
{"Action":"output","Package":"millrace/b","Test":"TestBad","Output":"--- FAIL: TestBad\n"}
{"Action":"fail","Package":"millrace/b","Test":"TestBad"}
{"Action":"output","Package":"millrace/b","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"output","Package":"millrace/b","Output":"FAIL millrace/b\n"}
{"Action":"fail","Package":"millrace/b"}
`
	const want = `c.go:1: undefined: x
no event
ok millrace/a
--- FAIL: TestBad
panic: test timed out
FAIL millrace/b
SKIPPED: a: no redis-server (TestOne and 1 more)
1 passed, 1 failed, 2 skipped
`
	var got strings.Builder
	r := newReport(&got)
	r.read(strings.NewReader(events))
	r.summarize()
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}
}

// The end of a long output shows the cause of the failure.
func TestCauseIsRepeated(t *testing.T) {
	const cause, line, verdict = "a_test.go:1: the cause\n", "a server's log\n", "--- FAIL: TestBad\n"
	logs := cause + strings.Repeat(line, longOutput)
	want := logs + "    The output of this test began with:\n" + cause + strings.Repeat(line, causeLines-1) + verdict
	if got := withCause(logs + verdict); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestListsNameOneTestEach fails if a list names a test that is gone, or a name that two packages
// have. go test takes one pattern for all packages, so it would leave out both tests.
func TestListsNameOneTestEach(t *testing.T) {
	const root = "../.."
	testFunc := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	files := map[string][]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin" || d.Name() == "data") {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := os.ReadFile(path)
		for _, m := range testFunc.FindAllStringSubmatch(string(source), -1) {
			files[m[1]] = append(files[m[1]], path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, list := range []string{"test/long.txt", "test/slow.txt"} {
		names, err := readList(filepath.Join(root, list))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if test, _, _ := strings.Cut(name, "/"); len(files[test]) != 1 {
				t.Errorf("%s names %s, which must be in exactly one file, and is in %v", list, test, files[test])
			}
		}
	}
}
