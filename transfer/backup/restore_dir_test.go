package backup

import (
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"millrace/admin"
)

// startRestored restores a moment, and returns a connection to a node that runs on it.
func startRestored(t *testing.T, r *Repository, moment string) (*admin.Conn, Restored) {
	n := newTestNode(t)
	n.config.DataDir = filepath.Join(t.TempDir(), "data")
	done := must(r.Restore(t.Context(), must(r.Find(t.Context(), moment)), RestoreOptions{Dir: n.config.DataDir, Log: slog.New(slog.DiscardHandler)}))
	return n.start(), done
}

// A restored mirror keeps a stream that its source has deleted, until it is resumed. A promoted mirror stays promoted,
// and gives out jobs even if a failback had stopped that.
func TestRestoredMirrorIsPaused(t *testing.T) {
	t.Parallel()
	origin := newTestNode(t)
	production := origin.start()
	source, standby := startNode(t)
	add(production, "a")
	must(standby.Do("MILLRACE", "MIRROR", "CREATE", "follows", *origin.addr.Load(), "a"))
	must(standby.Do("MILLRACE", "MIRROR", "CREATE", "ended", *origin.addr.Load(), "b"))
	must(standby.Do("MILLRACE", "MIRROR", "PROMOTE", "ended"))
	must(standby.Do("MILLRACE", "MIRROR", "CREATE", "drains", *origin.addr.Load(), "c"))
	must(standby.Do("MILLRACE", "MIRROR", "PROMOTE", "drains"))
	must(standby.Do("MILLRACE", "MIRROR", "DRAIN", "drains"))
	eventually(t, "the mirror has the entry", func() bool { return must(standby.Do("XLEN", "a")).Int == 1 })
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	must(r.Create(t.Context(), source))
	must(production.Do("DEL", "a"))

	c, done := startRestored(t, r, "latest")
	if !slices.Equal(done.PausedMirrors, []string{"follows"}) {
		t.Errorf("the restore names the mirrors %q", done.PausedMirrors)
	}
	for name, want := range map[string]string{"follows": "paused", "ended": "promoted", "drains": "promoted"} {
		if got := must(c.Mirror(name)).State; got != want {
			t.Errorf("the mirror %q is %s, want %s", name, got, want)
		}
	}
	if n := must(c.Do("XLEN", "a")).Int; n != 1 {
		t.Errorf("the restored stream has %d entries", n)
	}
	must(c.Do("MILLRACE", "MIRROR", "RESUME", "follows"))
	eventually(t, "the deletion follows", func() bool { return must(c.Do("XLEN", "a")).Int == 0 })
}
