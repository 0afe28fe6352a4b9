package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/cmd/millrace/internal/cluster"
	"millrace/cmd/millrace/internal/data"
	"millrace/cmd/millrace/internal/repair"
	"millrace/cmd/millrace/internal/top"
	"millrace/cmd/millrace/internal/transfer"
	"millrace/internal/bench"
	"millrace/node"
	"millrace/resp"
)

// TestMain keeps the tests away from the contexts of the person who runs them.
func TestMain(m *testing.M) {
	if os.Getenv("WORK") == "" {
		os.Unsetenv("XDG_CONFIG_HOME")
		os.Unsetenv("HOME")
	}
	testscript.Main(m, map[string]func(){"millrace": main})
}

// TestScripts runs each script in testdata against a node of its own. Beside those of testscript, they have these commands:
//
//	exits CODE ARG…    runs millrace, which must end with the code and write no escape byte
//	decodes TYPE       the output is JSON of this type, without null
//	redis WORD…        sends a command to the node
//
// $REFUSING and $DOUBTING are nodes that answer everything with CLUSTERDOWN and INDOUBT, and $DIFFERING has a replica that differs.
// $PARTIAL lacks a shard in its lists, and $FORBIDDING refuses MILLRACE QUEUES. $CUT answers only the first step of MILLRACE KEYSIZES.
// $LEADERLESS closes the connection, as in a numbered database without a leader, and $CLOSING does so for every command.
func TestScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("each process waits a second at its end under the race detector")
	}
	fakes := []string{
		"REFUSING=" + clitest.ClientPort(t, "", func(string) resp.Value { return resp.Err("CLUSTERDOWN x") }),
		"DOUBTING=" + clitest.ClientPort(t, "", func(string) resp.Value { return resp.Err("INDOUBT x") }),
		"DIFFERING=" + clitest.ClientPort(t, "", func(words string) resp.Value {
			return resp.BulkString(map[bool]string{true: "7", false: `[{"state":"done","differs":[5]}]`}[strings.Contains(words, "START")])
		}),
		"PARTIAL=" + clitest.ClientPort(t, "", byPrefix(resp.BulkString("none"), map[string]resp.Value{
			"MILLRACE QUEUES":      resp.BulkString(`{"rows":[],"shards":[1],"missing":[2]}`),
			"MILLRACE KEYSIZES 0":  resp.BulkString(`{"rows":[{"key":"jobs"}],"cursor":"ab"}`),
			"MILLRACE KEYSIZES ab": resp.BulkString(`{"missing":[2],"cursor":"0"}`),
			"TYPE jobs":            resp.BulkString("list"), "LLEN": resp.Int(1), "LRANGE": resp.Array(resp.BulkString("job")),
		})),
		"CUT=" + clitest.ClientPort(t, "", byPrefix(resp.Err("CLUSTERDOWN x"), map[string]resp.Value{"MILLRACE KEYSIZES 0": resp.BulkString(`{"rows":[{"key":"jobs"}],"cursor":"ab"}`)})),
		"LEADERLESS=" + clitest.ClientPort(t, "", byPrefix(clitest.HangUp, map[string]resp.Value{"SELECT": resp.OK, "MILLRACE STREAMS": resp.BulkString(`{"missing":[1]}`)})),
		"CLOSING=" + clitest.ClientPort(t, "", byPrefix(clitest.HangUp, nil)),
		"FORBIDDING=" + clitest.ClientPort(t, "", byPrefix(resp.BulkString(`{"cluster_id":"c"}`), map[string]resp.Value{"MILLRACE QUEUES": resp.Err("NOPERM x")})),
	}
	testscript.Run(t, testscript.Params{
		Dir: "testdata", Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": exits, "decodes": decodes, "redis": sendCommand},
		Setup: func(env *testscript.Env) error {
			addr, err := startNode(env, "data")
			env.Vars = append(append(env.Vars, fakes...), "ADDR="+addr, "MILLRACE_CLI_ADDR="+addr, "HOME="+env.WorkDir)
			return err
		},
	})
}

// byPrefix returns the replies of a fake node, which chooses them by the beginning of a command.
func byPrefix(otherwise resp.Value, replies map[string]resp.Value) func(string) resp.Value {
	return func(words string) resp.Value {
		for prefix, reply := range replies {
			if strings.HasPrefix(words, prefix) {
				return reply
			}
		}
		return otherwise
	}
}

func startNode(env *testscript.Env, dir string) (addr string, err error) {
	c := node.DefaultConfig()
	c.DataDir, c.Shards, c.BallastBytes = filepath.Join(env.WorkDir, dir), 2, 0
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	n, err := node.Open(c)
	if err != nil {
		return "", err
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	env.Defer(func() { stop(); running.Wait() })
	run(ctx, []string{"status", "--wait", "--addr", n.Addresses().Client}, io.Discard, io.Discard)
	return n.Addresses().Client, n.Ready()
}

func exits(ts *testscript.TestScript, _ bool, args []string) {
	code, err := 0, ts.Exec("millrace", args[1:]...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code, err = exit.ExitCode(), nil
	}
	if err != nil || !slices.Contains(strings.Split(args[0], "|"), fmt.Sprint(code)) || strings.Contains(ts.ReadFile("stdout")+ts.ReadFile("stderr"), "\033") {
		ts.Fatalf("exit code %d, or an escape byte; %v", code, err)
	}
}

func decodes(ts *testscript.TestScript, _ bool, args []string) {
	for _, v := range []any{
		&admin.Status{}, &[]admin.NodeStatus{}, &[]admin.ShardStatus{}, &[]admin.Stream{}, &[]admin.Group{}, &admin.StreamInfo{}, &admin.GroupInfo{}, &admin.Entry{},
		&[]admin.Entry{}, &[]admin.Pending{}, &[]admin.Consumer{}, &[]admin.Client{}, &[]admin.Slow{}, &[]admin.Setting{}, &[]admin.User{}, &[]admin.Event{},
		&[]admin.Digest{}, &cluster.Report{}, &node.Upgrade{}, &top.Sample{}, &cli.Outcome{}, &[]repair.Finding{}, &[]cli.ContextRow{}, &repair.Bundle{}, &[]transfer.BackupRow{},
		&admin.Retention{}, &[]admin.Rule{}, &admin.Retry{}, &admin.Scheduled{}, &[]admin.Scheduled{}, &[]admin.DeadGroup{},
		&bench.Report{}, &[]admin.Queue{}, &[]admin.UserTraffic{}, &data.QueueInfo{},
	} {
		if out := ts.ReadFile("stdout"); scriptName(v) == args[0] && !strings.Contains(out, "null") {
			d := json.NewDecoder(strings.NewReader(out))
			d.DisallowUnknownFields()
			ts.Check(d.Decode(v))
			return
		}
	}
	ts.Fatalf("an unknown type, or null")
}

// scriptName returns the name that a script has for the type to which v points. Scripts do not depend on where
// in this program a type is defined, so they write main.data.QueueInfo for data.QueueInfo.
func scriptName(v any) string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", v), "*")
	return ownTypes.Replace(name)
}

var ownTypes = strings.NewReplacer("cli.Outcome", "main.outcome", "cli.ContextRow", "main.contextRow", "cluster.Report", "main.clusterReport",
	"data.QueueInfo", "main.queueInfo", "repair.Finding", "main.finding", "repair.Bundle", "main.bundle", "transfer.BackupRow", "main.backupRow")

func sendCommand(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check((&cli.Operator{Addr: ts.Getenv("ADDR"), User: "default"}).With(context.Background(), func(c *admin.Conn) error {
		v, err := c.Do(args...)
		fmt.Fprintln(ts.Stdout(), admin.Plain(v))
		return err
	}))
}

// TestScriptsAreComplete fails if a subcommand or an exit code is in no script.
func TestScriptsAreComplete(t *testing.T) {
	var all []byte
	files, _ := filepath.Glob("testdata/*.txtar")
	for _, f := range files {
		b, _ := os.ReadFile(f)
		all = append(all, b...)
	}
	wanted := []string{}
	for _, code := range []int{cli.ExitOK, cli.ExitError, cli.ExitUsage, cli.ExitRefused, cli.ExitDenied, cli.ExitInDoubt, cli.ExitUnhealthy, cli.ExitDiffers} {
		wanted = append(wanted, fmt.Sprint("exits ", code))
	}
	for todo := []*cobra.Command{rootCommand()}; len(todo) > 0; todo = append(todo[1:], todo[0].Commands()...) {
		wanted = append(wanted, `exits \S+`+strings.TrimPrefix(todo[0].CommandPath(), "millrace"))
	}
	for _, w := range wanted {
		if !regexp.MustCompile(w + `\s`).Match(all) {
			t.Errorf("no script has %s", w)
		}
	}
}

func TestCheatSheet(t *testing.T) {
	for _, line := range regexp.MustCompile(`(?m)^millrace .*`).FindAllString(cheatSheet, -1) {
		cmd, rest, err := rootCommand().Find(strings.Fields(line)[1:])
		if err = cmp.Or(err, cmd.ParseFlags(rest), cmd.ValidateArgs(cmd.Flags().Args())); err != nil || cmd.HasSubCommands() {
			t.Errorf("%s: %v", line, err)
		}
	}
}
