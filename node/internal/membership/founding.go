package membership

import "time"

const (
	// probation is the time after which a cluster is real, whoever calls it: it has data that people rely on.
	probation = 7 * 24 * time.Hour
	// firstMinutes is the time in which the members of a cluster call an address that has come back.
	firstMinutes = 10 * time.Minute
)

// Search is the report of a node that has looked for a member of its cluster, and found a node of another cluster at that address.
type Search struct {
	Led bool // the caller's cluster has a leader
	// Silent is the time since the caller last heard from the member. It is zero if it has not since its start.
	Silent time.Duration
}

// Doubt holds the facts about a cluster that has met a node of another one.
type Doubt struct {
	// Unconfirmed says that one node has founded the cluster without being told of others, that none has ever joined it, and that
	// no person has confirmed it. A restored or recovered cluster was made on purpose.
	Unconfirmed bool
	Age         time.Duration // of the cluster
	Moved       bool          // the node has left the address at which it founded the cluster

	// Seed says that the node's own --join names the other node, which has the cluster secret.
	Seed bool
	// Search is nil unless the other node has looked for a member here, and has proved the cluster secret.
	Search *Search
}

// Mistaken reports whether the cluster was founded by mistake, so that it must acknowledge no writes.
func (d Doubt) Mistaken() bool {
	switch {
	case !d.Unconfirmed, d.Age > probation:
		return false
	case d.Seed:
		return true // its operator wants it in the other cluster
	case d.Search == nil:
		return false // anybody can call, and anybody's --join can name this node
	case d.Moved:
		return false // it has got an address that the other cluster once used
	}
	memberRanSince := d.Search.Silent != 0 && d.Search.Silent < d.Age
	if memberRanSince {
		return false // this cluster was there before the member left, so it is not what became of that member
	}
	// Nodes without a leader may be the remains of a cluster that this one has replaced, switched on again later.
	return d.Search.Led || d.Age < firstMinutes
}
