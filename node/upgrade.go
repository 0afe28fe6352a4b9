package node

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"

	"millrace/internal/base/input"
	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/state/generic"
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

// upgrades runs MILLRACE UPGRADE, and raises the feature level of the cluster.
type upgrades struct {
	machine *placement.Machine
	members *members.Roster
	shards  *shardclient.Client
}

func (up *upgrades) show(_ context.Context, _ []string) resp.Value {
	return subcommand.Reply(up.status())
}

func (up *upgrades) status() (*Upgrade, error) {
	m := up.machine.Map()
	if m == nil {
		return nil, members.ErrNoCluster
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
			u.Nodes = append(u.Nodes, NodeVersion{ID: node.ID, Release: node.Release, Levels: node.Levels.String(), Alive: up.members.Alive(node.ID)})
		}
	}
	return u, nil
}

func (up *upgrades) finalizeNow(ctx context.Context, _ []string) resp.Value {
	if err := up.finalize(ctx); err != nil {
		return subcommand.Reply(nil, err)
	}
	return subcommand.Reply(up.status())
}

// finalize makes the highest feature level active that all nodes serve. It asks all nodes first, because one that is down
// may come back with an old version. The level rises in steps of one, so a repetition goes on after a step that has failed.
func (up *upgrades) finalize(ctx context.Context) error {
	m := up.machine.Map()
	if m == nil {
		return members.ErrNoCluster
	}
	if err := m.LevelBlocker(); err != nil {
		return err
	}
	to := commonLevel(m)
	if to <= m.Level { // this node has just gone back to an older version, and the map does not know that yet
		return fmt.Errorf("node %.8s runs %s, which serves level %v: upgrade it first", up.members.ID, release(), level.Served)
	}
	if err := up.askVersions(ctx, m, to); err != nil {
		return err
	}
	if m.Level < level.Databases {
		if err := up.checkPrefixes(ctx); err != nil {
			return err
		}
	}
	for active := m.Level; active < to; active++ {
		if err := up.shards.ChangeMap(ctx, "LEVEL.SET", fmt.Sprint(active+1), release()); err != nil {
			if active > m.Level {
				return fmt.Errorf("the level has risen to %d, but the step to %d failed: %w", active, active+1, err)
			}
			return err
		}
	}
	return nil
}

// commonLevel returns the highest level that this version and all nodes of m serve.
func commonLevel(m *placement.Map) uint8 {
	common := level.Served.Max
	for i := range m.Nodes {
		if node := &m.Nodes[i]; node.State != placement.Removed {
			common = min(common, node.Levels.Max)
		}
	}
	return common
}

// checkPrefixes returns an error if a key has the prefix of a numbered database. At level 3 it would leave database 0.
func (up *upgrades) checkPrefixes(ctx context.Context) error {
	for db := database.Number(1); db < database.Count; db++ {
		shard, ok := up.shards.ShardOf(db.Key(nil))
		if !ok {
			return members.ErrNoCluster
		}
		for cursor := ""; cursor != "0"; {
			v, err := up.shards.ReadLeader(ctx, shard, op.SlotNames(db.Slot(), []byte(cmp.Or(cursor, "0")), generic.MaxSlotStep).Strings()...)
			if err != nil {
				return fmt.Errorf("look for keys with the prefix %s: %w", db.Key(nil), err)
			}
			for _, name := range v.Elems[1].Elems {
				if database.Of(name.Str) == db {
					return fmt.Errorf("the key %.128q has the prefix that level 3 keeps for database %d: rename or delete all keys that begin with %s",
						name.Str, db, db.Key(nil))
				}
			}
			cursor = string(v.Elems[0].Str)
		}
	}
	return nil
}

// askVersions returns an error unless each node of m answers and serves the level to.
func (up *upgrades) askVersions(ctx context.Context, m *placement.Map, to uint8) error {
	errs := make([]error, len(m.Nodes))
	var wg sync.WaitGroup
	for i := range m.Nodes {
		node := &m.Nodes[i]
		if node.State == placement.Removed || node.ID == up.members.ID {
			continue
		}
		wg.Go(func() {
			addr, _ := up.members.Resolve(node.ID)
			switch info, err := up.members.Hello(ctx, addr); {
			case err != nil:
				errs[i] = fmt.Errorf("node %.8s does not answer: start it, or let it leave the cluster: %w", node.ID, err)
			case info.NodeID != node.ID || info.Levels.Max < to:
				errs[i] = fmt.Errorf("node %.8s runs %s, which serves level %v: upgrade it first", node.ID, info.Version, info.Levels)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (up *upgrades) setAuto(ctx context.Context, argv []string) resp.Value {
	on, err := input.Bool(argv[0])
	if err != nil {
		return subcommand.Unexpected(argv[0])
	}
	if err := up.shards.ChangeMap(ctx, "LEVEL.AUTO", strconv.FormatBool(on)); err != nil {
		return subcommand.Reply(nil, err)
	}
	return subcommand.Reply(up.status())
}

// release returns this build's version as the cluster map keeps it.
func release() string { return Version[:min(len(Version), placement.MaxReleaseBytes)] }
