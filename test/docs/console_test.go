package docs

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"millrace/test/cluster"
)

const (
	// stepTimeout bounds one step with its repetitions, and the end of a terminal.
	stepTimeout = 90 * time.Second
	// pagesAtOnce is more than most machines would choose, because a page mostly waits for its nodes.
	pagesAtOnce = 5
)

var (
	// toolPattern matches the programs that a page may use although Go does not bring them.
	toolPattern = regexp.MustCompile(`\b(redis-cli|redis-server|openssl)\b`)
	// portPattern matches the ports that a page may use.
	portPattern = regexp.MustCompile(`\b(63[78]\d|7[34]\d\d|794[67]|9646)\b`)
)

const readme = "README.md"

// startOfReadme starts the node that the README's example needs. There, make run shares a block with make test.
var startOfReadme = []step{
	{command: "make run", keepsRunning: true, output: []string{"..."}},
	{command: "millrace status --wait > /dev/null"},
}

// TestConsoleBlocks follows the README, and each tutorial and how-to page, as a reader would: it types the commands of
// the console blocks into a shell, and compares their output with the page.
func TestConsoleBlocks(t *testing.T) {
	if testing.Short() {
		t.Skip("the pages start real clusters")
	}
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("the pages are not followed: they need bash")
	}
	binary := filepath.Join(t.TempDir(), "millrace")
	if err := cluster.Build(binary); err != nil {
		t.Fatal(err)
	}
	var pages sync.WaitGroup
	defer pages.Wait()
	turns := make(chan struct{}, pagesAtOnce)
	for _, doc := range readTree(t).documents {
		isGuide := strings.HasPrefix(doc, "docs/tutorials/") || strings.HasPrefix(doc, "docs/how-to/")
		if !isGuide && doc != readme {
			continue
		}
		steps, err := parseSteps(read(t, doc))
		if err != nil {
			t.Errorf("%s: %v", doc, err)
		}
		if doc == readme {
			steps = slices.Concat(startOfReadme, steps)
		}
		if len(steps) > 0 {
			turns <- struct{}{}
			pages.Go(func() {
				t.Run(filepath.Base(doc), func(t *testing.T) { follow(t, binary, doc, steps) })
				<-turns
			})
		}
	}
}

func follow(t *testing.T, binary, doc string, steps []step) {
	for _, s := range steps {
		for _, tool := range toolPattern.FindAllString(s.command, -1) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skipf("%s is not checked: it needs %s", doc, tool)
			}
		}
	}
	d := newDesk(t, binary)
	if slices.ContainsFunc(steps, func(s step) bool { return strings.HasPrefix(s.command, "orders ") }) {
		d.buildExample("orders")
	}
	for _, s := range steps {
		if err := d.do(s); err != nil {
			t.Fatalf("%s:%d: %v\nA command that cannot run in this test belongs in a block of the type sh.", doc, s.line, err)
		}
	}
}

// desk is the place at which one page is followed: an empty directory, a shell, and a terminal for each
// command that keeps running. Each port of the page is replaced by a free one.
type desk struct {
	t         *testing.T
	dir       string
	env       []string
	ports     map[int]int // from the page's to the free one
	ids       entryIDs
	shell     io.Writer
	terminals []func() // each presses Ctrl-C and waits for the end; the newest is last
}

func newDesk(t *testing.T, binary string) *desk {
	d := &desk{t: t, dir: t.TempDir(), ports: map[int]int{}, ids: entryIDs{}}
	bin := filepath.Join(d.dir, "bin")
	d.must(os.Mkdir(bin, 0o700))
	d.must(os.Symlink(binary, filepath.Join(bin, "millrace")))
	d.must(os.Mkdir(filepath.Join(d.dir, filepath.Dir(drills)), 0o700))
	for _, file := range []string{"Makefile", drills} {
		d.must(os.WriteFile(filepath.Join(d.dir, file), []byte(read(t, file)), 0o600))
	}
	if cli, err := exec.LookPath("redis-cli"); err == nil {
		// Without --no-raw, redis-cli prints replies in another form to a file than to a terminal.
		script := fmt.Sprintf("#!/bin/sh\nexec %q --no-raw -p %s \"$@\"\n", cli, d.movePorts("6379"))
		d.must(os.WriteFile(filepath.Join(bin, "redis-cli"), []byte(script), 0o700))
	}
	d.env = append(strings.Fields(d.movePorts(`
		MILLRACE_CLIENT_ADDR=127.0.0.1:6379 MILLRACE_CLI_ADDR=127.0.0.1:6379 MILLRACE_HTTP_ADDR=127.0.0.1:9646
		MILLRACE_PEER_ADDR=127.0.0.1:7947 MILLRACE_GOSSIP_ADDR=127.0.0.1:7946 MILLRACE_BALLAST=0`)),
		"PATH="+bin+":"+os.Getenv("PATH"), "HOME="+d.dir, "TMPDIR="+d.dir,
		"GO=true") // so that make takes the binary that is there

	// At the end of its input, the shell stops the commands that it has started with &.
	shell := d.command("bash")
	input, err := shell.StdinPipe()
	d.must(err)
	d.shell = input
	d.start(shell, func() { input.Close() })
	fmt.Fprintln(input, `set -o pipefail; trap 'trap : TERM; kill 0; wait' EXIT`)
	return d
}

// buildExample puts a program of the directory examples on the path.
func (d *desk) buildExample(name string) {
	out, err := exec.Command("go", "build", "-o", filepath.Join(d.dir, "bin", name), "millrace/examples/"+name).CombinedOutput()
	if err != nil {
		d.t.Fatalf("build the example %s: %v\n%s", name, err, out)
	}
}

func (d *desk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// command returns a process with a process group of its own, as a terminal would give it.
func (d *desk) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = d.dir, d.env, &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// start starts cmd, and returns a function that calls ask and waits for the end. The end of the test calls it too.
func (d *desk) start(cmd *exec.Cmd, ask func()) (stop func()) {
	d.must(cmd.Start())
	stop = sync.OnceFunc(func() {
		ask()
		kill := time.AfterFunc(stepTimeout, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		defer kill.Stop()
		_ = cmd.Wait() // the exit code after an interrupt says nothing
	})
	d.t.Cleanup(stop)
	return stop
}

// do runs a step, and returns an error if its output or its exit code differs from the page.
func (d *desk) do(s step) error {
	if s.command == interrupt {
		last := len(d.terminals) - 1
		d.terminals[last]()
		d.terminals = d.terminals[:last]
		return nil
	}
	command := d.ids.fill(d.movePorts(s.command))
	s.output = strings.Split(d.movePorts(strings.Join(s.output, "\n")), "\n")
	deadline := time.Now().Add(stepTimeout)
	look := func() (string, int) { return d.run(command, deadline) }
	if s.keepsRunning {
		look = d.openTerminal(command)
	}
	for {
		output, code := look()
		if ids, ok := s.match(output, d.ids); ok && code == s.exitCode {
			d.ids = ids
			return nil
		}
		if !s.repeat && !s.keepsRunning || time.Now().After(deadline) {
			return fmt.Errorf("$ %s\nprinted this, with exit code %d:\n%s\nThe page has this, with exit code %d:\n%s",
				command, code, output, s.exitCode, strings.Join(s.output, "\n"))
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// run types a command into the shell. Its exit code is -1 if it has not ended at the deadline.
func (d *desk) run(command string, deadline time.Time) (output string, code int) {
	outFile, codeFile := d.newFile(), d.newFile()
	fmt.Fprintf(d.shell, "{ %s\n} </dev/null >%q 2>&1; echo $? >%q\n", command, outFile, codeFile)
	for deadline = deadline.Add(5 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if text, ended := strings.CutSuffix(d.contents(codeFile), "\n"); ended {
			code, err := strconv.Atoi(text)
			d.must(err)
			return d.contents(outFile), code
		}
	}
	return d.contents(outFile), -1
}

// openTerminal starts a command that keeps running, and returns a function for its output so far.
func (d *desk) openTerminal(command string) func() (string, int) {
	outFile := d.newFile()
	// The end of the input stops the command, also if this test is killed.
	cmd := d.command("bash", "-c", fmt.Sprintf("exec >%q 2>&1; (read -r; kill 0) <&0 & exec %s", outFile, command))
	_, err := cmd.StdinPipe()
	d.must(err)
	d.terminals = append(d.terminals, d.start(cmd, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }))
	return func() (string, int) { return d.contents(outFile), 0 }
}

func (d *desk) newFile() string {
	f, err := os.CreateTemp(d.dir, ".output")
	d.must(err)
	d.must(f.Close())
	return f.Name()
}

func (d *desk) contents(file string) string {
	b, err := os.ReadFile(file)
	d.must(err)
	return string(b)
}

// movePorts replaces the ports in text. Ports from 7300 to 7499 keep their distances, because
// millrace dev counts from its first one.
func (d *desk) movePorts(text string) string {
	return portPattern.ReplaceAllStringFunc(text, func(port string) string {
		n, _ := strconv.Atoi(port) // the pattern allows only digits
		first, count := n, 1
		if n >= 7300 && n < 7500 {
			first, count = 7300, 200
		}
		if d.ports[n] == 0 {
			free := freePorts(count)
			for i := range count {
				d.ports[first+i] = free + i
			}
		}
		return strconv.Itoa(d.ports[n])
	})
}

// nextPort is the first port that no page has got yet. It stays below the ports of the system and of cluster.FreePort.
var nextPort = struct {
	sync.Mutex
	n int
}{n: 10_000 + rand.IntN(1_000)}

// freePorts returns the first of count ports in a row on which nothing listens.
func freePorts(count int) int {
	nextPort.Lock()
	defer nextPort.Unlock()
	for free := 0; free < count; nextPort.n++ {
		ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", nextPort.n))
		if free++; err != nil {
			free = 0
			continue
		}
		ln.Close()
	}
	return nextPort.n - count
}
