package books

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/machine"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/router"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/shard"
	"millrace/shard/witness"
	"millrace/state"
)

// The shards have the IDs from 1 to shardCount, and a replica on each node. Two nodes are enough to change leaders.
const shardCount = 3

var nodeIDs = []string{fmt.Sprintf("%040d", 1), fmt.Sprintf("%040d", 2)}

func activeLevel() uint8 { return level.Served.Max }

// cluster has the parts of the nodes that a command passes, without sockets and files. Each node has a router.
type cluster struct {
	t         *testing.T
	network   *network
	listeners []*pipeListener
}

// startCluster starts a cluster in the caller's bubble, and stops it at the end of the test.
func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t, network: newNetwork(t)}
	for _, node := range nodeIDs {
		c.startReplicas(node)
	}
	t.Cleanup(c.network.transfers.Wait)
	c.network.awaitLeaders()
	for _, node := range nodeIDs {
		c.startRouter(node)
	}
	c.startCourier()
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) closeLater(closer interface{ Close() error }) {
	c.t.Cleanup(func() {
		if err := closer.Close(); err != nil {
			c.t.Error(err)
		}
	})
}

// deferring is a machine whose shard defers writes, as on a node.
type deferring struct{ shard.Machine }

func (deferring) CacheBytes() int { return 1 << 20 }

func (c *cluster) startReplicas(node string) {
	fs := vfs.NewMem()
	log, err := raftlog.Open("raftlog", raftlog.Options{FS: fs, Segments: true})
	c.must(err)
	c.closeLater(log)
	db, err := disk.Open("state", disk.Options{Name: "state", NoWAL: true, FS: fs})
	c.must(err)
	c.closeLater(db)
	for _, info := range (topology{}).Shards() {
		slots := info.Slots[0]
		sm := state.New(slots.First, slots.Last)
		sm.OnUnattended(c.network.unattended.Send)
		replica, err := shard.Open(shard.Config{
			ID: info.ID, NodeID: node, FirstSlot: slots.First, LastSlot: slots.Last, Founders: nodeIDs,
			Machine: deferring{machine.Plain(sm)}, Log: log.Store(info.ID), State: db.DB, Flusher: db.Flusher, StagingDir: "staging", FS: fs,
			Transport: func() raft.Transport { return c.network.transport(node, info.ID) },
			Prober:    c.network,
			AskLog: func(_ context.Context, node string, id uint32) (witness.View, error) {
				if r := c.network.replica(node, id); r != nil {
					return r.LogView(), nil
				}
				return witness.View{}, call.ErrNotSent
			},
			Clock:    func() int64 { return time.Now().UnixMilli() },
			Level:    activeLevel,
			OnLeader: func(leader string, term uint64) { c.network.Learn(info.ID, leader, term) },
			OnFatal:  func(err error) { c.t.Error(err) },
		})
		c.must(err)
		c.closeLater(replica)
		c.network.replicas.Store(place{node, info.ID}, replica)
	}
}

func (c *cluster) startRouter(node string) {
	l := &pipeListener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	r, err := router.New(router.Config{
		NodeID: node, Listener: l, Backend: c.network, Leaders: c.network, Probe: c.network.Probe, Level: activeLevel,
		Topology: func() router.Topology { return topology{} }, Logger: slog.New(slog.DiscardHandler),
	})
	c.must(err)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := r.Serve(context.Background()); err != nil && !errors.Is(err, router.ErrClosed) {
			c.t.Error(err)
		}
	})
	c.t.Cleanup(serving.Wait)
	c.closeLater(r)
	c.listeners = append(c.listeners, l)
}

// startCourier finishes the intents that no router drives, such as the handover of a delayed entry after a SCALE.
func (c *cluster) startCourier() {
	start := time.Now()
	calls := courierCalls{ctx: c.t.Context(), dispatcher: dispatch.New(dispatch.Config{
		Backend: c.network, Leaders: c.network, Informants: func(uint32) []string { return nodeIDs },
		Now: func() int64 { return int64(time.Since(start)) }, RetryTimeout: 3 * time.Second, OutageTimeout: time.Second,
	})}
	var sweeping sync.WaitGroup
	sweeping.Go(func() {
		defer calls.dispatcher.Close()
		for {
			select {
			case <-calls.ctx.Done():
				return
			case <-c.network.unattended:
			case <-time.After(time.Second):
			}
			for id := uint32(1); id <= shardCount; id++ {
				_ = courier.Sweep(calls, id) // the next sweep tries again
			}
		}
	})
	c.t.Cleanup(sweeping.Wait)
}

// courierCalls implements fanout.Cluster.
type courierCalls struct {
	topology
	ctx        context.Context
	dispatcher *dispatch.Dispatcher
}

func (c courierCalls) Sleep(d time.Duration) bool { return tick.Sleep(c.ctx, d) }

func (c courierCalls) Do(calls []fanout.Call) []call.Result {
	jobs := make([]*dispatch.Job, len(calls))
	for i, one := range calls {
		jobs[i] = &dispatch.Job{Shard: one.Shard, Kind: one.Kind, Cmds: one.Cmds, Multi: one.Multi, Proto: one.Proto}
	}
	return c.dispatcher.DoAll(c.ctx, jobs)
}

// topology is the cluster map, which never changes. It implements router.Topology.
type topology struct{}

const slotsPerShard = kv.Slots/shardCount + 1

func (topology) Version() uint64                    { return 1 }
func (topology) ShardOf(slot uint16) (uint32, bool) { return uint32(slot/slotsPerShard) + 1, true }

func (topology) Shard(id uint32) (router.ShardInfo, bool) {
	slots := router.SlotRange{First: uint16(id-1) * slotsPerShard, Last: min(uint16(id)*slotsPerShard, kv.Slots) - 1}
	return router.ShardInfo{ID: id, Slots: []router.SlotRange{slots}, Replicas: nodeIDs}, 1 <= id && id <= shardCount
}

func (m topology) Shards() (all []router.ShardInfo) {
	for id := uint32(1); id <= shardCount; id++ {
		info, _ := m.Shard(id)
		all = append(all, info)
	}
	return all
}

func (topology) Nodes() (all []router.NodeInfo) {
	for _, id := range nodeIDs {
		all = append(all, router.NodeInfo{ID: id, Alive: true})
	}
	return all
}

// pipeListener accepts connections in memory, because the fake clock stands still while a goroutine waits for a socket.
type pipeListener struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 6379}

// localConn comes from the loopback address, so that it needs no password.
type localConn struct{ net.Conn }

func (localConn) RemoteAddr() net.Addr { return loopback }

func (l *pipeListener) dial() net.Conn {
	client, server := net.Pipe()
	l.accepted <- localConn{server}
	return client
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.accepted:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Addr() net.Addr { return loopback }

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
