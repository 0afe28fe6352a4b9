package fitness

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/shardclient"
)

// A node is not ready after so many findings that it is cut off, one in each fitness.Interval.
const (
	behindLinkFindings = 6 // leaderships move sooner, if they can
	isolatedFindings   = 2 // no move can help, and links that flap leave few chances for a finding
)

// finding is the result of one look at the links. The zero finding says that the node is served.
type finding struct {
	why     string // how the node is cut off
	needs   int    // the number of findings that make it unready
	unknown bool   // it hears nobody, as in each gap of links that flap
}

// CutOff finds out whether this node cannot reach a leader that other nodes reach. Its clients should then go elsewhere.
// That needs evidence that the others are well, because an outage of the whole cluster must leave the nodes ready.
type CutOff struct {
	Fitness *Watch
	Shards  *shardclient.Client
	why     atomic.Pointer[string] // nil unless the node is cut off
}

// Reason returns how the node is cut off, or "" if it is not.
func (c *CutOff) Reason() string {
	if why := c.why.Load(); why != nil {
		return *why
	}
	return ""
}

// Run looks for the evidence until ctx ends.
func (c *CutOff) Run(ctx context.Context) error {
	c.judge(ctx, c.examine)
	return nil
}

// judge turns the findings of examine into a verdict, until ctx ends.
func (c *CutOff) judge(ctx context.Context, examine func(context.Context) finding) {
	for findings := 0; tick.Sleep(ctx, tick.Until(Interval)); {
		switch f := examine(ctx); {
		case f.unknown: // the last verdict stands
		case f.why == "":
			findings = 0
			c.why.Store(nil)
		default:
			findings++
			if findings >= f.needs {
				c.why.Store(&f.why)
			}
		}
	}
}

// examine returns how this node is cut off now.
func (c *CutOff) examine(ctx context.Context) finding {
	var own Report
	var isolated, othersAreWell bool
	c.Fitness.track(func(t *Tracker) {
		now := time.Now()
		own, isolated, othersAreWell = t.Report(now), t.Isolated(now), t.OthersAreWell()
	})
	if isolated && (len(own.Faults) > 1 || c.severalAnswer(atMost(own.Suspects, maxAsked))) {
		return finding{why: "the other nodes run, but this node has no good link to most of them", needs: isolatedFindings}
	}
	if len(own.Faults) == 0 || !othersAreWell {
		return finding{unknown: isolated}
	}
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	for _, s := range c.Shards.Members.Table().Shards() {
		if leader := c.leaderOf(ctx, s.ID, own); own.Faults[leader] != Fit {
			return finding{why: fmt.Sprintf("this node has no good link to node %.8s, which leads shard %d", leader, s.ID), needs: behindLinkFindings}
		}
	}
	return finding{}
}

// severalAnswer reports whether gossip gets an answer from more than one of nodes.
func (c *CutOff) severalAnswer(nodes []string) bool {
	var answers atomic.Int32
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			if c.Shards.Members.Gossip.Answers(node) {
				answers.Add(1)
			}
		})
	}
	wg.Wait()
	return answers.Load() > 1
}

// leaderOf returns the leader of a shard, or "". It checks a hint that names a suspect, because that node cannot correct it.
// If no other replica knows a leader, and a majority is behind bad links, one of those stands for it.
func (c *CutOff) leaderOf(ctx context.Context, shard uint32, own Report) string {
	suspected := func(node string) bool { return slices.Contains(own.Suspects, node) }
	if hint, _ := c.Shards.Leaders.Get(shard); hint != "" && !suspected(hint) {
		return hint
	}
	replicas := c.Shards.Members.Table().Replicas(shard)
	for _, node := range slices.DeleteFunc(slices.Clone(replicas), suspected) {
		if p, err := c.Shards.Delivery.Probe(ctx, node, shard); err == nil && p.Leader != "" {
			return p.Leader
		}
	}
	beyond := slices.DeleteFunc(slices.Clone(replicas), func(node string) bool { return own.Faults[node] == Fit })
	if len(beyond) > len(replicas)/2 {
		return beyond[0]
	}
	return ""
}
