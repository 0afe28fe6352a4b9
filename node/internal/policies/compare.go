package policies

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// Peers compares the setting stream-policies of this node with those of the others.
type Peers struct {
	members  *members.Roster
	gatherer *gather.Gatherer
	sum      string      // of this node's setting; empty without one
	waits    atomic.Bool // the setting would replace the cluster's rules, but no majority has it
}

// policyReport is a node's answer to the request "policies".
type policyReport struct {
	Sum   string `json:"sum"`
	Waits bool   `json:"waits"`
}

// NewPeers returns the Peers of a node. Its setting counts only if isGiven is set, and must have passed Resolve.
func NewPeers(setting string, isGiven bool, ms *members.Roster, g *gather.Gatherer) *Peers {
	p := &Peers{members: ms, gatherer: g}
	if isGiven {
		given, _ := Resolve(setting) // the node has checked its settings
		p.sum = fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(rulesIn(given), ";"))))
	}
	return p
}

func (p *Peers) own() policyReport { return policyReport{p.sum, p.waits.Load()} }

// Part answers the request for this node's report.
func (p *Peers) Part(context.Context, []string) resp.Value { return subcommand.Reply(p.own(), nil) }

// reports returns the reports of all nodes by their IDs. It is empty for a node that is silent.
func (p *Peers) reports(ctx context.Context) (ids []string, reports []policyReport) {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	others := p.members.Others()
	reports = make([]policyReport, len(others))
	var asking sync.WaitGroup
	for i, node := range others {
		ids = append(ids, node.ID)
		asking.Go(func() { _ = json.Unmarshal(p.gatherer.AskPart(ctx, node.ID, []string{"policies"}).Str, &reports[i]) })
	}
	asking.Wait()
	return append(ids, p.members.ID), append(reports, p.own())
}

// shared reports whether a majority of the nodes has this node's setting.
func (p *Peers) shared(ctx context.Context) bool {
	_, reports := p.reports(ctx)
	same := 0
	for _, r := range reports {
		if r.Sum == p.sum {
			same++
		}
	}
	return same > len(reports)/2
}

// Problems returns a problem for each node whose setting waits.
func (p *Peers) Problems(ctx context.Context) (problems admin.Problems) {
	ids, reports := p.reports(ctx)
	for i, r := range reports {
		if r.Waits {
			problems.Add(admin.PoliciesWait, admin.OfNode(ids[i]), "node %.8s was started with new stream-policies, which most nodes do not have", ids[i])
		}
	}
	return problems
}
