package gate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/node/internal/founding"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/membership"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// Outsiders reports the processes that the nodes of the cluster refuse.
type Outsiders struct {
	Gate     *Gate
	Gatherer *gather.Gatherer
}

// Part answers the request for this node's sightings.
func (o Outsiders) Part(context.Context, []string) resp.Value {
	return subcommand.Reply(o.Gate.recent(), nil)
}

// Problems asks all nodes. One that does not answer has problems of other kinds.
func (o Outsiders) Problems(ctx context.Context) admin.Problems {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	others := o.Gate.members.Others()
	parts := make([][]membership.Sighting, len(others))
	var asking sync.WaitGroup
	for i, node := range others {
		asking.Go(func() { _ = json.Unmarshal(o.Gatherer.AskPart(ctx, node.ID, []string{"outsiders"}).Str, &parts[i]) })
	}
	asking.Wait()
	m := o.Gate.members.Table().Map()
	return outsiderProblems(m, o.Gate.founding.Current(), slices.Concat(o.Gate.recent(), slices.Concat(parts...)))
}

// outsiderProblems returns one problem for each process in seen. A refused process harms nobody, so most are notices.
func outsiderProblems(m *placement.Map, founded *founding.Record, seen []membership.Sighting) (problems admin.Problems) {
	if founded.Mistake != "" {
		k := admin.ClusterMistaken
		k.Severity = admin.Critical
		problems.Add(k, admin.OfCluster, "this node has founded a cluster by mistake, and refuses writes: %s", founded.Mistake)
	}
	inDoubt := len(m.Active()) == 1 && !founded.Confirmed
	var named []membership.Sighting
	for _, s := range seen {
		same := func(o membership.Sighting) bool {
			return o.Node == s.Node && (s.Standing == membership.Stranger || o.Address == s.Address)
		}
		if slices.ContainsFunc(named, same) {
			continue
		}
		named = append(named, s)
		switch all := slices.DeleteFunc(slices.Clone(seen), func(o membership.Sighting) bool { return !same(o) }); s.Standing {
		case membership.Stranger:
			strangerProblem(all, m, inDoubt, &problems)
		case membership.Removed:
			remedy := "stop that process; to use its machine again, start it on an empty directory"
			problems.Add(admin.OutsiderRefused.WithRemedy(remedy), admin.OfNode(s.Node), "node %.8s at %s %v, and still runs", s.Node, s.Address, s.Standing)
		default:
			k := admin.CopyRefused
			if s.Standing == membership.Outdated {
				k.Remedy = fmt.Sprintf("stop the process at %s, and start the node at %s, whose directory is the newer one. If that directory is lost, replace the node, "+
					"or start the earlier one at %[2]s", s.Address, members.PeerAddrIn(m, s.Node))
			}
			problems.Add(k, admin.OfNode(s.Node), "a process at %s was refused lately: it has the ID of node %.8s, but %v; the member is at %s",
				s.Address, s.Node, s.Standing, members.PeerAddrIn(m, s.Node))
		}
	}
	return problems
}

// strangerProblem adds the problem of one node of another cluster. inDoubt says that this cluster is one node, which no person has confirmed.
func strangerProblem(seen []membership.Sighting, m *placement.Map, inDoubt bool, to *admin.Problems) {
	if inDoubt && slices.ContainsFunc(*to, func(p admin.Problem) bool { return p.Code == admin.ClusterMistaken.Code }) {
		return // each node of the other cluster would repeat it
	}
	var seed, misdialled, proved bool
	s := seen[0]
	for _, o := range seen {
		seed, misdialled = seed || o.Seed, misdialled || o.Misdialled
		if !o.Misdialled { // gossip has the secret, and the whole address
			s, proved = o, true
		}
	}
	who := fmt.Sprintf("node %.8s, seen lately at %s, %v", s.Node, s.Address, s.Standing)
	atMember := slices.IndexFunc(m.Nodes, func(n placement.Node) bool { return n.GossipAddr == s.Address && n.State != placement.Removed })
	switch {
	case misdialled && inDoubt:
		to.Add(admin.ClusterMistaken, admin.OfCluster, "%s, and looks for one of its members at an address of this cluster", who)
	case seed && inDoubt:
		to.Add(admin.ClusterMistaken, admin.OfCluster, "%s, but --join names it: this node has founded a cluster of its own", who)
	case atMember >= 0:
		remedy := "if it still runs, that machine has lost its directory and its --join: stop it, and start it on its former directory, or on a new one with --join"
		to.Add(admin.OutsiderRefused.WithRemedy(remedy), admin.OfCluster, "%s, and has the address of node %.8s", who, m.Nodes[atMember].ID)
	case seed:
		to.Add(admin.OutsiderRefused, admin.OfCluster, "%s, and answers at an address of --join", who)
	case proved:
		to.Add(admin.OutsiderRefused, admin.OfCluster, "%s, and tries to join this one", who)
	}
}
