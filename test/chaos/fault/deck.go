package fault

import (
	"math/rand/v2"
	"slices"
	"time"

	"millrace/internal/objstore/s3test"
	"millrace/test/chaos/netlab"
)

// inject injects a fault with random details. The result tells how to heal it.
type inject func(w *World, rng *rand.Rand) (*injury, error)

// plan prepares a fault in a healthy cluster, before any fault of its round begins.
type plan func(w *World, rng *rand.Rand) (inject, error)

// injury is a fault that was injected and is not yet healed.
type injury struct {
	what   string        // a description for the report
	nodes  []int         // the nodes whose shards must get other leaders
	killed bool          // their processes have ended, so that the others need not wait out a silence
	hold   time.Duration // how long to wait before healing
	heal   func() error
}

// card is a kind of fault.
type card struct {
	name   string
	copies int // number of cards in a deck; 0: one, if the run asks for the fault by its name
	inject inject
	plan   plan // returns the inject of a card that has none
	// single marks a fault that takes away a minority of the nodes. If that is one node,
	// and the fault is the only one of its round, the promises of availability are measured.
	single bool
	// network marks a fault that needs a lab. A round has at most one such fault, because
	// healing one heals all links.
	network bool
	// alone marks a fault that is never combined with others.
	alone bool
	// faulty marks a fault that needs servers built with the tag faults.
	faulty bool
	// member marks a fault that takes a node's data away, or a part of it. A round has at most one such
	// fault, because a shard does not survive two empty disks among three replicas.
	member bool
	// bucket marks a fault that needs a bucket. A round has at most one such fault, because healing one heals all.
	bucket bool
	// long marks a fault that takes 20 s or more. A short run deals it only if it asks for the fault by its name.
	long bool
	// early marks a fault that lies in the first half of a deck, so that a run of half an hour has it even on a slow machine.
	early bool
	nodes int // the smallest number of nodes that it needs
}

// cards are all kinds of faults.
var cards = []card{
	{name: "kill leader", copies: 10, inject: killed(oneLeader), single: true},
	{name: "kill leader alone", copies: 2, inject: killed(oneLeader), single: true, alone: true}, // the others nearly always join a partition
	{name: "kill one", copies: 5, inject: killed(anyOne), single: true},
	{name: "kill majority", copies: 6, inject: killed(majority)},
	{name: "kill all", copies: 4, inject: killed(everyone)},
	{name: "power cut", copies: 1, inject: powerCut(oneLeader), single: true, faulty: true},
	{name: "power cut of all", copies: 2, inject: powerCut(everyone), faulty: true},
	{name: "pause leader", copies: 10, inject: paused(oneLeader, 100*time.Millisecond, 6*time.Second), single: true},
	{name: "pause leader long", copies: 1, inject: paused(oneLeader, 5*time.Second, 30*time.Second), single: true},
	{name: "pause follower", copies: 3, inject: paused(oneFollower, 100*time.Millisecond, 6*time.Second), single: true},
	{name: "pause majority", copies: 9, inject: paused(majority, 100*time.Millisecond, 5*time.Second)},
	{name: "pause all", copies: 9, inject: paused(everyone, 100*time.Millisecond, 3*time.Second)},
	{name: "halves", copies: 22, inject: partition("halves", halves), single: true, network: true},
	{name: "alone", copies: 19, inject: partition("one node", alone), single: true, network: true},
	{name: "bridge", copies: 22, inject: partition("bridge", bridge), network: true},
	{name: "one way", copies: 22, inject: partition("one way", oneWay), single: true, network: true},
	{name: "clients from leader", copies: 22, inject: clientCut, network: true},
	{name: "ring", copies: 3, inject: partition("ring", ring), network: true, nodes: 4},
	{name: "link", copies: 1, inject: partition("one link", oneLink), network: true},
	{name: "vanished", copies: 1, inject: vanished, single: true, network: true},
	{name: "delay", copies: 1, inject: bad("delays", "100±50 ms", netlab.Link{Delay: 50 * time.Millisecond, Jitter: 25 * time.Millisecond}), network: true},
	{name: "loss", copies: 1, inject: bad("losses", "20 % loss", netlab.Link{Loss: 0.2}), network: true},
	{name: "slow link", copies: 1, inject: slow, network: true},
	{name: "gossip split", copies: 1, inject: gossipCut, network: true},
	{name: "attacker", copies: 1, inject: attacked, network: true, alone: true},
	{name: "swizzle", copies: 1, inject: swizzle, network: true},
	{name: "clock jump", copies: 2, inject: clockJump},
	{name: "clock strobe", copies: 1, inject: clockStrobe},
	{name: ClocksAhead, copies: 1, inject: clocksAhead, alone: true, early: true},
	{name: "transfers", copies: 1, inject: transfers, alone: true},
	{name: "transfer storm", copies: 1, inject: transferStorm},
	{name: "split", copies: 1, inject: splitShard},
	{name: "overload", copies: 1, inject: overload},
	{name: "giants", copies: 1, inject: giants, alone: true},
	{name: "rolling restart", copies: 1, inject: rolling, alone: true},
	{name: "slow disk", copies: 1, inject: disk("slow disk", []string{"delay", "60ms", "ops=sync"}, 3*time.Second, 8*time.Second, false), alone: true, faulty: true},
	{name: "disk stalls", copies: 1, inject: disk("disk stalls", []string{"stall", "ops=sync"}, time.Second, 7*time.Second, false), alone: true, faulty: true},
	{name: "disk hangs", copies: 1, inject: disk("disk hangs", []string{"stall", "ops=sync"}, 25*time.Second, 25*time.Second, true, exitDiskHung), alone: true, faulty: true},
	{name: "disk error", copies: 1, inject: disk("EIO on sync", []string{"eio", "ops=sync", "times=1"}, 5*time.Second, 5*time.Second, true, exitDiskFailing), alone: true, faulty: true},
	{name: "torn write", copies: 2, inject: disk("torn write", []string{"torn", "files=log", "after=20"}, 8*time.Second, 8*time.Second, true, killedBySignal), alone: true, faulty: true},
	{name: "flipped bit", copies: 1, inject: disk("flipped bit", []string{"flip", "ops=read", "files=sst", "times=1"}, 4*time.Second, 4*time.Second, false, exitCorrupt), alone: true, faulty: true},
	{name: "disk full", copies: 1, inject: diskFull, alone: true},
	{name: "bucket down", copies: 2, inject: inBucket("is down", s3test.Faults{Down: true}, 7*time.Second), bucket: true},
	{name: "bucket stalls", copies: 2, inject: inBucket("stalls", s3test.Faults{Stall: true}, 7*time.Second), bucket: true},
	{name: "slow bucket", copies: 1, inject: inBucket("takes 400 ms for a request", s3test.Faults{Delay: 400 * time.Millisecond}, 5*time.Second), bucket: true},
	{name: "cut bodies", copies: 1, inject: inBucket("cuts every third reply", s3test.Faults{CutEvery: 3}, 5*time.Second), bucket: true},
	{name: "bucket refuses", copies: 1, inject: inBucket("answers every second request with 503", s3test.Faults{RefuseEvery: 2}, 5*time.Second), bucket: true},
	{name: "replace", copies: 2, inject: replace, member: true, nodes: 4},
	{name: "drain", copies: 1, inject: drain, alone: true},
	{name: "replicas", copies: 1, inject: moreReplicas, member: true, nodes: 5},
	{name: "wiped", copies: 2, inject: wiped, member: true, nodes: 4},
	{name: "divergent snapshot", copies: 1, inject: divergent, network: true},
	{name: "late snapshot", copies: 2, inject: late, network: true},
	{name: KillSender, copies: 2, inject: midCopy(true), alone: true, early: true, nodes: MoveNodes},
	{name: KillReceiver, copies: 2, inject: midCopy(false), alone: true, early: true, nodes: MoveNodes},
	{name: "without one", copies: 1, inject: withoutOne, alone: true},
	{name: "rotten file", copies: 1, inject: rotten, member: true, alone: true, nodes: 4},
	{name: "lost tail", copies: 2, plan: lostTail(false), member: true},
	{name: "lost tail and kill all", copies: 3, plan: lostTail(true), member: true},
	{name: "earlier copy", copies: 4, plan: earlierCopy, member: true},
	{name: "copy of a lone voter", copies: 1, plan: otherVoters(1), member: true, alone: true, long: true},
	{name: "copy with other voters", copies: 1, plan: otherVoters(2, 5), member: true, alone: true, long: true},
	{name: "lasting slow disk", copies: 1, plan: lasting(slowDisk), alone: true, long: true, faulty: true},
	{name: "broken link", copies: 1, plan: lasting(brokenLink), alone: true, long: true, network: true},
	{name: "only copy cut off", copies: 1, plan: onlyCopyCutOff, alone: true, long: true, network: true},
	{name: "flapping link", copies: 1, plan: flappingLink, alone: true, long: true, network: true},
	{name: "flapping node", copies: 1, plan: lasting(flapping(true)), alone: true, long: true, network: true},
	{name: "closing port", copies: 1, plan: lasting(closingPort), single: true, alone: true, long: true, network: true},
	{name: "stranger", copies: 1, inject: stranger, alone: true, long: true, early: true, network: true},
	{name: "running copy", copies: 1, inject: runningCopies(anyOne), alone: true, long: true, early: true, network: true},
	{name: "running copies", copies: 1, inject: runningCopies(majority), alone: true, long: true, early: true, network: true},
	{name: "returning volume", copies: 1, inject: returningVolume, alone: true, long: true, early: true},
	{name: "wrong password", copies: 1, inject: wrongPassword, alone: true, long: true, early: true, network: true},
	{name: "intact copy away", plan: intactAway, member: true, alone: true}, // it ends the cluster, and the checks of its era
}

// deck deals cards in a random order. An empty deck is filled and shuffled anew.
type deck struct {
	rng   *rand.Rand
	all   []*card // a full deck
	cards []*card // the cards not yet dealt
}

// newDeck returns the deck of all kinds of faults that are possible in a world. If only is
// not empty, it holds no other kinds than these.
func newDeck(rng *rand.Rand, w *World, only []string) *deck {
	d := &deck{rng: rng}
	for i := range cards {
		c := &cards[i]
		if c.network && w.Lab == nil || c.faulty && !w.FaultyDisks || c.bucket && w.Bucket == nil || c.nodes > w.nodes() ||
			c.name == "overload" && w.Overload == nil || c.name == "giants" && w.Giants == nil || c.name == "disk full" && w.SmallDisk < 0 {
			continue
		}
		if len(only) > 0 && !slices.Contains(only, c.name) || len(only) == 0 && c.long && !w.LongRun {
			continue
		}
		copies := c.copies
		if len(only) > 0 {
			copies = max(copies, 1)
		}
		for range copies {
			d.all = append(d.all, c)
		}
	}
	return d
}

// deal returns the next card that fits, or nil when none of the remaining cards does.
func (d *deck) deal(fits func(*card) bool) *card {
	if len(d.cards) == 0 {
		d.cards = append(d.cards, d.all...)
		d.rng.Shuffle(len(d.cards), func(i, j int) { d.cards[i], d.cards[j] = d.cards[j], d.cards[i] })
		half := (len(d.cards) + 1) / 2
		for i := half; i < len(d.cards); i++ {
			if c := d.cards[i]; c.early {
				d.cards = slices.Insert(slices.Delete(d.cards, i, i+1), d.rng.IntN(half), c)
			}
		}
	}
	for i, c := range d.cards {
		if fits(c) {
			d.cards = append(d.cards[:i], d.cards[i+1:]...)
			return c
		}
	}
	return nil
}
