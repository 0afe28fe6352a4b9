package backups

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var (
	mirrorRounds = flag.Int("mirror-rounds", 0, "failovers and failbacks of TestMirrorDrill; 0 skips it")
	mirrorApart  = flag.Duration("mirror-apart", 0, "time for which TestMirrorDrill first cuts the two clusters apart")
)

// TestMirrorDrill loses the source of a mirror in the middle of its work, again and again. Both sides have three nodes, and
// nodes of both are killed, paused or cut off, also while the writes move back. `make mirror-drill` runs it.
func TestMirrorDrill(t *testing.T) {
	if *mirrorRounds == 0 {
		t.Skip("needs -mirror-rounds")
	}
	l := cluster.OpenLab(t, 6)
	a, b := l.Start(cluster.Options{Shards: 3}), l.Start(cluster.Options{Shards: 2})
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--prefix=eu:", "--from", cluster.AddrList(a), "--addr", cluster.AddrList(b), "--yes")
	stayApart(t, l, a, b)
	for round := range *mirrorRounds {
		drill(t, l, a, b, fmt.Sprint("eu:", round))
	}
}

// stayApart cuts the mirror b off for -mirror-apart, while a takes writes. The lag must not look small, and b must then get all entries.
func stayApart(t *testing.T, l *cluster.Lab, a, b *cluster.Cluster) {
	writes := cluster.StartLoad("eu:apart", 4, a.Nodes[0].Addr.Client)
	cluster.AwaitMirrored(t, b.Nodes[0])
	l.Cut(a.Nodes, b.Nodes)
	time.Sleep(*mirrorApart)
	c := cluster.AdminConn(t, b.Nodes[0])
	defer c.Close()
	if m, err := c.Mirror("dc"); err != nil || m.LagMS != -1 && m.LagMS < mirrorApart.Milliseconds() { // a new leader knows no lag
		t.Errorf("after %v apart: %+v, %v", *mirrorApart, m, err)
	}
	l.Heal()
	healed := time.Now()
	cluster.AwaitMirrored(t, b.Nodes[0])
	t.Logf("after %v apart, the mirror caught up in %v", *mirrorApart, time.Since(healed).Round(100*time.Millisecond))
	writes.End(t, a)
	cluster.AwaitMirrored(t, b.Nodes[0])
	if n := uncopied(t, a, b, writes.Streams); n > 0 {
		t.Fatalf("the mirror lacks %d entries", n)
	}
	for _, s := range writes.Streams {
		insist(t, "stream", "delete", s, "--yes", "--addr", cluster.AddrList(a))
	}
}

// disturb kills, pauses or cuts off a random node of each cluster, and may cut the clusters apart. It heals that after up to three seconds.
func disturb(l *cluster.Lab, a, b *cluster.Cluster) {
	heals := []func(){l.Heal}
	for _, c := range []*cluster.Cluster{a, b} {
		n := c.Nodes[rand.IntN(len(c.Nodes))]
		switch rand.IntN(3) {
		case 0:
			c.Kill(n)
			heals = append(heals, func() { c.Restart(n) })
		case 1:
			c.Pause(n)
			heals = append(heals, func() { c.Resume(n) })
		default:
			l.Cut([]*cluster.Node{n}, cluster.Others(c, n))
		}
	}
	if rand.IntN(3) == 0 {
		l.Cut(a.Nodes, b.Nodes)
	}
	time.Sleep(rand.N(3 * time.Second))
	for _, heal := range heals {
		heal()
	}
}

// lose takes the source a away from its mirror b. Either all its nodes die, or they go on behind a cut link.
func lose(l *cluster.Lab, a, b *cluster.Cluster) (bringBack func()) {
	if rand.IntN(2) == 0 {
		l.Cut(a.Nodes, b.Nodes)
		time.Sleep(rand.N(time.Second)) // the source takes writes that the mirror does not get
		return l.Heal
	}
	for _, n := range a.Nodes {
		a.Kill(n)
	}
	return func() {
		for _, n := range a.Nodes {
			a.Restart(n)
		}
	}
}

// insist repeats a command of the tool until it succeeds, as the documentation tells operators to do after an interruption.
func insist(t *testing.T, args ...string) {
	t.Helper()
	cluster.Eventually(t, strings.Join(args[:2], " "), func() bool {
		code, out := cluster.Exec(t, args...)
		if code != 0 {
			t.Logf("%v: %s", args[:2], out)
		}
		return code == 0
	})
}

// drill is one failover from a to b, and the way back, with streams whose names begin with name.
func drill(t *testing.T, l *cluster.Lab, a, b *cluster.Cluster, name string) {
	before := cluster.StartLoad(name, 4, a.Addrs()...)
	before.Acked(t, 100)
	pending := leavePending(t, a, before.Streams[0])
	cluster.AwaitMirrored(t, b.Nodes[0])
	disturb(l, a, b)
	b.WaitHealthy()
	cluster.Eventually(t, "entries are copied", func() bool { return len(cluster.IDsOf(t, b.Nodes[0], before.Streams)) > 100 })
	bringBack := lose(l, a, b)
	before.Stop()
	insist(t, "mirror", "promote", "dc", "--addr", cluster.AddrList(b), "--yes")
	wantAgain(t, b, before.Streams[0], pending)
	bringBack()
	before.End(t, a)
	lost := uncopied(t, a, b, before.Streams)

	for _, s := range before.Streams { // so that the two sides have parted
		insist(t, "stream", "add", s, "p=promoted", "--addr", cluster.AddrList(b))
	}
	promoted, after := cluster.IDsOf(t, b.Nodes[0], before.Streams), cluster.StartLoad(name+":after", 2, b.Addrs()...)
	cluster.Eventually(t, "entries are written", func() bool { return len(cluster.IDsOf(t, b.Nodes[0], after.Streams)) > 100 })
	failback := []string{"mirror", "failback", "dc", "--grace=1s", "--from", cluster.AddrList(b), "--addr", cluster.AddrList(a), "--yes"}
	interrupt := cluster.Background(t, a.Binary(), failback...)
	time.Sleep(rand.N(3 * time.Second))
	disturb(l, a, b)
	interrupt()
	insist(t, failback...)
	after.End(t, a)
	b.WaitHealthy()

	if got := cluster.IDsOf(t, a.Nodes[0], before.Streams); !slices.Equal(got, promoted) {
		t.Fatalf("%s: the promoted side had %d entries, and %d came back", name, len(promoted), len(got))
	}
	c := cluster.AdminConn(t, a.Nodes[0])
	defer c.Close()
	aside, err := c.Strings("KEYS", "unmirrored:*")
	if got := cluster.IDsOf(t, a.Nodes[0], aside); err != nil || len(got) != lost {
		t.Fatalf("%s: %d entries were never copied, and %d are set aside: %v", name, lost, len(got), err)
	}
	t.Logf("%s: %d entries were within the lag, and are set aside", name, lost)
	if _, err := c.Do(slices.Concat([]string{"DEL"}, aside, before.Streams, after.Streams)...); err != nil {
		t.Fatal(err)
	}
}

// leavePending lets a group read ten entries and acknowledge the first five. It returns the IDs of the others.
func leavePending(t *testing.T, c *cluster.Cluster, stream string) []string {
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	cluster.MustSend(t, cl, "XGROUP", "CREATE", stream, "g", "0")
	ids := readNew(t, cl, stream, 10)
	cluster.MustSend(t, cl, cluster.ToAny(append([]string{"XACK", stream, "g"}, ids[:5]...))...)
	return ids[5:]
}

// wantAgain checks that the group of a promoted mirror first gets the entries that were pending at the source.
func wantAgain(t *testing.T, c *cluster.Cluster, stream string, pending []string) {
	c.WaitHealthy()
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	if got := readNew(t, cl, stream, len(pending)); !slices.Equal(got, pending) {
		t.Fatalf("%s: after the promotion the group gets %v, and %v were pending", stream, got, pending)
	}
}

func readNew(t *testing.T, cl *redis.Client, stream string, count int) (ids []string) {
	got, err := cl.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: "g", Consumer: "c", Streams: []string{stream, ">"}, Count: int64(count), Block: -1}).Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range got[0].Messages {
		ids = append(ids, m.ID)
	}
	return ids
}

// uncopied returns the number of entries that only the source has. The mirror must have all entries before them.
func uncopied(t *testing.T, source, mirror *cluster.Cluster, streams []string) (n int) {
	mirror.WaitHealthy()
	for _, s := range streams {
		all, copied := cluster.IDsOf(t, source.Nodes[0], []string{s}), cluster.IDsOf(t, mirror.Nodes[0], []string{s})
		inOrder := func(x, y string) int { return cluster.CompareIDs(strings.Fields(x)[0], strings.Fields(y)[0]) }
		slices.SortFunc(all, inOrder)
		slices.SortFunc(copied, inOrder)
		if len(copied) > len(all) || !slices.Equal(copied, all[:len(copied)]) {
			t.Fatalf("%s: the %d entries of the mirror are not the first of the %d at the source", s, len(copied), len(all))
		}
		n += len(all) - len(copied)
	}
	return n
}
