package frameworks

import (
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// A daemon is a syslog daemon that takes lines on a TCP port, and appends them to the list "syslog". Its
// configuration is that of docs/how-to/pipelines.md. In it and in argv, {{dir}}, {{in}} and {{out}} stand for a
// directory, the port for lines and the port of the server.
type daemon struct {
	argv     []string
	config   string
	login    string // takes the place of {{login}}; empty: the server has no password
	optional bool   // its Debian package conflicts with that of another daemon
}

var rsyslog = daemon{
	login: `serverpassword="secret"`,
	argv:  []string{"rsyslogd", "-n", "-f", "{{dir}}/config", "-i", "{{dir}}/pid"},
	config: `
main_queue(queue.workerThreads="1")
module(load="imtcp")
module(load="omhiredis")
input(type="imtcp" address="127.0.0.1" port="{{in}}")
template(name="line" type="string" string="%rawmsg%")
action(type="omhiredis" server="127.0.0.1" serverport="{{out}}" {{login}} template="line"
       mode="queue" key="syslog" userpush="on"
       action.resumeRetryCount="-1" action.resumeInterval="1" action.resumeIntervalMax="1")
`,
}

var syslogNG = daemon{
	login:    `auth("secret")`,
	optional: true,
	argv:     []string{"syslog-ng", "-F", "-e", "--no-caps", "-f", "{{dir}}/config", "-p", "{{dir}}/pid", "-R", "{{dir}}/persist", "-c", "{{dir}}/control"},
	config: `@version: 3.38
log {
  source { network(ip("127.0.0.1") port({{in}}) flags(no-parse)); };
  destination {
    redis(host("127.0.0.1") port({{out}}) {{login}} command("RPUSH", "syslog", "$MESSAGE")
          batch-lines(100) batch-timeout(100) retries(1000000) time-reopen(1));
  };
  flags(flow-control);
};
`,
}

// start runs d until the test ends, and returns a connection to its port for lines.
func (d daemon) start(t *testing.T, server string) (lines net.Conn) {
	dir := t.TempDir()
	_, out, _ := net.SplitHostPort(server)
	in, err := cluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	fill := strings.NewReplacer("{{dir}}", dir, "{{in}}", in, "{{out}}", out, "{{login}}", d.login).Replace
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(fill(d.config)), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(d.argv[0])
	for _, arg := range d.argv[1:] {
		cmd.Args = append(cmd.Args, fill(arg))
	}
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("%s: %s", d.argv[0], log.String()[max(log.Len()-*logBytes, 0):])
		}
	})
	await(t, d.argv[0], func() bool {
		lines, err = net.Dial("tcp", "127.0.0.1:"+in)
		return err == nil
	})
	t.Cleanup(func() { lines.Close() })
	return lines
}

// A shipment is a daemon that sends numbered lines to the first of three nodes.
type shipment struct {
	*nodes
	client *redis.Client // of the first node
	in     io.Writer
	sent   int
}

// linesPerStep is an eighth of all lines.
const linesPerStep = 2500

func (s *shipment) send(n int) {
	var b []byte
	for range n {
		b = fmt.Appendf(b, "line %d\n", s.sent)
		s.sent++
	}
	if _, err := s.in.Write(b); err != nil {
		s.t.Fatal(err)
	}
}

// mark is a line that is not counted. It pushes out a line that rsyslog holds back.
const mark = "mark"

// deliver sends lines to a healthy cluster, and waits until the daemon has no backlog.
func (s *shipment) deliver() {
	s.WaitHealthy()
	s.send(linesPerStep)
	await(s.t, "the last line", func() bool {
		fmt.Fprintln(s.in, mark)
		return slices.Contains(s.client.LRange(s.t.Context(), "syslog", -linesPerStep, -1).Val(), fmt.Sprint("line ", s.sent-1))
	})
}

// refusals returns how often the first node has found no leader, whether it has answered that or closed the connection.
func (s *shipment) refusals() (n int) {
	_, count, _ := strings.Cut(s.client.Info(s.t.Context(), "errorstats").Val(), "errorstat_CLUSTERDOWN:count=")
	fmt.Sscan(count, &n)
	return n
}

// demand gives the default user a password.
func (s *shipment) demand(password string) {
	file := filepath.Join(s.t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.operate("acl", "set", "default", ">"+password, "--yes")
	s.login = []string{"--password-file", file}
}

// ship sends 20,000 lines through three faults, and returns how many are missing. The daemons cannot select a
// database, so they get it by --default-db.
func ship(t *testing.T, d daemon, db int, rule string) (missing int) {
	s := &shipment{nodes: startNodes(t, []string{"syslog", firstDatabase}[db], fmt.Sprint("--default-db=", db))}
	first := s.Nodes[0]
	s.operate("acl", "set", "default", rule, "--yes")
	options := &redis.Options{Addr: first.Addr.Client}
	if d.login != "" {
		options.Password = "secret"
		s.demand(options.Password)
	}
	s.client = redis.NewClient(options)
	defer s.client.Close()
	s.in = d.start(t, first.Addr.Client)
	s.deliver()

	// The leader dies with writes that it has not answered.
	s.prepare()
	s.Pause(s.leader)
	s.send(linesPerStep)
	time.Sleep(100 * time.Millisecond)
	s.kill()
	s.restart()
	s.deliver()

	// The leader dies, and no other can be elected until the daemon has been refused several times.
	s.prepare()
	s.Kill(s.Nodes[1])
	s.Kill(s.Nodes[2])
	before := s.refusals()
	s.send(1) // a batch of one line
	await(t, "a refusal", func() bool { return s.refusals() > before })
	s.send(linesPerStep - 1)
	await(t, "refusals", func() bool { return s.refusals() >= before+5 })
	s.Restart(s.Nodes[1])
	s.Restart(s.Nodes[2])
	s.deliver()

	// The daemon's own node dies as the leader, and the daemon meets it while it starts.
	s.operate("shard", "transfer", fmt.Sprint(s.shard), first.ID())
	s.send(linesPerStep)
	s.Kill(first)
	s.send(linesPerStep)
	s.Restart(first)
	s.deliver()

	lines, err := s.client.LRange(t.Context(), "syslog", 0, -1).Result()
	if err != nil {
		t.Fatal(err)
	}
	lines = slices.DeleteFunc(lines, func(line string) bool { return line == mark })
	stored := len(lines)
	slices.Sort(lines)
	distinct := len(slices.Compact(lines))
	t.Logf("%d lines sent, %d missing, %d duplicates", s.sent, s.sent-distinct, stored-distinct)
	return s.sent - distinct
}

// TestSyslog shows that a daemon loses no line with the settings of the manual, and many without errors:close.
func TestSyslog(t *testing.T) {
	parallel(t)
	open := rsyslog
	open.login = ""
	for name, test := range map[string]struct {
		daemon
		db          int
		rule        string
		least, most int // lines that are missing
	}{
		"rsyslog-db0":     {open, 0, "errors:close", 0, 0},
		"rsyslog-db1":     {open, 1, "errors:close", 0, 0},
		"rsyslog-replies": {open, 0, "errors:reply", 2, math.MaxInt},
		// Once it has connected again with a password, it takes the last command of each batch for done. One fault comes after that.
		"rsyslog-password":  {rsyslog, 0, "errors:close", 0, 1},
		"syslog-ng-db0":     {syslogNG, 0, "errors:close", 0, 0},
		"syslog-ng-db1":     {syslogNG, 1, "errors:close", 0, 0},
		"syslog-ng-replies": {syslogNG, 0, "errors:reply", 2, math.MaxInt},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(test.argv[0]); err != nil && test.optional {
				t.Skip(err)
			}
			t.Parallel()
			if missing := ship(t, test.daemon, test.db, test.rule); missing < test.least || missing > test.most {
				t.Errorf("%d lines are missing", missing)
			}
		})
	}
}
