package tiering

import (
	"context"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
)

const (
	// tierCheckSoon is the time between two comparisons of the settings while the node has no answers yet.
	// tierCheckAgain is that time while they differ.
	tierCheckSoon  = 100 * time.Millisecond
	tierCheckAgain = time.Second
	// coldMemory is the time for which cold entries count after a node has last reported some. A new leader must first count them.
	coldMemory = 10 * time.Second
)

// tierFacts are the settings of tiered storage that the nodes have reported.
type tierFacts struct {
	own      admin.TierNode
	answers  []admin.TierNode // own included
	nodes    int              // in the cluster
	inUse    bool             // the cluster has a marker
	reaches  bool             // this node has found that marker in its bucket
	haveCold bool             // the cluster has cold entries
}

// tierVerdict says what a node may do with its settings of tiered storage.
type tierVerdict struct {
	uploads bool // a majority can read its segments, and it does not leave out their encryption
	unfit   bool // it cannot read or upload cold entries, and a majority can
	settled bool // it agrees with a majority, so that only its next start can change the verdict
}

func (f tierFacts) mostNodes(have func(n admin.TierNode) bool) bool {
	count := 0
	for _, n := range f.answers {
		if have(n) {
			count++
		}
	}
	return count > f.nodes/2
}

// decrypts reports whether the node reader has the identity with which the node writer encrypts, if there is one.
func decrypts(reader, writer admin.TierNode) bool {
	return len(writer.Identities) == 0 || slices.Contains(reader.Identities, writer.Identities[0])
}

// worksWith reports whether two nodes have buckets, and can read each other's segments.
func worksWith(a, b admin.TierNode) bool {
	return a.Bucket != "" && b.Bucket != "" && decrypts(a, b) && decrypts(b, a)
}

// othersUpload reports whether a majority reaches the bucket, and works with one node other than this one.
func (f tierFacts) othersUpload() bool {
	return slices.ContainsFunc(f.answers, func(other admin.TierNode) bool {
		return other.Node != f.own.Node && f.mostNodes(func(n admin.TierNode) bool { return n.Unreachable == "" && worksWith(n, other) })
	})
}

func (f tierFacts) judge() tierVerdict {
	if f.own.Bucket == "" {
		mostLackIt := f.mostNodes(func(n admin.TierNode) bool { return n.Bucket == "" })
		mostReachIt := f.mostNodes(func(n admin.TierNode) bool { return n.Bucket != "" && n.Unreachable == "" })
		return tierVerdict{unfit: f.haveCold && mostReachIt, settled: !f.inUse || mostLackIt}
	}
	agrees := f.mostNodes(func(n admin.TierNode) bool { return worksWith(n, f.own) })
	neverReached := !f.reaches && f.own.Unreachable != ""
	// During an outage no node is better off, so nothing moves.
	mostAreBetter := f.mostNodes(func(n admin.TierNode) bool {
		readsMore := neverReached || !decrypts(f.own, n)
		return n.Node != f.own.Node && n.Bucket != "" && n.Unreachable == "" && readsMore
	})
	failsReads := f.haveCold && mostAreBetter
	holdsUploadsUp := (!agrees || neverReached) && f.othersUpload() // the streams of its shards would grow on all disks
	return tierVerdict{uploads: agrees, unfit: failsReads || holdsUploadsUp, settled: agrees && f.reaches}
}

// CompareSettings keeps a node with a wrong --tier or --tier-identity-file from harming the others. As a leader, it would fail their
// reads of cold entries, and write segments that nobody can read once the mistake is taken back.
//
// It compares the settings until they agree with those of a majority, or ctx ends.
func (o *Operator) CompareSettings(ctx context.Context) error {
	var coldSeen time.Time
	for pause := tierCheckSoon; tick.Sleep(ctx, pause); {
		t := o.Members.Table()
		if t.Node(o.Members.ID) == nil || len(t.Shards()) == 0 { // an early map lacks nodes
			continue
		}
		f := tierFacts{own: o.own(), nodes: len(t.Nodes()), inUse: t.Map().Tier.Marker != ""}
		if o.inUse() {
			f.answers, _, _ = o.nodes(ctx, "tier") // a silent node agrees with nobody
		}
		if slices.ContainsFunc(f.answers, func(n admin.TierNode) bool { return n.ColdSegments > 0 }) {
			coldSeen = time.Now()
		}
		f.haveCold, f.reaches = time.Since(coldSeen) < coldMemory, o.Tier != nil && o.Tier.Keeper.HasReached()
		v := f.judge()
		o.SetUnfit(v.unfit)
		if o.Tier != nil {
			o.Tier.mayUpload.Store(v.uploads)
		}
		if v.settled {
			return nil
		}
		if len(f.answers) > f.nodes/2 {
			pause = tierCheckAgain
		}
	}
	return nil
}
