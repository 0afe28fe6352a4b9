package statetest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"millrace/resp"
)

// LiveRedis is a Redis to compare with.
type LiveRedis struct {
	T    Failer
	Conn net.Conn
	In   *resp.ValueReader
}

// NewLiveRedis connects to the Redis at REDIS_ADDR, or starts the redis-server in PATH. It
// skips the test when there is neither. It deletes everything in that Redis.
func NewLiveRedis(t *testing.T) *LiveRedis {
	t.Helper()
	addr := os.Getenv("REDIS_ADDR")
	if addr == "" {
		addr = startRedis(t)
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	r := &LiveRedis{T: t, Conn: conn, In: resp.NewValueReader(conn, 0)}
	r.Do(Argv("FLUSHALL"))
	return r
}

// startRedis starts a redis-server that writes no files on a free port. It stops when the
// test ends.
func startRedis(t *testing.T) (addr string) {
	path, err := exec.LookPath("redis-server")
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("REDIS_ADDR is not set, and there is no redis-server to compare with")
	}
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "redis.sock")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	l.Close()
	cmd := exec.Command(path, "--port", fmt.Sprint(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", filepath.Dir(socket))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		_ = cmd.Wait() // it reports the kill
	})
	addr = fmt.Sprintf("127.0.0.1:%d", port)
	for deadline := time.Now().Add(10 * time.Second); ; {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
			return addr
		}
		if time.Now().After(deadline) {
			t.Fatalf("redis-server does not answer: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Do sends one command and returns its reply.
func (r *LiveRedis) Do(argv [][]byte) resp.Value {
	r.T.Helper()
	r.Conn.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := r.Conn.Write(resp.AppendCommand(nil, argv...)); err != nil {
		r.T.Fatal(err)
	}
	v, err := r.In.ReadValue()
	if err != nil {
		r.T.Fatalf("%q: %v", argv, err)
	}
	return v
}

// Version returns the version of the Redis as a number: 7.0 is 700.
func (r *LiveRedis) Version() int {
	r.T.Helper()
	_, after, ok := strings.Cut(string(r.Do(Argv("INFO", "server")).Str), "redis_version:")
	if !ok {
		r.T.Fatal("INFO names no version")
	}
	return versionNumber(after)
}

// versionNumber reads the first two numbers of a version: "7.0.15" is 700.
func versionNumber(s string) int {
	var major, minor int
	_, _ = fmt.Sscanf(s, "%d.%d", &major, &minor)
	return 100*major + minor
}

// ReplayScripts replays scripts against a live Redis 7.0 or newer, and returns the number of blocks that it compared.
func ReplayScripts(t *testing.T, paths []string) (blocks int) {
	redis := NewLiveRedis(t)
	redis.Do(Argv("CONFIG", "SET", "rdbcompression", "no")) // because DUMP here does not compress
	version := redis.Version()
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			redis.Do(Argv("FLUSHALL"))
			apart := false // whether the two differ until the next reset
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				switch {
				case d.Cmd == "reset":
					apart = false
					redis.Do(Argv("FLUSHALL"))
					for _, s := range []string{"entries 100", "bytes 4096"} {
						redis.Do(Argv(strings.Fields("CONFIG SET stream-node-max-" + s)...))
					}
					return d.Expected
				case d.HasArg("clock") || d.HasArg("ours") || d.HasArg("level"):
					apart = true
				case d.HasArg("since"):
					var since string
					d.ScanArgs(t, "since", &since)
					apart = apart || versionNumber(since) > version
				}
				if apart || d.Cmd == "records" || d.Cmd == "check" {
					return d.Expected
				}
				blocks++
				proto := 2
				if d.HasArg("proto") {
					d.ScanArgs(t, "proto", &proto)
				}
				redis.Do(Argv("HELLO", fmt.Sprint(proto)))
				got := redis.block(d, proto)
				want := d.Expected
				if version < 808 {
					want = NewerField.ReplaceAllString(want, "")
				}
				if got == want || d.HasArg("times") && WithoutTimes(got) == WithoutTimes(want) {
					return d.Expected
				}
				return got
			})
		})
	}
	return blocks
}

// block runs a block of a script and returns its output.
func (r *LiveRedis) block(d *datadriven.TestData, proto int) string {
	var out strings.Builder
	if d.Cmd == "exec" {
		r.Do(Argv("MULTI"))
	}
	for line := range strings.Lines(d.Input) {
		words := ScriptWords(r.T, line)
		switch {
		case d.Cmd == "type":
			words = []string{"SET", words[0], "x"}
		case words[0] == "_setting":
			words = append([]string{"CONFIG", "SET"}, words[1:]...)
		}
		v := r.Do(Argv(words...))
		if d.Cmd == "run" {
			fmt.Fprintln(&out, PrintReply(v, proto, d.HasArg("hex")))
		}
	}
	if d.Cmd == "exec" {
		for _, v := range r.Do(Argv("EXEC")).Elems {
			fmt.Fprintln(&out, resp.Print(v, proto))
		}
	}
	return out.String()
}

// Line is Do for arguments that are separated by blanks.
func (r *LiveRedis) Line(line string) resp.Value {
	r.T.Helper()
	return r.Do(Argv(strings.Fields(line)...))
}

// NewerField matches a field of XINFO STREAM FULL that came with Redis 8.8.
var NewerField = regexp.MustCompile(`"nacked-count"[,:] :0, `)

// clocks match the parts of replies that depend on the time.
var clocks = []*regexp.Regexp{
	regexp.MustCompile(`("(?:idle|inactive|seen-time|active-time)"[,:] ):\d+`),
	regexp.MustCompile(`(\["[\d-]+", "[^"]*", ):\d+(, :\d+\])`), // XPENDING, XINFO STREAM FULL
	regexp.MustCompile(`(\["[\d-]+", ):\d+(, :\d+\])`),          // XINFO STREAM FULL
	regexp.MustCompile(`(\], ):[1-9]\d*(, :\d+\])`),             // XREADGROUP CLAIM
	regexp.MustCompile(`(\], ):0(, :[1-9]\d*\])`),
}

// WithoutTimes replaces the times in a printed reply.
func WithoutTimes(reply string) string {
	for _, re := range clocks {
		reply = re.ReplaceAllString(reply, "${1}T${2}")
	}
	return reply
}
