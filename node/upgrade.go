package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"millrace/call"
	"millrace/internal/level"
	"millrace/placement"
	"millrace/resp"
	"millrace/router"
)

// Upgrade is the answer to MILLRACE UPGRADE: how far the nodes are with a new version.
type Upgrade struct {
	Level        uint8         `json:"level"`         // the active feature level
	Release      string        `json:"release"`       // the version that raised it
	AutoFinalize bool          `json:"auto_finalize"` // whether the next level becomes active by itself
	Blocked      string        `json:"blocked"`       // why the next level cannot become active yet; empty if it can
	Mixed        string        `json:"mixed"`         // two nodes with different versions; empty if all have the same
	Nodes        []NodeVersion `json:"nodes"`
}

// NodeVersion is the version of one node.
type NodeVersion struct {
	ID      string `json:"id"`
	Release string `json:"release"`
	Levels  string `json:"levels"` // that it serves: "1" or "1-2"
	Alive   bool   `json:"alive"`  // whether gossip reaches the node: a hint
}

// errNoCluster is the refusal of an operation on a node that is in no cluster.
var errNoCluster = errors.New("this node is in no cluster yet")

func upgradeStatus(n *Node, _ context.Context, _ []string) resp.Value { return operated(n.upgrade()) }

func (n *Node) upgrade() (*Upgrade, error) {
	m := n.meta.machine.Map()
	if m == nil {
		return nil, errNoCluster
	}
	u := &Upgrade{Level: m.Level, Release: m.Release, AutoFinalize: m.AutoFinalize}
	if err := m.LevelBlocker(); err != nil {
		u.Blocked = err.Error()
	}
	if err := m.MixedReleases(); err != nil {
		u.Mixed = err.Error()
	}
	for i := range m.Nodes {
		if node := &m.Nodes[i]; node.State != placement.Removed {
			u.Nodes = append(u.Nodes, NodeVersion{ID: node.ID, Release: node.Release, Levels: node.Levels.String(), Alive: n.alive(node.ID)})
		}
	}
	return u, nil
}

func upgradeFinalize(n *Node, ctx context.Context, _ []string) resp.Value {
	if err := n.finalize(ctx); err != nil {
		return operated(nil, err)
	}
	return operated(n.upgrade())
}

// finalize makes the next feature level active. It asks all nodes first, because one that is down
// may come back with an old version.
func (n *Node) finalize(ctx context.Context) error {
	m := n.meta.machine.Map()
	if m == nil {
		return errNoCluster
	}
	if err := m.LevelBlocker(); err != nil {
		return err
	}
	if err := n.askVersions(ctx, m); err != nil {
		return err
	}
	return n.changeMap(ctx, "LEVEL.SET", fmt.Sprint(m.Level+1), release())
}

// level returns the active feature level of the cluster, or 0 while there is none.
func (n *Node) level() uint8 { return n.maps.Table().Map().Level }

// autoFinalize finalizes an upgrade if the map cur says so, and this node leads the meta group.
func (m *metaGroup) autoFinalize(ctx context.Context, cur *placement.Map) {
	if !cur.AutoFinalize || !m.leads() || cur.LevelBlocker() != nil {
		return
	}
	if err := m.n.finalize(ctx); err != nil {
		m.n.log.Warn("the upgrade is not finalized yet", "error", err) // the next step tries again
		return
	}
	m.n.log.Info("the upgrade is finalized", "level", cur.Level+1)
}

// checkLevel returns an error if this version does not serve the feature level of the cluster. cur is
// this node's map, or nil. If the level rose while this node was running, its replica of the meta
// group has halted before it took the new map.
func (m *metaGroup) checkLevel(cur *placement.Map) error {
	if s := m.n.replicas.get(placement.MetaShard); s != nil {
		if err := s.Halted(); errors.Is(err, level.ErrMisfit) {
			return err
		}
	}
	if cur == nil {
		return nil
	}
	return level.Check("the cluster", cur.Level, cur.Release)
}

// askVersions returns an error unless each node answers and serves the level after that of m.
func (n *Node) askVersions(ctx context.Context, m *placement.Map) error {
	errs := make([]error, len(m.Nodes))
	var wg sync.WaitGroup
	for i := range m.Nodes {
		node := &m.Nodes[i]
		if node.State == placement.Removed || node.ID == n.id {
			continue
		}
		wg.Go(func() {
			addr, _ := n.resolve(node.ID)
			switch info, err := n.meta.hello(ctx, addr); {
			case err != nil:
				errs[i] = fmt.Errorf("node %.8s does not answer: start it, or let it leave the cluster: %w", node.ID, err)
			case info.NodeID != node.ID || info.Levels.Max <= m.Level:
				errs[i] = fmt.Errorf("node %.8s runs %s, which serves level %v: upgrade it first", node.ID, info.Version, info.Levels)
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func upgradeAuto(n *Node, ctx context.Context, argv []string) resp.Value {
	on, known := map[string]string{"on": "1", "off": "0"}[strings.ToLower(argv[0])]
	if !known {
		return resp.Err("ERR syntax error")
	}
	if err := n.changeMap(ctx, "LEVEL.AUTO", on); err != nil {
		return operated(nil, err)
	}
	return operated(n.upgrade())
}

// changeMap runs a command of the meta group, and returns once this node has the new map. A refusal
// is returned as an error without its code.
func (n *Node) changeMap(ctx context.Context, argv ...string) error {
	reply, err := n.caller.do(ctx, placement.MetaShard, call.Write, words(argv)...)
	if reply.IsErr() {
		return errors.New(strings.TrimPrefix(string(reply.Str), "ERR "))
	}
	if err != nil {
		return err
	}
	n.log.Info("the cluster map was changed", "user", router.UserOf(ctx), "change", strings.Join(argv, " "))
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	if !await(ctx, func() bool { return n.maps.Table().Version() >= uint64(reply.Int) }) {
		return call.ErrInDoubt // it is done, but this node does not know it yet
	}
	return nil
}

// release returns this build's version as the cluster map keeps it.
func release() string { return Version[:min(len(Version), placement.MaxReleaseBytes)] }
