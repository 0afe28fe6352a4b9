package clients

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// The programs in testdata/outage have the same two times.
const (
	pause = 200 * time.Millisecond // after each entry of a producer, and after each error
	block = 10 * time.Second       // of a consumer's XREADGROUP
)

// The modes and the roles of a worker.
const (
	viaSentinel = "sentinel"
	viaCluster  = "cluster"
	produce     = "produce"
	consume     = "consume"
)

// worker describes a producer or a consumer. A program gets it as arguments, and the password in REDISCLI_AUTH:
//
//	PROGRAM sentinel|cluster default|tuned produce|consume KEY ADDR...
//
// A producer adds entries with rising numbers in the field "v", and prints the number of each that
// was acknowledged. A consumer prints the number of each entry that it gets, and then sends XACK.
// Both print their errors and go on with the same client, unless its library leaves reconnecting to the application.
type worker struct {
	mode  string
	tuned bool // with the setting that docs/how-to/applications.md recommends
	role  string
	key   string
	addrs []string
}

// runner runs a worker with one library until ctx ends.
type runner func(ctx context.Context, w worker, out io.Writer) error

// outageClient is one way to use a library.
type outageClient struct {
	library string
	run     runner
	mode    string
	tuned   bool
	// sleeps is how long the library waits by itself after a connection has ended. Its gaps may be longer by so much.
	sleeps time.Duration
	// stallsIn are the outages in which the library's gaps have no bound. It must still lose nothing.
	stallsIn []string
}

func (c outageClient) String() string {
	if c.tuned {
		return c.library + " " + c.mode + " tuned"
	}
	return c.library + " " + c.mode
}

func outageClients(t *testing.T) []outageClient {
	var (
		python   = script(t, systemPython, "client.py")
		node     = script(t, "node", "client.js")
		phpredis = script(t, "php", "phpredis.php")
		predis   = script(t, "php", "predis.php")
		ruby     = script(t, "ruby", "client.rb")
		perl     = script(t, "perl", "client.pl")
	)
	return []outageClient{
		{library: "go-redis", run: goRedisWorker, mode: viaSentinel},
		{library: "go-redis", run: goRedisWorker, mode: viaSentinel, tuned: true},
		// It reloads the slots once a minute, or after a redirection.
		{library: "go-redis", run: goRedisWorker, mode: viaCluster, stallsIn: []string{kill}},
		{library: "go-redis", run: goRedisWorker, mode: viaCluster, tuned: true},

		{library: "rueidis", run: rueidisWorker, mode: viaSentinel},
		{library: "rueidis", run: rueidisWorker, mode: viaCluster, sleeps: time.Second},

		{library: "redis-py", run: python, mode: viaSentinel},
		// It asks one fixed node for the keys of XREADGROUP, and cannot reload the slots once its first startup node has failed.
		{library: "redis-py", run: python, mode: viaCluster, sleeps: time.Second, stallsIn: []string{restart, kill}},
		{library: "redis-py", run: python, mode: viaCluster, sleeps: time.Second, tuned: true},

		// It reloads the slots only after MOVED, which it does not get, because its connections look like those of a plain client.
		{library: "node-redis", run: node, mode: viaCluster, stallsIn: []string{restart, kill}},
		{library: "node-redis", run: node, mode: viaCluster, tuned: true},

		{library: "phpredis", run: phpredis, mode: viaSentinel},
		// It never returns to a node at which a reconnection has failed, so a rolling restart can leave it with none.
		{library: "phpredis", run: phpredis, mode: viaCluster, stallsIn: []string{restart}},
		{library: "phpredis", run: phpredis, mode: viaCluster, tuned: true},

		// It forgets each Sentinel that has failed once, so a rolling restart can leave it with none.
		{library: "Predis", run: predis, mode: viaSentinel, sleeps: time.Second, stallsIn: []string{restart}},
		{library: "Predis", run: predis, mode: viaSentinel, sleeps: time.Second, tuned: true},
		// It drops each node that has failed from its pool, and gives up for good once that is empty.
		{library: "Predis", run: predis, mode: viaCluster, stallsIn: []string{restart}},
		{library: "Predis", run: predis, mode: viaCluster, tuned: true},

		{library: "redis-rb", run: ruby, mode: viaSentinel},
		{library: "redis-rb", run: ruby, mode: viaCluster},

		// It never connects a second time.
		{library: "Perl", run: perl, mode: viaSentinel, stallsIn: []string{restart, kill, cut}},
		{library: "Perl", run: perl, mode: viaSentinel, tuned: true},

		{library: "hiredis", run: compiled(t, "client.c"), mode: viaSentinel},
	}
}

func script(t *testing.T, interpreter, file string) runner {
	needs(t, interpreter)
	return command(interpreter, filepath.Join("testdata", "outage", file))
}

func compiled(t *testing.T, file string) runner {
	needs(t, "gcc")
	bin := filepath.Join(t.TempDir(), "client")
	out, err := exec.Command("gcc", "-Wall", "-Wextra", "-Werror", "-o", bin, filepath.Join("testdata", "outage", file), "-lhiredis").CombinedOutput()
	if err != nil {
		t.Fatalf("compile: %v\n%s", err, out)
	}
	return command(bin)
}

func command(name string, args ...string) runner {
	return func(ctx context.Context, w worker, out io.Writer) error {
		options := "default"
		if w.tuned {
			options = "tuned"
		}
		cmd := exec.CommandContext(ctx, name, slices.Concat(args, []string{w.mode, options, w.role, w.key}, w.addrs)...)
		cmd.Env = append(os.Environ(), "NODE_PATH=/usr/share/nodejs")
		cmd.Stdout, cmd.Stderr = out, out
		return cmd.Run()
	}
}
