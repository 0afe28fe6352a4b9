package router

import (
	"testing"

	"millrace/internal/protocol/call"
)

// movingMap is a map on which the only replica of each shard is on node 2.
type movingMap struct{ Topology }

func (m movingMap) Shard(id uint32) (ShardInfo, bool) {
	info, ok := m.Topology.Shard(id)
	info.Replicas = []string{nodeID(2)}
	return info, ok
}

// The only replica of a shard is to move from node 0 to node 2, which is cut off. A router that has just started finds the leader all the same.
func TestLeaderOfAMovingShard(t *testing.T) { onFakeClock(t, testLeaderOfAMovingShard) }

func testLeaderOfAMovingShard(t *testing.T) {
	cl := newCluster(t, 1)
	cl.setFault(func(node string, _ *call.Call) fault {
		if node == nodeID(2) {
			return fault{err: call.ErrNotSent}
		}
		return fault{}
	})
	g := startRig(t, cl, 1, func(c *Config) { c.Topology = func() Topology { return movingMap{cl.topology()} } })
	g.dial().want("XLEN s", ":0")
}
