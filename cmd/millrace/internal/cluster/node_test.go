package cluster

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

var noTier = resp.Err("ERR tiered storage is not configured")

// TestNodeLeaves shows that `decommission --wait` ends only when the node can be stopped: it has neither
// a replica nor a vote in the meta group.
func TestNodeLeaves(t *testing.T) {
	var asked atomic.Int32
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		if words == "MILLRACE TIERING" {
			return noTier
		}
		states := []string{`"replicas":1,"meta_voter":true`, `"replicas":0,"meta_voter":true`, `"replicas":0,"meta_voter":false`}
		if n := asked.Add(1); words == "MILLRACE NODE DECOMMISSION abcd" || n > 1 && words == "MILLRACE NODE LIST" {
			return resp.BulkString(fmt.Sprintf(`[{"id":"abcdabcdabcd","state":"leaving",%s}]`, states[min(int(n), len(states))-1]))
		}
		return resp.Err("ERR unexpected: " + words)
	})
	code, stdout, _ := execute(t, "node", "decommission", "abcd", "--wait", "--addr", addr)
	if code != 0 || asked.Load() != 3 {
		t.Errorf("code %d after %d questions: %q", code, asked.Load(), stdout)
	}
}

// TestNodeIsKept shows that `decommission --wait` fails if another operator keeps the node meanwhile.
func TestNodeIsKept(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		state := "leaving"
		if words == "MILLRACE NODE LIST" {
			state = "active"
		}
		return resp.BulkString(`[{"id":"abcdabcdabcd","state":"` + state + `","replicas":1}]`)
	})
	if code, _, stderr := execute(t, "node", "decommission", "abcd", "--wait", "--timeout", "1900ms", "--addr", addr); code != 10 {
		t.Errorf("code %d: %q", code, stderr)
	}
}

// TestNodeDrain shows which command each flag of drain sends, and the exit code of can-stop.
func TestNodeDrain(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		if strings.HasPrefix(words, "MILLRACE NODE CANSTOP") {
			return resp.Err("ERR not safe: " + words)
		}
		return resp.BulkString(`[{"id":"` + strings.ReplaceAll(words, " ", "") + `"}]`)
	})
	for _, tc := range []struct {
		args string
		code int
		want string
	}{
		{"drain n -o json", 0, `"MILLRACENODEDRAINn"`},
		{"drain n --for 30m -o json", 0, `"MILLRACENODEDRAINn1800"`},
		{"drain n --for 3ms", 2, "less than a second"},
		{"drain n --check", 3, "not safe: MILLRACE NODE CANSTOP n"},
		{"can-stop n", 3, "not safe: MILLRACE NODE CANSTOP n"},
	} {
		args := append([]string{"node"}, strings.Fields(tc.args)...)
		code, stdout, stderr := execute(t, append(args, "--addr", addr)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.want) {
			t.Errorf("%s: code %d, %q, %q; want %d and %s", tc.args, code, stdout, stderr, tc.code, tc.want)
		}
	}
}

// TestNodeDrainWaits shows that --wait repeats a drain that is not safe yet, and no other.
func TestNodeDrainWaits(t *testing.T) {
	var drains atomic.Int32
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		switch {
		case words == "MILLRACE NODE DRAIN soon 15" && drains.Add(1) == 1, words == "MILLRACE NODE DRAIN never 15":
			return resp.Err("ERR not safe: shard 1 needs it")
		case words == "MILLRACE NODE DRAIN unknown 15":
			return resp.Err("ERR no node is called so")
		}
		return resp.BulkString("[]")
	})
	for _, tc := range []struct {
		args string
		code int
		want string
	}{
		{"soon", 0, ""},
		{"never --timeout 500ms", 10, "500ms"},
		{"unknown", 1, "no node is called so"},
	} {
		code, _, stderr := execute(t, append([]string{"node", "drain", "--wait", "--for", "15s", "--addr", addr}, strings.Fields(tc.args)...)...)
		if code != tc.code || !strings.Contains(stderr, tc.want) {
			t.Errorf("%s: code %d, %q; want %d and %s", tc.args, code, stderr, tc.code, tc.want)
		}
	}
	if n := drains.Load(); n != 2 {
		t.Errorf("the drain was sent %d times, want once refused and once done", n)
	}
}

// TestNodeDrainCloses drains a node with five clients, and closes them within a second: three, and then the others.
// They all come back, and the node counts them again, as one of 1.2 does.
func TestNodeDrainCloses(t *testing.T) {
	var asked []string
	addr := ""
	addr = clitest.ClientPort(t, "", func(words string) resp.Value { // the commands come one after the other
		asked = append(asked, strings.TrimPrefix(words, "MILLRACE NODE "))
		if strings.HasPrefix(words, "MILLRACE NODE CLOSE ") {
			return resp.BulkString("6") // with the connection that asks
		}
		return resp.BulkString(fmt.Sprintf(`[{"id":"abcdabcdabcd","drained":true,"client_addr":%q}]`, addr))
	})
	code, stdout, stderr := execute(t, "node", "drain", "abcd", "--close-clients", "1400ms", "--addr", addr)
	got, want := strings.Join(asked, ", "), "DRAIN abcd, CLOSE 0, CLOSE 3, CLOSE 2, CLOSE 0"
	if code != 0 || got != want || !strings.Contains(stderr, "since then: 5.") {
		t.Errorf("code %d after %s, want %s: %q %q", code, got, want, stdout, stderr)
	}
}

// TestNodeForget shows that --lost asks before it gives up replicas.
func TestNodeForget(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value { return resp.Err("ERR not safe: " + words) })
	for args, want := range map[string]string{
		"forget n":              "3 FORGET n\n",
		"forget n --lost --yes": "3 FORGET n LOST\n",
		"forget n --lost":       "2 add --yes to say so.\n",
	} {
		code, _, stderr := execute(t, append(append([]string{"node"}, strings.Fields(args)...), "--addr", addr)...)
		number, text, _ := strings.Cut(want, " ")
		if fmt.Sprint(code) != number || !strings.HasSuffix(stderr, text) {
			t.Errorf("%s: code %d, %q; want %s", args, code, stderr, want)
		}
	}
}

// TestDecommissionDryRun shows that a dry run never sends DECOMMISSION.
func TestDecommissionDryRun(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		switch words {
		case "MILLRACE TIERING":
			return noTier
		case "MILLRACE NODE CANLEAVE a FEWER FORCE":
			return resp.BulkString(`[{"shard":1,"what":"replica","bytes":2048,"to":"bbbbbbbbbbbb"}]`)
		case "MILLRACE NODE CANLEAVE a":
			return resp.Err("ERR not safe: too few")
		}
		t.Errorf("the node got %s", words)
		return resp.Err("ERR unexpected")
	})
	for args, want := range map[string]string{
		"a --allow-fewer-replicas --force --wait": `(?s)^0 .*1 +replica +2.0 KiB +bbbbbbbb .*nothing has changed`,
		"a": `^3 .*not safe: too few`,
	} {
		code, stdout, stderr := execute(t, append([]string{"node", "decommission", "--dry-run", "--addr", addr}, strings.Fields(args)...)...)
		if got := fmt.Sprint(code, " ", stdout, stderr); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: %s", args, got)
		}
	}
}
