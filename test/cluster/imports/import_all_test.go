package imports

import (
	"fmt"
	"testing"

	"millrace/test/cluster"
)

// TestImportFollowsAllDatabases moves a Redis whose database 0 becomes 5, through the commands that cross databases.
// Another application has database 9 of the cluster, and later database 10.
func TestImportFollowsAllDatabases(t *testing.T) {
	r := newImportRig(t)
	zero, from := startRedis(t, t.TempDir(), "--databases", "20")
	one, two, far := onDatabase(t, zero, 1), onDatabase(t, zero, 2), onDatabase(t, zero, 17)
	cluster.MustSend(t, zero, "RPUSH", "jobs", "a", "b")
	cluster.MustSend(t, one, "MSET", "cached", 1, "moved", "m")
	cluster.MustSend(t, far, "SET", "k", "far")
	r.wantIn(9, "SET theirs 1 => OK")
	follow := []string{"--follow", from, r.spool, "--all-databases"}
	r.run(1, "database 17 of the source has keys.*--renumber 17=N", follow...)
	r.run(1, "database 1 of the source has keys.*gives its number to database 0", append(follow, "--renumber=0=1,17=0")...)
	r.run(1, "database 0, which is 9 in the cluster: .*has keys already", append(follow, "--renumber=0=9,17=0")...)
	r.wantIn(1, "DBSIZE => 0")

	const renumber = "--renumber=0=5,17=0"
	start := func() (kill func()) {
		return cluster.Background(t, r.bin, append([]string{"import", r.addr, renumber}, follow...)...)
	}
	kill := start()
	r.arrives(far, "mark")
	r.wantIn(10, "SET theirs 1 => OK")
	cluster.MustSend(t, one, "PEXPIREAT", "moved", 1<<42)
	cluster.MustSend(t, one, "MOVE", "moved", 2)
	cluster.MustSend(t, one, "FLUSHDB")
	cluster.MustSend(t, one, "INCR", "cached")
	if !oldSource(t) {
		cluster.MustSend(t, zero, "COPY", "jobs", "jobs", "DB", 3)
	}
	cluster.MustSend(t, zero, "SWAPDB", 0, 2)
	cluster.MustSend(t, two, "RPUSH", "jobs", "c")
	r.arrives(far, "mark")
	r.wantIn(2, "LRANGE jobs 0 -1 => a,b,c\nEXISTS moved => 0")
	r.wantIn(5, fmt.Sprint("EXISTS jobs => 0\nPEXPIRETIME moved => ", int64(1<<42)))
	r.run(0, "equal", "verify", from, "--all-databases", renumber)

	kill()
	cluster.MustSend(t, zero, "FLUSHALL")
	cluster.MustSend(t, zero, "RPUSH", "jobs", "d")
	r.run(1, "the spool is for --all-databases, with --renumber 0=5,17=0", follow...)
	r.run(1, "the spool is for --all-databases", "--follow", from, r.spool)
	start()
	r.arrives(far, "mark")
	five := onDatabase(t, zero, 5)
	cluster.MustSend(t, five, "SET", "homeless", 1)
	r.run(12, "database 5 of the source has got keys", r.cutOver(from)...)
	cluster.MustSend(t, five, "MOVE", "homeless", 6)
	r.run(10, "has ended", r.cutOver(from)...)
	for database, keys := range map[int]int{0: 1, 1: 0, 2: 0, 3: 0, 5: 1, 6: 1, 9: 1, 10: 1} {
		r.wantIn(database, fmt.Sprint("DBSIZE => ", keys))
	}
}

// TestImportResumesASwap kills the import again and again within a SWAPDB of two databases that have the same names.
func TestImportResumesASwap(t *testing.T) {
	r := newImportRig(t)
	zero, from := startRedis(t, t.TempDir())
	one := onDatabase(t, zero, 1)
	for i := range 200 {
		cluster.MustSend(t, zero, "SET", fmt.Sprint("k", i), "zero")
		cluster.MustSend(t, one, "RPUSH", fmt.Sprint("k", i+100), "one")
	}
	link := startRelay(t, r.target.Options().Addr)
	start := func(addr string) (kill func()) {
		return cluster.Background(t, r.bin, "import", "--follow", "--all-databases", from, r.spool, addr)
	}
	kill := start(r.addr)
	r.arrives(zero, "mark")
	kill()
	cluster.MustSend(t, zero, "SWAPDB", 0, 1)
	cluster.MustSend(t, zero, "RPUSH", "k150", "after")
	// The first stage sends about 150 kB, the second 100 kB, and the third 120 kB.
	for _, allowance := range []int64{60, 200, 160, 60} {
		link.allowance.Store(allowance << 10)
		kill := start("--addr=" + link.addr)
		cluster.Eventually(t, "the allowance is used up", func() bool {
			return link.allowance.Load() < 0 || r.target.LLen(t.Context(), "k150").Val() == 2
		})
		kill()
	}
	start(r.addr)
	r.arrives(zero, "mark")
	r.run(0, `equal +402 `, "verify", from, "--all-databases")
	r.run(0, "has ended", r.cutOver(from)...)
	r.wantIn(0, "DBSIZE => 201")
	r.wantIn(1, "DBSIZE => 201")
}

// TestImportSparesSharedDatabase ends at a flush that would delete keys which the cluster had before.
func TestImportSparesSharedDatabase(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	r.wantReplies("SET theirs 1 => OK")
	follow := []string{"--follow", "--all-databases", "--replace", from, r.spool}
	kill := cluster.Background(t, r.bin, append([]string{"import", r.addr}, follow...)...)
	r.arrives(source, "mark")
	kill()
	cluster.MustSend(t, source, "FLUSHALL")
	r.run(1, "has run FLUSHALL, and the cluster had keys there", follow...)
	r.wantReplies("EXISTS theirs mark => 2")
}

// TestImportSparesLateUser has another application begin to use two databases of the cluster before the source does.
func TestImportSparesLateUser(t *testing.T) {
	for _, flag := range []string{"--replace=false", "--replace"} {
		t.Run(flag, func(t *testing.T) {
			r := newImportRig(t)
			zero, from := startRedis(t, t.TempDir())
			follow := []string{"--follow", "--all-databases", flag, from, r.spool}
			start := func() (kill func()) {
				return cluster.Background(t, r.bin, append([]string{"import", r.addr}, follow...)...)
			}
			kill := start()
			r.arrives(zero, "mark")
			r.wantIn(1, "SET theirs 1 => OK")
			r.wantIn(2, "SET theirs 1 => OK")
			cluster.MustSend(t, onDatabase(t, zero, 1), "SET", "ours", 1)
			cluster.MustSend(t, onDatabase(t, zero, 3), "SET", "ours", 1)
			cluster.MustSend(t, zero, "SWAPDB", 2, 3)
			r.arrives(zero, "mark")
			kill()
			cluster.MustSend(t, onDatabase(t, zero, 2), "FLUSHDB")
			cluster.MustSend(t, onDatabase(t, zero, 1), "FLUSHDB")
			keys := "DBSIZE => 1"
			if flag == "--replace" {
				r.run(1, "database 2: the source has run FLUSHDB, and the cluster had keys there", follow...)
				keys = "EXISTS theirs ours => 2"
			} else {
				start()
				r.arrives(zero, "mark")
				r.run(10, "has ended", r.cutOver(from)...)
			}
			r.wantIn(1, keys)
			r.wantIn(2, keys)
		})
	}
}

// TestFailedCutOverKeepsOtherPause lets a cut-over fail while somebody else has paused the source for longer.
func TestFailedCutOverKeepsOtherPause(t *testing.T) {
	r := newImportRig(t)
	if oldSource(t) {
		t.Skip("the source cannot pause its writers")
	}
	source, from := startRedis(t, t.TempDir())
	cluster.MustSend(t, onDatabase(t, source, 4), "SET", "behind", 1)
	r.follow(from)
	r.arrives(source, "mark")
	r.wantReplies("SET stray 1 => OK")
	cluster.MustSend(t, source, "CLIENT", "PAUSE", 600_000, "WRITE")
	r.run(12, `(?s)not imported: database 4 +1.*only in the cluster`, r.cutOver(from)...)
	written := make(chan error, 1)
	go func() { written <- source.Set(t.Context(), "late", 1, 0).Err() }()
	cluster.Eventually(t, "the writer is held back", func() bool { return infoHas(t, source, "blocked_clients:1") })
	cluster.MustSend(t, source, "CLIENT", "UNPAUSE")
	if err := <-written; err != nil {
		t.Fatal(err)
	}
}
