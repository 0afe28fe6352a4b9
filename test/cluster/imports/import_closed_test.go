package imports

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
)

// TestCutOverClosesSource sends a write to Redis after a cut-over and its pause. Only the printed way back lets it through.
func TestCutOverClosesSource(t *testing.T) {
	for name, pause := range map[string]time.Duration{"with a pause": 10 * time.Second, "without one": 0} {
		t.Run(name, func(t *testing.T) {
			r := newImportRig(t)
			if oldSource(t) {
				t.Skip("the source cannot pause its writers")
			}
			source, from := startRedis(t, t.TempDir())
			r.follow(from)
			r.arrives(source, "mark")
			r.run(0, "has ended(?s:.*)send it CLIENT UNPAUSE", "cutover", from, r.spool, fmt.Sprint("--pause-source=", pause))
			time.Sleep(pause) // the clock is that of Redis
			written := make(chan error, 1)
			go func() { written <- source.Set(t.Context(), "late", 1, 0).Err() }()
			cluster.Eventually(t, "the writer is held back", func() bool { return infoHas(t, source, "blocked_clients:1") })
			cluster.MustSend(t, source, "CLIENT", "UNPAUSE")
			if err := <-written; err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestCutOverClosesSourceWithoutPause has a user that may not pause Redis. A cut-over that cannot close it at all ends nothing.
func TestCutOverClosesSourceWithoutPause(t *testing.T) {
	r := newImportRig(t)
	if oldSource(t) {
		t.Skip("the source has no rights for subcommands")
	}
	source, from := startRedis(t, t.TempDir(), "--min-replicas-max-lag", "0")
	r.follow(from)
	cluster.MustSend(t, source, "ACL", "SETUSER", "default", "-client|pause", "-config|set")
	r.arrives(source, "mark")
	r.run(4, "--leave-source-open", "cutover", from, r.spool)
	r.arrives(source, "mark")

	cluster.MustSend(t, source, "ACL", "SETUSER", "default", "+config|set")
	r.run(0, "has ended(?s:.*)send it CONFIG SET min-replicas-to-write 0", "cutover", from, r.spool)
	if err := source.Set(t.Context(), "late", 1, 0).Err(); !strings.HasPrefix(fmt.Sprint(err), "NOREPLICAS") {
		t.Errorf("a late write: %v", err)
	}
	cluster.MustSend(t, source, "CONFIG", "SET", "min-replicas-to-write", 0)
	cluster.MustSend(t, source, "SET", "late", 1)
}

func TestCutOverLeavesSourceOpen(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	r.follow(from)
	r.arrives(source, "mark")
	r.run(0, "has ended(?s:.*)takes writes again", "cutover", from, r.spool, "--leave-source-open")
	cluster.MustSend(t, source, "SET", "of another application", 1)
}
