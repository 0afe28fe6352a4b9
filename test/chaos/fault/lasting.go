package fault

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/netlab"
)

// Counters of the report for L7.
const (
	ServiceChecked   = "L7: lasting faults checked"
	serviceUnchecked = "L7: lasting faults not checked"
)

// lasting returns the plan of a fault that holds until the cluster must have mended itself, and then while the service
// of clients is measured (L7).
func lasting(fault inject) plan {
	return func(w *World, _ *rand.Rand) (inject, error) {
		s := check.Service{Usual: w.observe(1, baselineFor)}
		return func(w *World, rng *rand.Rand) (*injury, error) {
			hurt, err := fault(w, rng)
			if err != nil {
				return nil, err
			}
			heal := hurt.heal
			hurt.hold, hurt.heal = ProgressAfter, func() error {
				w.Lag()
				s.During = w.observe(int(progressFor/time.Second), time.Second)
				onTime := w.onTime(progressLag)
				if err := heal(); err != nil {
					return err
				}
				w.judgeService(s, onTime, hurt.what)
				return nil
			}
			return hurt, nil
		}, nil
	}
}

// judgeService adds a violation if s is broken, also by the rates that it then measures after the fault.
func (w *World) judgeService(s check.Service, onTime bool, what string) {
	if onTime && s.Judge().Broken != "" && w.Cluster.AwaitHealthy(healthyWithin) == nil {
		s.Usual = append(s.Usual, w.observe(1, baselineFor)...)
	}
	f := s.Judge()
	if !onTime || !f.Checked {
		w.Count(serviceUnchecked, 1)
		w.Logf("%s: L7 is not checked, because clients made too few calls or the harness ran late", what)
		return
	}
	w.Count(ServiceChecked, 1)
	if f.Broken != "" {
		w.Problems.Add("L7", "%v into %s: %s", ProgressAfter, what, f.Broken)
	}
}

// observe measures the service of clients in n periods of at least the length d.
func (w *World) observe(n int, d time.Duration) (periods []check.Period) {
	ready := w.ready()
	w.Clients.Take()
	from, acked := time.Now(), w.Acked()
	for range n {
		time.Sleep(d)
		p := check.Period{Calls: w.Clients.Take(), Took: time.Since(from), Acked: w.Acked() - acked, Ready: ready}
		from, acked, ready = from.Add(p.Took), acked+p.Acked, w.ready()
		for i := range ready {
			p.Ready[i] = p.Ready[i] && ready[i]
		}
		periods = append(periods, p)
	}
	return periods
}

// ready asks all nodes whether they are ready, as a load balancer does.
func (w *World) ready() []bool {
	ready := make([]bool, w.nodes())
	var wg sync.WaitGroup
	for i, n := range w.Cluster.Nodes {
		wg.Go(func() {
			if r, err := w.Cluster.Get(n, "/readyz", commandTimeout); err == nil {
				r.Body.Close()
				ready[i] = true
			}
		})
	}
	wg.Wait()
	return ready
}

// dataLeader returns the leader of a random shard that clients write to, and any other node.
func (w *World) dataLeader(rng *rand.Rand) (leader, other int) {
	leader = rng.IntN(w.nodes())
	led := w.led()
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(led)), func(id uint32) bool { return id == 0 || led[id].leader < 0 })
	if len(ids) > 0 {
		leader = led[ids[rng.IntN(len(ids))]].leader
	}
	return leader, (leader + 1 + rng.IntN(w.nodes()-1)) % w.nodes()
}

// slowSync is the time of a sync on a slow disk. A probe then gets a third of its rate at most.
const slowSync = 300 * time.Millisecond

// slowDisk delays each sync of a leader.
func slowDisk(w *World, rng *rand.Rand) (*injury, error) {
	n, _ := w.dataLeader(rng)
	w.Disturbed.begin(n)
	if _, err := w.debug(n, "FAULT", "delay", slowSync.String(), "ops=sync"); err != nil {
		return nil, err
	}
	w.Count("lasting: slow disks", 1)
	w.Disturbed.slowDiskUntil(w.Disturbed.now() + ProgressAfter) // by then a better node must lead
	return &injury{what: fmt.Sprintf("syncs of %v on node %d", slowSync, n+1), heal: func() error { return w.recover(n, "slow disk") }}, nil
}

// brokenLink cuts the link between a leader and one other node.
func brokenLink(w *World, rng *rand.Rand) (*injury, error) {
	return w.breakLink(w.dataLeader(rng)), nil
}

func (w *World) breakLink(a, b int) *injury {
	w.Lab.SetBoth(host(a), host(b), cut)
	w.Count("lasting: broken links", 1)
	return &injury{what: "a broken link between " + names([]int{a, b}), heal: func() error { w.Lab.Heal(); return nil }}
}

// onlyCopyCutOff leaves each shard one replica, and cuts the link between two nodes, of which one has a replica. No change
// of leader can serve the other one's clients then. Neither leads the cluster map, so no leader misses a replica.
func onlyCopyCutOff(w *World, rng *rand.Rand) (inject, error) {
	if err := w.setReplicas(1, true); err != nil {
		return nil, err
	}
	cutOff, err := lasting(func(w *World, rng *rand.Rand) (*injury, error) {
		// The replicas may have begun to spread meanwhile. A shard that moves has two voters, and no majority if the cut parts them.
		if err := w.awaitReplicas(1); err != nil {
			return nil, err
		}
		led, leads := w.led(), make([]int, w.nodes())
		for _, l := range led {
			if l.leader >= 0 {
				leads[l.leader]++
			}
		}
		others := slices.DeleteFunc(rng.Perm(w.nodes()), func(n int) bool { return n == led[0].leader })
		slices.SortStableFunc(others, func(a, b int) int { return leads[b] - leads[a] })
		hurt := w.breakLink(others[0], others[1])
		hurt.what += ", with one replica of each shard"
		return hurt, nil
	})(w, rng)
	return func(w *World, rng *rand.Rand) (*injury, error) {
		hurt, err := cutOff(w, rng)
		if err != nil {
			return nil, err
		}
		heal := hurt.heal
		hurt.heal = func() error { return errors.Join(heal(), w.setReplicas(usualReplicas, true)) }
		return hurt, nil
	}, err
}

// A flapping link stays down and up for times between these bounds. Each silence is long enough for an election.
const (
	flapMin = 1200 * time.Millisecond
	flapMax = 2500 * time.Millisecond
)

// breakMemory is the time for which a node counts a break against its link; see package fitness.
const breakMemory = 20 * time.Second

// flappingLink begins when the nodes have forgotten the breaks of earlier faults. Otherwise the other end may seem to have more bad
// links than the leader, which then hands over only when these are forgotten, perhaps while L7 is measured.
func flappingLink(w *World, rng *rand.Rand) (inject, error) {
	time.Sleep(breakMemory - baselineFor)
	return lasting(flapping(false))(w, rng)
}

// flapping returns a fault that cuts and heals a link of a leader again and again. With all, it does so to the links
// to all other nodes.
func flapping(all bool) inject {
	return func(w *World, rng *rand.Rand) (*injury, error) {
		n, other := w.dataLeader(rng)
		others := []int{other}
		if all {
			others = slices.Delete(w.indexes(), n, n+1)
		}
		down, up := between(rng, flapMin, flapMax), between(rng, flapMin, flapMax)
		ctx, stop := context.WithCancel(context.Background())
		var flapper sync.WaitGroup
		flapper.Go(func() {
			for ctx.Err() == nil {
				for _, i := range others {
					w.Lab.SetBoth(host(n), host(i), cut)
				}
				pause(ctx, down)
				w.Lab.Heal()
				pause(ctx, up)
			}
		})
		w.Count("lasting: flapping links", 1)
		what := fmt.Sprintf("flapping between node %d and %s, %v down and %v up", n+1, names(others), down, up)
		return &injury{what: what, heal: func() error { stop(); flapper.Wait(); return nil }}, nil
	}
}

// proxyLead is the time that a killed node's last packets take, so that its port is taken again before its peers dial it.
const proxyLead = 100 * time.Millisecond

// closingPort kills a leader whose peer port then accepts connections and closes them, as a proxy in front of it would.
func closingPort(w *World, rng *rand.Rand) (*injury, error) {
	n, _ := w.dataLeader(rng)
	for i := range w.nodes() {
		w.Lab.Set(host(n), host(i), netlab.Link{Delay: proxyLead})
	}
	killed := w.kill([]int{n})
	ln, err := w.Lab.Listen(host(n), fmt.Sprintf("%v:%d", netlab.Addr(host(n)), PeerPort))
	w.Lab.Heal()
	if err != nil {
		return nil, err
	}
	var proxy sync.WaitGroup
	proxy.Go(func() {
		for nc, err := ln.Accept(); err == nil; nc, err = ln.Accept() {
			nc.Close()
			w.Count("lasting: connections accepted and closed", 1)
		}
	})
	// The injury is not marked as killed, because the other nodes cannot tell this death from a silence.
	return &injury{what: "kill -9 " + names(killed) + " behind a port that accepts and closes", nodes: killed, heal: func() error {
		err := ln.Close()
		proxy.Wait()
		return errors.Join(err, w.revive(killed))
	}}, nil
}
