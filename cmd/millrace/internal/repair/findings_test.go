package repair

import (
	"regexp"
	"runtime"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

// A node that has just started has no points, and others may have unknown ones.
func TestDoctorShowsNoUnknownAsZero(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		if words == "MILLRACE STATUS" {
			return resp.BulkString(`{"node_id":"a","healthy":true,"nodes":[{"id":"a"},{"id":"b"}]}`)
		}
		return resp.BulkString(`{"nodes":{"a":{"memory":[],"budget":[],"sync":[],"clock":[]},
			"b":{"memory":[1024,null],"budget":[2048,null],"sync":[null,null,0.002],"clock":[null]}}}`)
	})
	_, stdout, _ := execute(t, "doctor", "--dir", t.TempDir(), "--addr", addr)
	for _, want := range []string{
		`memory of a +ok +not measured yet`, `sync of a +ok +not measured yet`, `clock of a +ok +not measured yet`,
		`memory of b +ok +1.0 KiB of a budget of 2.0 KiB`, `sync of b +ok +2.0 ms`, `clock of b +ok +not measured yet`,
	} {
		if !regexp.MustCompile(want).MatchString(stdout) {
			t.Errorf("no %q in\n%s", want, stdout)
		}
	}
}

// Doctor fails on the findings of a node.
func TestMachineIsChecked(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux names its storage")
	}
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		if words == "MILLRACE DOCTOR" {
			return resp.BulkString(`{"findings":[{"check":"setting default-db","detail":"0 on a, 1 on b"}]}`)
		}
		return resp.BulkString(`{"node_id":"a","healthy":true}`)
	})
	code, stdout, _ := execute(t, "doctor", "--dir", t.TempDir(), "--addr", addr)
	if code != cli.ExitUnhealthy || !regexp.MustCompile(`(?s)storage here.*setting default-db +PROBLEM`).MatchString(stdout) {
		t.Errorf("exit code %d:\n%s", code, stdout)
	}
}

// A node that is far below its budget is not fine if its machine lacks that budget.
func TestDoctorShowsTheLimitBesideTheBudget(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		switch words {
		case "MILLRACE STATUS":
			return resp.BulkString(`{"node_id":"a","healthy":true,"nodes":[{"id":"a"}]}`)
		case "MILLRACE DOCTOR":
			return resp.BulkString(`{"findings":[{"check":"disk of a","ok":true},{"check":"memory limit of a"}]}`)
		}
		return resp.BulkString(`{"nodes":{"a":{"memory":[1024],"budget":[2048]}}}`)
	})
	code, stdout, _ := execute(t, "doctor", "--dir", t.TempDir(), "--addr", addr)
	together := regexp.MustCompile(`memory of a .*\nmemory limit of a +PROBLEM.*\nsync of a (?s:.*)disk of a`).MatchString(stdout)
	if code != cli.ExitUnhealthy || !together || strings.Count(stdout, "memory limit") != 1 {
		t.Errorf("exit code %d:\n%s", code, stdout)
	}
}
