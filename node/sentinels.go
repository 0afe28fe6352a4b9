package node

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/database"
	"millrace/node/internal/fitness"
	"millrace/node/internal/gather"
	"millrace/node/internal/health"
	"millrace/node/internal/members"
	"millrace/node/internal/peer"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
	"millrace/router/sentinel"
)

const (
	// sentinelTimeout limits an exchange of reports. A node that is later keeps its names.
	sentinelTimeout = 400 * time.Millisecond
	// handOverTimeout limits the wait for other nodes to take this node's names. It covers a database without a leader.
	handOverTimeout = 2 * time.Second
	// leaveTick is the time between two looks of watchLeave.
	leaveTick = 100 * time.Millisecond
	// keepNamesFor limits the time for which a node that leaves by plan keeps its names because it still leads a database.
	keepNamesFor = time.Second
)

// sentinels connects this node's sentinel.Directory to the cluster. It implements sentinel.Cluster.
type sentinels struct {
	directory *sentinel.Directory
	members   *members.Roster
	leaders   *placement.Leaders
	fitness   *fitness.Watch
	health    *health.Checker
	gatherer  *gather.Gatherer
	router    *router.Router

	handingOver sync.Mutex
	gaveUp      atomic.Bool // handOver has given the names up since the planned leave began
}

// leavesByPlan reports whether this node stops, is drained or is being removed.
func (s *sentinels) leavesByPlan() bool {
	ms := s.members
	self := ms.Table().Node(ms.ID)
	return self == nil || self.Drained || self.State == placement.Leaving || ms.Draining.Load()
}

// keepsNames reports whether this node leaves by plan, and has names that handOver has yet to give up.
func (s *sentinels) keepsNames() bool {
	return s.leavesByPlan() && !s.gaveUp.Load() && s.directory.IsMaster(s.members.ID)
}

// watchLeave hands the names of a node that leaves by plan over once its leaderships have gone, so that the switch is quick.
func (s *sentinels) watchLeave(ctx context.Context) error {
	for kept := time.Duration(0); tick.Sleep(ctx, tick.Until(leaveTick)); {
		if !s.leavesByPlan() {
			s.gaveUp.Store(false)
		}
		if !s.keepsNames() {
			kept = 0
			continue
		}
		kept += leaveTick
		if kept >= keepNamesFor || len(s.Report().Leads) == 0 {
			s.handOver()
		}
	}
	return nil
}

// Report implements sentinel.Cluster.
func (s *sentinels) Report() sentinel.Report {
	ms := s.members
	t := ms.Table()
	self := t.Node(ms.ID)
	unready := s.health.Ready()
	active := self != nil && self.State == placement.Active
	// After a restart, the map or the DNS may still lead clients to an address at which nobody listens.
	reachable := active && self.ClientAddr == ms.Addrs.Client && self.ClientTLSAddr == ms.Addrs.ClientTLS && !ms.OldAddress.Load()
	r := sentinel.Report{
		Node: ms.ID, Ready: reachable && unready == nil, Stopping: ms.Draining.Load(), Full: s.router.Full(), Addr: ms.Addrs.Sentinel,
		Faulty: s.health.Faulty(unready),
	}
	if !r.Faulty && s.keepsNames() {
		r.Ready = true // otherwise another node could publish the switch before the router holds writes back
	}
	for _, node := range t.Nodes() {
		if node.ID != ms.ID && ms.Linked(node.ID) {
			r.Links = append(r.Links, node.ID)
		}
	}
	r.Quorate = len(r.Links)+1 > len(t.Map().Active())/2
	for db := range database.Number(database.Count) {
		if shard := t.Shard(db.Slot()); shard != nil {
			if leader, _ := s.leaders.Get(shard.ID); leader == ms.ID {
				r.Leads = append(r.Leads, db)
			}
		}
	}
	return r
}

// Others implements sentinel.Cluster.
func (s *sentinels) Others() []string {
	var serving, rest []string
	for _, node := range s.members.Others() {
		if node.State == placement.Active && !node.Drained {
			serving = append(serving, node.ID)
		} else {
			rest = append(rest, node.ID)
		}
	}
	return append(serving, rest...)
}

// Refuses implements sentinel.Cluster.
func (s *sentinels) Refuses(node string) bool {
	return slices.ContainsFunc(s.members.Peers.Stats(), func(l peer.LinkStats) bool {
		return l.Node == node && strings.Contains(l.LastError, syscall.ECONNREFUSED.Error())
	})
}

// Exchange implements sentinel.Cluster. It waits for no new connection, so that a dead node delays no client.
func (s *sentinels) Exchange(ctx context.Context, own sentinel.Report) []sentinel.Report {
	for _, node := range s.fitness.Others() {
		s.members.Peers.Connect(node)
	}
	ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
	defer cancel()
	request := []string{gather.SentinelPart, string(subcommand.Reply(own, nil).Str)}
	answers := make([]sentinel.Report, len(own.Links))
	var wg sync.WaitGroup
	for i, node := range own.Links {
		wg.Go(func() { _ = json.Unmarshal(s.gatherer.AskPart(ctx, node, request).Str, &answers[i]) }) // an error leaves it empty
	}
	wg.Wait()
	return slices.DeleteFunc(answers, func(r sentinel.Report) bool { return r.Node == "" })
}

// Switched implements sentinel.Cluster.
func (s *sentinels) Switched(name, from, to string) {
	s.members.Log.Info("clients of Sentinel go to another node", "name", name, "from", from[:8], "to", to[:8])
	s.router.SwitchMaster(name, from, to)
}

// Deposed implements sentinel.Cluster. A worker's blocking pop would otherwise wait on a node that is cut off.
// A node that is drained or leaves still serves, and its operator decides when its clients go.
func (s *sentinels) Deposed() {
	if !s.leavesByPlan() {
		s.router.CloseStandalone()
	}
}

// CutOff implements sentinel.Cluster.
func (s *sentinels) CutOff(wasMaster bool) {
	if !s.members.Draining.Load() { // a node that stops has its own order of closing
		s.router.ReleaseSentinelClients(wasMaster)
	}
}

// handOver moves the names of a node that stops or is drained, and waits until the switch is published. It comes before any
// connection is closed, so that no client is sent back to this node.
func (s *sentinels) handOver() {
	s.handingOver.Lock()
	defer s.handingOver.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	publish := func() {
		s.gaveUp.Store(true)
		s.directory.HandOver(ctx)
	}
	if s.keepsNames() {
		s.router.HoldForSwitch(publish)
	} else {
		publish()
	}
}

// closeSome is Router.CloseSome after handOver.
func (s *sentinels) closeSome(most int) (left int) {
	s.handOver()
	if most == 0 {
		otherRouters{s.members, s.gatherer}.shareSlotAskers(s.router)
	}
	return s.router.CloseSome(most)
}

// part answers the report of another node with this node's. It does not block.
func (s *sentinels) part(_ context.Context, words []string) resp.Value {
	var from sentinel.Report
	if err := json.Unmarshal([]byte(words[0]), &from); err != nil {
		return subcommand.ErrSyntax
	}
	return subcommand.Reply(s.directory.Hear(from), nil)
}
