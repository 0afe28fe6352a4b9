package cluster

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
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
	l := openLab(t, 6)
	a, b := l.start(Options{Shards: 3}), l.start(Options{Shards: 2})
	mustExec(t, 0, "mirror", "create", "dc", "--prefix=eu:", "--from", addrList(a), "--addr", addrList(b), "--yes")
	stayApart(t, l, a, b)
	for round := range *mirrorRounds {
		drill(t, l, a, b, fmt.Sprint("eu:", round))
	}
}

func addrList(c *Cluster) string { return strings.Join(c.Addrs(), ",") }

// stayApart cuts the mirror b off for -mirror-apart, while a takes writes. The lag must not look small, and b must then get all entries.
func stayApart(t *testing.T, l *lab, a, b *Cluster) {
	writes := startLoad("eu:apart", 4, a.Nodes[0].Addr.Client)
	mirrored(t, b.Nodes[0])
	l.cut(a.Nodes, b.Nodes)
	time.Sleep(*mirrorApart)
	c := adminConn(t, b.Nodes[0])
	defer c.Close()
	if m, err := c.Mirror("dc"); err != nil || m.LagMS != -1 && m.LagMS < mirrorApart.Milliseconds() { // a new leader knows no lag
		t.Errorf("after %v apart: %+v, %v", *mirrorApart, m, err)
	}
	l.Heal()
	healed := time.Now()
	mirrored(t, b.Nodes[0])
	t.Logf("after %v apart, the mirror caught up in %v", *mirrorApart, time.Since(healed).Round(100*time.Millisecond))
	writes.end(t, a)
	mirrored(t, b.Nodes[0])
	if n := uncopied(t, a, b, writes.streams); n > 0 {
		t.Fatalf("the mirror lacks %d entries", n)
	}
	for _, s := range writes.streams {
		insist(t, "stream", "delete", s, "--yes", "--addr", addrList(a))
	}
}

// disturb kills, pauses or cuts off a random node of each cluster, and may cut the clusters apart. It heals that after up to three seconds.
func disturb(l *lab, a, b *Cluster) {
	heals := []func(){l.Heal}
	for _, c := range []*Cluster{a, b} {
		n := c.Nodes[rand.IntN(len(c.Nodes))]
		switch rand.IntN(3) {
		case 0:
			c.Kill(n)
			heals = append(heals, func() { c.Restart(n) })
		case 1:
			c.Pause(n)
			heals = append(heals, func() { c.Resume(n) })
		default:
			l.cut([]*Node{n}, others(c, n))
		}
	}
	if rand.IntN(3) == 0 {
		l.cut(a.Nodes, b.Nodes)
	}
	time.Sleep(rand.N(3 * time.Second))
	for _, heal := range heals {
		heal()
	}
}

// lose takes the source a away from its mirror b. Either all its nodes die, or they go on behind a cut link.
func lose(l *lab, a, b *Cluster) (bringBack func()) {
	if rand.IntN(2) == 0 {
		l.cut(a.Nodes, b.Nodes)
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
	eventually(t, strings.Join(args[:2], " "), func() bool {
		code, out := Exec(t, args...)
		if code != 0 {
			t.Logf("%v: %s", args[:2], out)
		}
		return code == 0
	})
}

// drill is one failover from a to b, and the way back, with streams whose names begin with name.
func drill(t *testing.T, l *lab, a, b *Cluster, name string) {
	before := startLoad(name, 4, a.Addrs()...)
	before.acked(t, 100)
	pending := leavePending(t, a, before.streams[0])
	mirrored(t, b.Nodes[0])
	disturb(l, a, b)
	b.WaitHealthy()
	eventually(t, "entries are copied", func() bool { return len(idsOf(t, b.Nodes[0], before.streams)) > 100 })
	bringBack := lose(l, a, b)
	before.stop()
	insist(t, "mirror", "promote", "dc", "--addr", addrList(b), "--yes")
	wantAgain(t, b, before.streams[0], pending)
	bringBack()
	before.end(t, a)
	lost := uncopied(t, a, b, before.streams)

	for _, s := range before.streams { // so that the two sides have parted
		insist(t, "stream", "add", s, "p=promoted", "--addr", addrList(b))
	}
	promoted, after := idsOf(t, b.Nodes[0], before.streams), startLoad(name+":after", 2, b.Addrs()...)
	eventually(t, "entries are written", func() bool { return len(idsOf(t, b.Nodes[0], after.streams)) > 100 })
	failback := []string{"mirror", "failback", "dc", "--from", addrList(b), "--addr", addrList(a), "--yes"}
	interrupt := background(t, a.bin, failback...)
	time.Sleep(rand.N(3 * time.Second))
	disturb(l, a, b)
	interrupt()
	insist(t, failback...)
	after.end(t, a)
	b.WaitHealthy()

	if got := idsOf(t, a.Nodes[0], before.streams); !slices.Equal(got, promoted) {
		t.Fatalf("%s: the promoted side had %d entries, and %d came back", name, len(promoted), len(got))
	}
	c := adminConn(t, a.Nodes[0])
	defer c.Close()
	aside, err := c.Strings("KEYS", "unmirrored:*")
	if got := idsOf(t, a.Nodes[0], aside); err != nil || len(got) != lost {
		t.Fatalf("%s: %d entries were never copied, and %d are set aside: %v", name, lost, len(got), err)
	}
	t.Logf("%s: %d entries were within the lag, and are set aside", name, lost)
	if _, err := c.Do(slices.Concat([]string{"DEL"}, aside, before.streams, after.streams)...); err != nil {
		t.Fatal(err)
	}
}

// leavePending lets a group read ten entries and acknowledge the first five. It returns the IDs of the others.
func leavePending(t *testing.T, c *Cluster, stream string) []string {
	cl := client(c.Nodes[0].Addr.Client)
	defer cl.Close()
	do(t, cl, "XGROUP", "CREATE", stream, "g", "0")
	ids := readNew(t, cl, stream, 10)
	do(t, cl, toAny(append([]string{"XACK", stream, "g"}, ids[:5]...))...)
	return ids[5:]
}

// wantAgain checks that the group of a promoted mirror first gets the entries that were pending at the source.
func wantAgain(t *testing.T, c *Cluster, stream string, pending []string) {
	c.WaitHealthy()
	cl := client(c.Nodes[0].Addr.Client)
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
func uncopied(t *testing.T, source, mirror *Cluster, streams []string) (n int) {
	mirror.WaitHealthy()
	for _, s := range streams {
		all, copied := idsOf(t, source.Nodes[0], []string{s}), idsOf(t, mirror.Nodes[0], []string{s})
		inOrder := func(x, y string) int { return CompareIDs(strings.Fields(x)[0], strings.Fields(y)[0]) }
		slices.SortFunc(all, inOrder)
		slices.SortFunc(copied, inOrder)
		if len(copied) > len(all) || !slices.Equal(copied, all[:len(copied)]) {
			t.Fatalf("%s: the %d entries of the mirror are not the first of the %d at the source", s, len(copied), len(all))
		}
		n += len(all) - len(copied)
	}
	return n
}
