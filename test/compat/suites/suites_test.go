package suites

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"millrace/test/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

// names are the suites that make sense against a server of which the test controls nothing.
var names = []string{
	"unit/type/stream", "unit/type/stream-cgroups", "unit/type/string", "unit/type/incr",
	"unit/type/hash", "unit/type/set", "unit/type/zset", "unit/bitfield", "unit/expire", "unit/keyspace", "unit/scan", "unit/multi", "unit/dump",
	"unit/type/list", "unit/type/list-3",
	"unit/pubsub", "unit/pubsubshard", "unit/hyperloglog",
	"unit/auth", "unit/acl", "unit/acl-v2", scripting,
}

// skipped are tests that must not even start, by suite. A name with a slash before it is a regular expression.
var skipped = map[string][]string{
	// There are no keyspace notifications, and the memory limit is fixed.
	"unit/pubsub": {"/^Keyspace notifications", "/subscribe .* OOM"},
	"unit/type/list": {
		"Blocking timeout following PAUSE should honor the timeout", // a paused client does not count as blocked, so the pause would never end
	},
}

// scripting runs in a numbered database, because its scripts use keys that they do not declare.
const scripting = "unit/scripting"

// edits change the copy of Redis's test program.
var edits = []struct{ file, old, new string }{
	// A failed test leaves an open MULTI or RESP3 to the tests after it, and blocked clients. The tests of
	// ACL go on with the user of the test before, so they keep the connection as long as it works.
	{"tests/support/test.tcl", "    if {$::dump_logs && $failed} {", `    if {$failed && "acl" in $::tags} {
        catch {r discard}
        catch {r hello 2}
        if {[catch {r ping} e] && [string match {*I/O*} $e]} { reconnect }
    } elseif {$failed} {
        catch {reconnect}
        catch {r client kill type normal}
    }
    if {$::dump_logs && $failed} {`},
	// Redis's encodings do not exist here, so their settings have no effect.
	{"tests/test_helper.tcl", "proc r {args} {\n", `proc r {args} {
    if {[string match -nocase {config set *} $args] && [regexp {listpack|ziplist|stream-node|hash-|hll-|set-|proto-max|list-compress} [lindex $args 2]]} { return OK }
`},
	// These tests skip servers that somebody else has started, because they change their users. This one has no others.
	{"tests/unit/acl.tcl", `{"acl external:skip"}`, `{"acl"}`},
	{"tests/unit/acl-v2.tcl", `{"acl external:skip"}`, `{"acl"}`},
	{"tests/unit/auth.tcl", `{"auth external:skip"}`, `{"auth"}`},
	{"tests/unit/auth.tcl", `{"auth external:skip"}`, `{"auth"}`},
	{"tests/unit/auth.tcl", `{"auth_binary_password external:skip"}`, `{"auth_binary_password"}`},
	{"tests/unit/auth.tcl", `{tags {"masterauth"}}`, `{tags {"external:skip"}}`}, // it needs a second server
	{"tests/unit/pubsubshard.tcl", `{"pubsubshard external:skip"}`, `{"pubsubshard"}`},
	// A client counts as blocked while its command is still on the way to the shard, where the next command could overtake it.
	{"tests/support/util.tcl", "        fail \"no blocked clients\"\n    }\n", "        fail \"no blocked clients\"\n    }\n    after 100\n"},
	// There are no functions.
	{"tests/unit/scripting.tcl", "foreach is_eval {0 1} {", "foreach is_eval {1} {"},
	// A password that a suite asks for is there before its connection.
	{"tests/support/server.tcl", "    if {[catch {set retval [uplevel 2 $code]} error]} {", "    if {$overrides ne {}} { reconnect }\n    if {[catch {set retval [uplevel 2 $code]} error]} {"},
}

// TestSuites runs Redis's tests. REDIS86 names the redis-server that redis86.sh has built.
func TestSuites(t *testing.T) {
	tclsh, err := exec.LookPath("tclsh")
	source := filepath.Join(filepath.Dir(os.Getenv("REDIS86")), "src", "tree")
	if os.Getenv("REDIS86") == "" || err != nil {
		t.Skip("needs tclsh, and REDIS86 with a redis-server of test/compat/redis86.sh")
	}
	dir := prepare(t, source)
	options := cluster.Options{Nodes: 1, Shards: 4, Args: []string{"--enable-flush"}}
	shared := cluster.Start(t, options)
	known := readKnown(t)
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) {
			c := shared
			if own := options; name == scripting {
				own.Args = []string{"--enable-flush", "--default-db=1"}
				c = cluster.Start(t, own)
			}
			host, port, err := net.SplitHostPort(c.Addrs()[0])
			if err != nil {
				t.Fatal(err)
			}
			cmd := exec.Command(tclsh, "tests/test_helper.tcl", "--host", host, "--port", port, "--single", name,
				"--singledb", "--durable", "--ignore-encoding", "--no-latency", "--tags", "-needs:debug -needs:repl -needs:save -slow")
			for _, test := range skipped[name] {
				cmd.Args = append(cmd.Args, "--skiptest", test)
			}
			cmd.Dir = dir
			out, _ := cmd.CombinedOutput() // it fails when a test fails
			judge(t, filepath.Base(name), string(out), known)
		})
	}
	for line, seen := range known {
		if !seen {
			t.Errorf("%s: listed in testdata/known.txt, but it did not fail", line)
		}
	}
}

// prepare copies Redis's tests and changes them.
func prepare(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "tests"), os.DirFS(filepath.Join(source, "tests"))); err != nil {
		t.Fatal(err)
	}
	for _, e := range edits {
		path := filepath.Join(dir, e.file)
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s := strings.Replace(string(b), e.old, e.new, 1)
		if s == string(b) {
			t.Fatalf("%s has no %q", e.file, e.old)
		}
		if err := os.WriteFile(path, []byte(s), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "src"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, tool := range []string{"redis-cli", "redis-benchmark"} {
		if path, err := exec.LookPath(tool); err == nil {
			if err := os.Symlink(path, filepath.Join(dir, "src", tool)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

// readKnown returns the listed failures, "suite: test", none of which was seen yet.
func readKnown(t *testing.T) map[string]bool {
	t.Helper()
	b, err := os.ReadFile("testdata/known.txt")
	if err != nil {
		t.Fatal(err)
	}
	known := make(map[string]bool)
	for line := range strings.Lines(string(b)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			known[line] = false
		}
	}
	return known
}

var (
	colors = regexp.MustCompile(`\x1b\[[0-9;]*m`)
	// notServed is the error of a command that Millrace does not have, or that of ACL DRYRUN.
	notServed = regexp.MustCompile(`unknown command|Command '\S+' not found`)
	failure   = regexp.MustCompile(`(?m)^\[err\]: (.*) in tests/.*\n((?:[^\[].*\n){0,2})`)
)

// judge compares the failures of a suite with the known ones.
func judge(t *testing.T, suite, out string, known map[string]bool) {
	out = colors.ReplaceAllString(out, "")
	out, _, _ = strings.Cut(out, "!!! WARNING") // the failures are repeated after it
	passed, unserved := strings.Count(out, "[ok]"), 0
	if passed == 0 || strings.Contains(out, "[exception]") {
		t.Errorf("the suite did not run:\n%s", out[max(0, len(out)-2000):])
	}
	failed := failure.FindAllStringSubmatch(out, -1)
	for _, f := range failed {
		line := fmt.Sprintf("%s: %s", suite, f[1])
		switch _, listed := known[line]; {
		case listed:
			known[line] = true
		case notServed.MatchString(f[2]):
			unserved++
		default:
			t.Errorf("%s\n%s", line, f[2])
		}
	}
	t.Logf("%d passed, %d failed, of which %d use commands that are not served", passed, len(failed), unserved)
}
