package placement

import (
	"crypto/rand"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	raw "millrace/test/chaos/client"
	"millrace/test/chaos/netlab"
	"millrace/test/cluster"
)

var regionsTurn = flag.Duration("regions-turn", 0, "time for which TestRegionsDrill measures each figure; 0 skips it")

// The loads of TestRegionsDrill.
const (
	casualWriters = 8
	pipeWriters   = 24
	pipeDepth     = 1000 // XADDs in flight on one connection, which may have 1,024
	pipeBatch     = 100  // XADDs that are sent together
)

// regionStreams has a stream for each of three shards.
var regionStreams = []string{"{b}", "{c}", "{a}"}

// regionFigures are the results for one round trip.
type regionFigures struct {
	link            time.Duration // the round trip as a client measures it
	alone, casual   time.Duration // medians of a write
	oneStream, rate float64       // entries of 1 KiB a second, to one stream and to all shards
}

// TestRegionsDrill measures three nodes in three regions, with the leaders and the clients in the first. The second region is one round
// trip away, and the third one and a half. At the longest round trip, the first region is then lost. `make regions-drill` runs it.
func TestRegionsDrill(t *testing.T) {
	if *regionsTurn == 0 {
		t.Skip("needs -regions-turn")
	}
	trips := []time.Duration{0, 2 * time.Millisecond, 30 * time.Millisecond, 60 * time.Millisecond}
	l := cluster.OpenLab(t, 3*len(trips))
	var near regionFigures
	table := "| round trip | as measured | XADD, one client | 8 clients | 1 KiB, one stream | 1 KiB, three shards | ratio to no delay |\n"
	for i, trip := range trips {
		c := startRegions(t, l, trip)
		before := c.HealthyStatus(c.Nodes[0]).Shards
		f := measureRegions(t, l, c, trip)
		for j, s := range c.HealthyStatus(c.Nodes[0]).Shards {
			if s.Term != before[j].Term {
				t.Errorf("at %v, %s had a needless election", trip, s.Name())
			}
		}
		if trip == 0 {
			near = f
		}
		table += fmt.Sprintf("| %v | %.1f ms | %.1f ms | %.1f ms | %.1f k/s | %.1f k/s | %.2f |\n",
			trip, 1e3*f.link.Seconds(), 1e3*f.alone.Seconds(), 1e3*f.casual.Seconds(), f.oneStream/1e3, f.rate/1e3, f.rate/near.rate)
		most := f.link * 6 / 5
		if near.alone > f.link/5 { // as at 2 ms, where the syncs alone take more than a fifth
			most += near.alone
		}
		if f.alone > most {
			t.Errorf("at %v, a write takes %v, which is more than %v", trip, f.alone, most)
		}
		if f.rate < near.rate/2 {
			t.Errorf("at %v, %.0f entries a second are less than half of %.0f", trip, f.rate, near.rate)
		}
		if i == len(trips)-1 {
			loseRegion(t, l, c)
		}
		c.Close()
	}
	t.Log("\n" + table)
}

// startRegions starts a cluster whose links have their delays from the first packet on, and waits until its first node leads all shards.
func startRegions(t *testing.T, l *cluster.Lab, trip time.Duration) *cluster.Cluster {
	first := len(l.Hosts) + 1
	l.SetBoth(first, first+1, netlab.Link{Delay: trip / 2})
	l.SetBoth(first, first+2, netlab.Link{Delay: trip * 3 / 4})
	l.SetBoth(first+1, first+2, netlab.Link{Delay: trip * 3 / 4})
	c := l.Start(cluster.Options{Shards: len(regionStreams), Hosts: func(i int) cluster.Host {
		return cluster.Host{Args: []string{"--locality", "region=" + []string{"eu", "us", "ap"}[i]}}
	}})
	cluster.MustExec(t, 0, "cluster", "set", "leader-locality", "region=eu", "--wait", "--addr", c.Nodes[0].Addr.Client)
	awaitHome(t, c)
	return c
}

// awaitHome waits until the first node leads all data shards.
func awaitHome(t *testing.T, c *cluster.Cluster) {
	cluster.Eventually(t, "all leaders are in the first region", func() bool { return leadsOf(c)[0] == len(regionStreams) })
}

func measureRegions(t *testing.T, l *cluster.Lab, c *cluster.Cluster, trip time.Duration) (f regionFigures) {
	// The lab's timers are late, so a PING over an equal link tells the true round trip.
	l.SetBoth(netlab.Client, l.Hosts[c.Nodes[1]], netlab.Link{Delay: trip / 2})
	f.link = medianOf(t, c.Nodes[1], 1, *regionsTurn/4, 0, "PING")
	l.SetBoth(netlab.Client, l.Hosts[c.Nodes[1]], netlab.Link{})

	home, xadd := c.Nodes[0], []string{"XADD", regionStreams[0], "*", "v", strings.Repeat("v", 100)}
	f.alone = medianOf(t, home, 1, *regionsTurn/2, 0, xadd...)
	f.casual = medianOf(t, home, casualWriters, *regionsTurn/2, 4*f.alone, xadd...)
	f.rate = pipelinedRate(t, home, regionStreams)
	f.oneStream = pipelinedRate(t, home, regionStreams[:1])
	return f
}

// medianOf returns the median time of a command that clients repeat for the time d, each with random pauses up to pause.
func medianOf(t *testing.T, n *cluster.Node, clients int, d, pause time.Duration, argv ...string) time.Duration {
	times := make([][]time.Duration, clients)
	onConnections(t, n, clients, func(i int, conn *raw.Conn) error {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(mathrand.N(pause + 1)) {
			began := time.Now()
			if err := conn.Send(argv); err != nil {
				return err
			}
			if err := receiveOK(conn); err != nil {
				return err
			}
			times[i] = append(times[i], time.Since(began))
		}
		return nil
	})
	all := slices.Sorted(slices.Values(slices.Concat(times...)))
	return all[len(all)/2]
}

// pipelinedRate returns how many pipelined entries of 1 KiB are acknowledged in a second. It does not count the first half of a turn,
// in which the windows of TCP and of the shards open.
func pipelinedRate(t *testing.T, n *cluster.Node, streams []string) float64 {
	from := time.Now().Add(*regionsTurn / 2)
	until := from.Add(*regionsTurn)
	acked := make([]int, pipeWriters)
	onConnections(t, n, pipeWriters, func(i int, conn *raw.Conn) error {
		for open := 0; open > 0 || time.Now().Before(until); open-- {
			for ; open+pipeBatch <= pipeDepth && time.Now().Before(until); open += pipeBatch {
				if err := conn.Send(randomEntries(streams[i%len(streams)])...); err != nil {
					return err
				}
			}
			if open == 0 {
				break
			}
			if err := receiveOK(conn); err != nil {
				return err
			}
			if now := time.Now(); now.After(from) && now.Before(until) {
				acked[i]++
			}
		}
		return nil
	})
	sum := 0
	for _, n := range acked {
		sum += n
	}
	return float64(sum) / regionsTurn.Seconds()
}

// randomEntries returns a batch of XADDs whose values do not compress.
func randomEntries(stream string) [][]string {
	values := make([]byte, pipeBatch<<10)
	_, _ = rand.Read(values) // never fails
	batch := make([][]string, pipeBatch)
	for i := range batch {
		batch[i] = []string{"XADD", stream, "*", "v", string(values[i<<10:][:1<<10])}
	}
	return batch
}

// receiveOK reads a reply, which must not be an error.
func receiveOK(conn *raw.Conn) error {
	v, _, err := conn.Receive()
	if err == nil && v.IsErr() {
		return fmt.Errorf("%s", v.Str)
	}
	return err
}

// onConnections runs f on so many connections to n at once, and ends the test if one fails.
func onConnections(t *testing.T, n *cluster.Node, count int, f func(i int, conn *raw.Conn) error) {
	errs := make([]error, count)
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			conn, err := cluster.DialRaw(n.Addr.Client)
			if err == nil {
				defer conn.Close()
				err = f(i, conn)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// loseRegion cuts the leaders' region off while clients write in all regions, and then kills its node. The other two must
// have every acknowledged entry without it. When it is back, the leaders must return.
func loseRegion(t *testing.T, l *cluster.Lab, c *cluster.Cluster) {
	home, rest := c.Nodes[0], c.Nodes[1:]
	c.WaitHealthy()
	writes := cluster.StartLoad("region", 6, slices.Concat(c.Addrs(), c.Addrs())...)
	time.Sleep(*regionsTurn)
	writes.Resumed(t)
	links := []netlab.Link{l.Link(l.Hosts[home], l.Hosts[rest[0]]), l.Link(l.Hosts[home], l.Hosts[rest[1]])}
	l.Cut(c.Nodes[:1], rest)
	c.Kill(home)
	lost := time.Now()
	writes.Resumed(t)
	t.Logf("all streams took writes again %v after the loss of the leaders' region", time.Since(lost).Round(100*time.Millisecond))
	writes.Stop()
	writes.Done.Wait()
	for _, n := range rest {
		cluster.CheckReplica(t, writes.Ledger, fmt.Sprint("node ", n.Index+1), n, writes.Streams)
	}
	for _, p := range writes.Ledger.Problems() {
		t.Error(p)
	}
	acked, _, _, _ := writes.Ledger.Counts()
	t.Logf("%d acknowledged entries were checked in both other regions", acked)

	for i, n := range rest {
		l.SetBoth(l.Hosts[home], l.Hosts[n], links[i])
	}
	if err := c.Launch(home); err != nil {
		t.Fatal(err)
	}
	awaitHome(t, c)
}

// TestLeaderLocality keeps the leaders in a region of two nodes, through a drain, and lets no shard leave it.
func TestLeaderLocality(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 2, Hosts: func(i int) cluster.Host {
		return cluster.Host{Args: []string{"--locality", "region=" + []string{"us", "eu", "eu"}[i]}}
	}})
	cluster.WaitReplicas(t, c, 3)
	run := func(want int, line string) (out string) {
		t.Helper()
		cluster.Eventually(t, line, func() bool { // a leader that is new refuses for a moment
			var code int
			code, out = cluster.Exec(t, append(strings.Fields(line), "--addr", c.Nodes[0].Addr.Client)...)
			return code == want
		})
		return out
	}
	awaitLeads := func(want ...int) {
		t.Helper()
		cluster.Eventually(t, fmt.Sprint("the nodes lead ", want), func() bool { return slices.Equal(leadsOf(c), want) })
	}
	if out := run(0, "cluster set leader-locality region=eu --wait"); !strings.Contains(out, "leader-locality  region=eu") {
		t.Errorf("the setting is not shown:\n%s", out)
	}
	awaitLeads(0, 1, 1)
	transfer := "shard transfer 1 " + c.Nodes[0].ID()
	cluster.Eventually(t, "the transfer is refused", func() bool { return strings.Contains(run(3, transfer), "outside the leader-locality") })
	run(0, "node drain "+c.Nodes[1].ID())
	awaitLeads(0, 0, 2)
	run(0, "shard pin 1")
	cluster.Eventually(t, "the transfer of a pinned shard is refused", func() bool { return strings.Contains(run(3, transfer), "outside the leader-locality") })

	// No node in the place may lead. The status says so, and only a wait for the leaders fails.
	c.Kill(c.Nodes[2])
	awaitLeads(2, 0, 0)
	if out := run(10, "cluster set leader-locality region=eu --wait --timeout 500ms"); !strings.Contains(out, "no replica there can lead") {
		t.Errorf("the wait does not name its cause:\n%s", out)
	}
	run(0, "cluster set moves on --wait")
	out := run(10, "status")
	if !strings.Contains(out, "notice leaders-away: 2 of 2 shards are led outside region=eu") || !strings.Contains(out, "the leader-locality is region=eu") {
		t.Errorf("the status lacks the leaders or the setting:\n%s", out)
	}
}

// leadsOf returns how many data shards each node leads.
func leadsOf(c *cluster.Cluster) []int {
	st, _ := c.Status(c.Nodes[0]) // also of a cluster that is not healthy
	leads := make([]int, len(c.Nodes))
	for _, n := range st.Nodes {
		leads[slices.IndexFunc(c.Nodes, func(o *cluster.Node) bool { return o.ID() == n.ID })] = n.Leads
	}
	return leads
}
