package admin

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "rewrite docs/reference/problems.md")

// TestProblemsPage compares docs/reference/problems.md with the table, and shows that each alert has a row in it.
func TestProblemsPage(t *testing.T) {
	alerts, err := os.ReadFile("../deploy/prometheus/millrace.alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	page.WriteString("# Problems\n\n<!-- Made by `make docs` from admin/problem.go. -->\n\n" +
		"`millrace status`, `doctor`, the console and the [alerts](alerts.md) name a problem by its code. A *critical* one makes commands fail.\n" +
		"After a *warning*, one more failure may do so. With a *notice* the cluster is healthy.\n")
	sections := map[Severity]string{}
	matched := 0
	for _, k := range Kinds {
		remedy := regexp.MustCompile(`docs/(\S+\.md)`).ReplaceAllString(k.Remedy, "[$0](../$1)")
		sections[k.Severity] += fmt.Sprintf("\n### %s\n\n%s\n\nRemedy: %s.\n", k.Code, k.Meaning, remedy)
		alert := regexp.MustCompile(fmt.Sprintf(`alert: \w+\n.*\n.*\n.*severity: %s, code: %s}\n.*\n.*\n.*#%[2]s'\n`, k.Severity, k.Code))
		matched += len(alert.FindAll(alerts, -1))
	}
	page.WriteString("\n## Critical problems\n" + sections[Critical])
	page.WriteString("\n## Warnings\n" + sections[Warning])
	page.WriteString("\n## Notices\n" + sections[Notice])
	if all := bytes.Count(alerts, []byte("- alert:")); matched != all {
		t.Errorf("%d of %d alerts have the code, severity and runbook of a problem", matched, all)
	}
	if *rewrite {
		os.WriteFile("../docs/reference/problems.md", []byte(page.String()), 0o644)
	}
	if have, _ := os.ReadFile("../docs/reference/problems.md"); string(have) != page.String() {
		t.Error("docs/reference/problems.md is stale: run make docs")
	}
}

func TestLagInBytes(t *testing.T) {
	near, far := ReplicaStatus{Node: "b", Voter: true, Reached: true, Lag: 125}, ReplicaStatus{Node: "c", Voter: true, Reached: true, Lag: 125, LagBytes: 500 << 20}
	s := ShardStatus{Replicas: []ReplicaStatus{{Node: "a", Voter: true, Reached: true}, near, far}}
	if !near.Healthy() || far.Healthy() || s.Survives("b") {
		t.Errorf("near is healthy: %t, far: %t; the shard survives near: %t", near.Healthy(), far.Healthy(), s.Survives("b"))
	}
}
