package cluster

import (
	"flag"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// Main is the TestMain of the packages below this one. It adds the flag -lab to theirs, runs the tests and exits.
func Main(m *testing.M) {
	redis.SetLogger(&logging.VoidLogger{}) // nodes are down on purpose
	flag.BoolVar(&inLab, "lab", false, "run in namespaces, for tests that cut links; tests on loopback fail then")
	flag.Parse()
	if inLab {
		enterLab()
	}
	os.Exit(RunMain(m))
}

// SkipIfShort skips a long test in which nothing runs concurrently, so that the race detector
// has nothing to find: of tools that run alone, and of nodes that refuse to start.
func SkipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long, and worth little under the race detector; make test runs it")
	}
}
