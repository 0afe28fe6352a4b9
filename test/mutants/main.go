// Command mutants shows that the tests find bugs. For each wrong implementation of package
// mutant it runs one test twice: with the bug, when the test must fail, and without, when
// it must pass. It prints the test that caught each mutant and the seconds it took, and
// exits with 1 if a mutant was not caught.
//
//	go run ./test/mutants [a b …]
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// catcher is a test that has to catch a mutant.
type catcher struct {
	mutant string        // its letter or digit, the value of MUTANT
	bug    string        // a description
	pkg    string        // the package of the test, below millrace
	run    string        // the pattern for -test.run
	limit  time.Duration // the test must fail earlier
}

var catchers = []catcher{
	{"a", "writes answered before a majority has them", "shard", "^TestPartition$", time.Minute},
	{"b", "the Raft log is not synced", "raftlog", "^TestPowerCut$/^segments$", time.Minute},
	{"c", "reads behind VerifyLeader", "shard", "^TestReadsCountVotersOnly$", time.Minute},
	{"d", "heartbeats beside Raft's main loop", "shard", "^TestNoFastPathAndNoPipeline$", time.Minute},
	{"e", "pending entries missing in snapshots", "shard", "^TestGroupsOnAllReplicas$", time.Minute},
	{"f", "the replica's own clock in apply", "shard", "^TestGroupsOnAllReplicas$", time.Minute},
	{"g", "the router repeats a write whose outcome is unknown", "router", "^TestErrorClasses$", time.Minute},
	{"h", "log truncated before the state is durable", "shard", "^TestCrashAlone$", time.Minute},
	{"i", "XACK applied on the leader only", "shard", "^TestGroupsOnAllReplicas$", time.Minute},
	{"j", "blocked reader not registered again", "router", "^TestBlockSurvivesLeaderChange$/^XREADGROUP$", time.Minute},
	{"k", "a non-voter counts", "shard", "^TestReadsCountVotersOnly$", time.Minute},
	{"l", "a stale snapshot is installed", "shard", "^TestStaleSnapshot$", time.Minute},
	{"m", "pending entries of a deleted consumer are seen", "stream/test", "^TestLeftoversAreHidden$", time.Minute},
	{"n", "an EXEC that is undone stays in memory", "state", "^TestBudgetUndo$", time.Minute},
	{"o", "an entry that a record has left wakes nobody", "shard", "^TestBlockNobodyIsForgotten$", time.Minute},
	{"p", "nodes use no TLS among each other", "node/internal/peer", "^TestAlteredBytes$", time.Minute},
	{"q", "a small call passes a large one of its client", "shard", "^TestSmallWritesPass$", time.Minute},
	{"r", "a history that has changed since it was read", "stream/test", "^TestHistorySealed$", time.Minute},
	{"w", "a split run of pending entries loses one", "stream/test", "^TestRunsSplit$", time.Minute},
	{"s", "the commit index announced without proof", "shard", "^TestAnnouncement$", time.Minute},
	{"t", "keys of replicas in a node's share", "router", "^TestShares$", time.Minute},
	{"u", "only the leader enforces the budget", "shard", "^TestBudgetOnReplicas$", time.Minute},
	{"v", "a leader answers before its own disk has the write", "shard", "^TestLeaderWaitsForItsDisk$", time.Minute},
	{"x", "heirs of a split shard opened before their state is durable", "shard", "^TestCrashSplit$", time.Minute},
	{"y", "commands overtake others when their shard is split", "router", "^TestPipelineOverSplits$", time.Minute},
	{"z", "a snapshot covers records that were not applied", "shard", "^TestCrashAll$", time.Minute},
	{"1", "decoded values outlive a record", "shard", "^TestNotesBelongToAState$", time.Minute},
	{"2", "a split shard goes on behind its end", "shard", "^TestRecordBehindTheEnd$", time.Minute},
	{"3", "two shards own the same slots", "shard", "^TestSplitKeepsOwners$", time.Minute},
	{"4", "a restore goes beyond its moment", "test/chaos", "^TestRepliesAgainstLogs$", 2 * time.Minute},
	{"5", "a policy trims entries that are not acknowledged", "test/chaos/replay", "^TestModel$", time.Minute},
	{"6", "followers hear of a commit that the leader's disk lacks", "shard", "^TestLeaderWaitsForItsDisk$", time.Minute},
	{"7", "a torn tail of the Raft log is taken for data", "raftlog/internal/seglog", "^TestPowerCut$", time.Minute},
	{"8", "a segment of the Raft log is deleted too early", "raftlog/internal/seglog", "^TestPowerCut$", time.Minute},
	{"9", "the marker of a received snapshot is beyond the flushed index", "shard", "^TestCrashInstall$", time.Minute},
	{"0", "stale reads go back in time after a crash", "shard", "^TestStaleReadsAfterCrash$", time.Minute},
	{"A", "a merged read leaves the partitions behind its cursor open", "test/chaos", "^TestKeyedWithoutFaults$", time.Minute},
	{"B", "a new partition's group does not wait for its parent", "test/chaos", "^TestKeyedWithoutFaults$", time.Minute},
	{"C", "a part of a transaction runs again", "test/chaos", "^TestTransactionsOverCrashes$", 2 * time.Minute},
	{"D", "entries leave the disk before their upload is committed", "test/chaos", "^TestTieredStreams$", 2 * time.Minute},
	{"E", "a live segment is collected as garbage", "test/chaos", "^TestTieredStreams$", 2 * time.Minute},
	{"F", "a replica gives up committed records", "shard", "^TestConflictHalts$/^in_the_log$", time.Minute},
	{"G", "a replica vouches for its log after a crash", "shard", "^TestCrashedVoterWaitsForAll$/^3_voters$", time.Minute},
	{"H", "a node that has forgotten votes as usual", "shard", "^TestForgetfulVoterWaits$/^3_voters$", time.Minute},
	{"I", "a replica that has lost its leader stands without a majority", "shard", "^TestOneVoterUnseatsNobody$", time.Minute},
	{"J", "a view skips the deferred writes of the state", "shard", "^TestDeferredWritesAreSeen$", time.Minute},
	{"O", "a partition's group does not wait for the origin", "test/chaos", "^TestKeyedWithoutFaults$", time.Minute},
	{"R", "a new leader forgets the deliveries under a RATE", "test/cluster/streams", "^TestLimitsSurviveTheLeader$", 3 * time.Minute},
	{"U", "an unfit node keeps its leaderships", "test/chaos", "^TestServiceBesideSlowDisk$", 5 * time.Minute},
	{"S", "the status ignores links and disks", "test/chaos", "^TestStatusBesideBrokenLink$", 5 * time.Minute},
}

func main() {
	ok, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(2)
	}
	if !ok {
		os.Exit(1)
	}
}

// run tries all mutants, or those in only if there are any. It reports whether every mutant
// was caught and every test without a bug passed.
func run(only []string) (ok bool, err error) {
	dir, err := os.MkdirTemp("", "millrace-mutants-")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	for _, m := range only {
		if !slices.ContainsFunc(catchers, func(c catcher) bool { return c.mutant == m }) {
			return false, fmt.Errorf("there is no mutant %q", m)
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "MUTANT\tBUG\tCAUGHT BY\tSECONDS\tHEALTHY")
	ok = true
	healthy := make(map[string]string)
	for _, c := range catchers {
		if len(only) > 0 && !slices.Contains(only, c.mutant) {
			continue
		}
		fmt.Fprintf(os.Stderr, "%s: %s\n", c.mutant, c.bug)
		well, tried := healthy[c.pkg+c.run]
		if !tried {
			failed, _, err := c.try(dir, "")
			if err != nil {
				return false, err
			}
			if well = "passes"; failed != "" {
				well = "FAILS " + failed
				ok = false
			}
			healthy[c.pkg+c.run] = well
		}
		failed, took, err := c.try(dir, c.mutant)
		if err != nil {
			return false, err
		}
		by := c.pkg + " " + failed
		if failed == "" || took > c.limit {
			by = "NOTHING: " + c.pkg + " " + c.run + " passes"
			ok = false
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%s\n", c.mutant, c.bug, by, took.Seconds(), well)
	}
	return ok, w.Flush()
}

// failure matches the name of a failed test. In the output, the outermost comes first.
var failure = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)|^panic: `)

// build returns the test binary of c's package, which it builds in dir at the first call.
func (c catcher) build(dir string) (string, error) {
	bin := filepath.Join(dir, strings.ReplaceAll(c.pkg, "/", "-")+".test")
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	out, err := exec.Command("go", "test", "-c", "-vet=off", "-tags", "mutants", "-o", bin, "millrace/"+c.pkg).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", c.pkg, err, out)
	}
	return bin, nil
}

// try runs the test of c with a mutant, or with none if mutant is empty. It returns the name of the
// test that failed, or "" if all passed, and the duration of the run. A test that does not build
// is an error, because its failure would look like a mutant that was caught.
func (c catcher) try(dir, mutant string) (failed string, took time.Duration, err error) {
	bin, err := c.build(dir)
	if err != nil {
		return "", 0, err
	}
	// A mutant that is caught after its limit counts as not caught. The test still gets twice
	// that time, so that a test that hangs can say so itself.
	ctx, cancel := context.WithTimeout(context.Background(), 2*c.limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, bin, "-test.run", c.run, "-test.v", "-test.failfast")
	cmd.Dir = c.pkg
	cmd.Env = append(cmd.Environ(), "MUTANT="+mutant)
	began := time.Now()
	out, err := cmd.CombinedOutput()
	took = time.Since(began)
	var exit *exec.ExitError
	switch {
	case err == nil:
		if !bytes.Contains(out, []byte("\n--- PASS: ")) {
			return "", took, fmt.Errorf("%s has no test %s", c.pkg, c.run)
		}
		return "", took, nil
	case ctx.Err() != nil:
		return "", took, nil
	case !errors.As(err, &exit):
		return "", took, err
	}
	for s := bufio.NewScanner(bytes.NewReader(out)); s.Scan(); {
		if m := failure.FindStringSubmatch(s.Text()); m != nil {
			if m[1] == "" {
				return "a panic", took, nil
			}
			return m[1], took, nil
		}
	}
	return "", took, fmt.Errorf("%s %s: %w, and no test has failed\n%s", c.pkg, c.run, err, out)
}
