package router

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"millrace/internal/base/mutant"
	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/socket"
	"millrace/state/generic"
)

// A connection sees the cluster in one of two ways.
//
// At first it sees one server that has all keys: DBSIZE, SCAN, KEYS and RANDOMKEY are about
// the whole cluster, and the server is a master.
//
// Once it has asked for the topology (CLUSTER SLOTS, SHARDS or NODES, READONLY, ASKING), it
// sees one node of a cluster: the same commands are about the shards that this node leads,
// and its role is the one in CLUSTER NODES. A client that visits every master then meets
// each key once. For example, with 30 keys on three nodes that lead alike, DBSIZE answers 30
// at first, and about 10 after CLUSTER NODES. RESET leads back to the first way.
//
// Most cluster-aware clients ask for the topology on one connection and count on others. For
// them, the keyspace scope "node" makes every connection see one node from the start.
//
// A connection in a numbered database sees one server, with only the keys of that database. A user with the
// rule mode:standalone sees one server in database 0 too.

// Scopes are the values of the parameter keyspace-scope: what a connection sees that has not
// asked for the topology.
var Scopes = []string{"cluster", "node"}

// clusterSource is what a scope needs from the router.
type clusterSource interface {
	awaitShards() bool
	databaseShards(db database.Number, kind call.Kind, argv [][]byte) ([]fanout.Call, error)
	clusterView() clusterView
	findLeaders(v clusterView)
	isSentinelMaster() bool
	clientPort(encrypted bool) string
}

// A scope is the way in which one connection sees the cluster. It has the same owner as the session.
type scope struct {
	cluster   clusterSource
	sock      *socket.Socket
	user      func() *acl.User // see session.clientUser
	setting   *atomic.Int64    // keyspace-scope: an index in Scopes
	asCluster atomic.Bool      // the client has asked for the topology; any goroutine may read it
	guest     bool             // the console, which visits no other node, so keyspace-scope does not hold for it
	db        database.Number  // of the session
}

// clusterView returns the cluster with the ports that this client can use: those for TLS if it
// uses TLS, and otherwise the others. A node may have no such port while the nodes of a cluster
// are restarted with new settings. It is shown with the address of this node, which forwards.
func (sc *scope) clusterView() clusterView {
	v := sc.cluster.clusterView()
	usable := func(n NodeInfo) int {
		if sc.sock.Encrypted() {
			return n.TLSPort
		}
		return n.Port
	}
	own := v.byID[v.self]
	if usable(own) == 0 { // the map does not have this node's new settings yet
		own.Host = host(sc.sock.LocalAddr)
		own.Port, _ = strconv.Atoi(sc.sock.LocalAddr[strings.LastIndexByte(sc.sock.LocalAddr, ':')+1:])
		if sc.sock.SentinelOnly {
			own.Port, _ = strconv.Atoi(sc.cluster.clientPort(sc.sock.Encrypted()))
		}
		own.TLSPort = own.Port
	}
	nodes := make([]NodeInfo, len(v.nodes))
	for i, n := range v.nodes {
		if port := usable(n); port != 0 {
			n.Port = port
		} else {
			n.Host, n.Port = own.Host, usable(own)
		}
		nodes[i], v.byID[n.ID] = n, n
	}
	v.nodes = nodes
	return v
}

// seesNode reports whether the connection sees one node of a cluster.
func (sc *scope) seesNode() bool {
	return !sc.standalone() && (sc.asCluster.Load() || !sc.guest && sc.setting.Load() != 0)
}

// standalone reports whether the connection sees a Redis that is in no cluster.
func (sc *scope) standalone() bool {
	if sc.db != 0 {
		return true
	}
	u := sc.user()
	return u != nil && u.Standalone
}

// asksTopology returns the handler of a command that asks for the topology.
func asksTopology(run handler) handler {
	return func(c *conn, q *request, argv [][]byte) {
		c.session.update(func(s *session) { s.askedSlots = true })
		c.scope.asCluster.Store(true)
		c.noteSlotAsker()
		run(c, q, argv)
	}
}

// seenShards returns the call of a read for each shard that the connection sees.
func (sc *scope) seenShards(argv [][]byte) ([]fanout.Call, error) {
	calls, err := sc.cluster.databaseShards(sc.db, call.Read, argv)
	if err != nil || !sc.seesNode() {
		return calls, err
	}
	led, err := sc.ledHere()
	return slices.DeleteFunc(calls, func(c fanout.Call) bool {
		return !slices.ContainsFunc(led, func(l ShardInfo) bool { return l.ID == c.Shard })
	}), err
}

// ledHere returns the shards that this node leads, in the order of their slots. It looks for
// leaders that are not known, at most for findTime, because a shard without a leader would
// be on no node. It refuses if one stays unknown.
func (sc *scope) ledHere() (led []ShardInfo, err error) {
	if !sc.cluster.awaitShards() {
		return nil, fanout.ErrNoShard
	}
	v := sc.cluster.clusterView()
	if slices.Contains(v.leader, "") {
		sc.cluster.findLeaders(v)
		v = sc.cluster.clusterView()
	}
	for i, s := range v.shards {
		switch {
		case v.leader[i] == "":
			return nil, errNoLeader
		case v.leader[i] == v.self, mutant.ShareHasReplicas && slices.Contains(s.Replicas, v.self):
			led = append(led, s)
		}
	}
	return led, nil
}

// scanShare runs a SCAN over the shards that this node leads. A shard that the scan has begun
// is scanned to its end, even if another node leads it by then.
func (c *conn) scanShare(q *request, argv [][]byte) {
	led, err := c.scope.ledHere()
	if err != nil {
		c.fail(q, err)
		return
	}
	shards := c.r.topology().Shards()
	argv = slices.Clone(argv)
	argv[1] = skipShards(argv[1], shards, led)
	c.sendScan(q, argv, func(q *request, r round) ([]byte, error) {
		page, err := r[0].array(2)
		if err != nil {
			return nil, err
		}
		next := page[0].Str
		if string(next) != "0" {
			if next = skipShards(next, shards, led); next == nil {
				next = []byte("0")
			}
		}
		return encode(resp.Array(resp.Bulk(next), page[1]), q.proto), nil
	})
}

// skipShards moves a cursor at the begin of a shard to the begin of the next shard in led,
// that shard included. It returns nil if none follows. A cursor within a shard stays.
func skipShards(cursor []byte, shards, led []ShardInfo) []byte {
	slot, ok := generic.ScanSlot(cursor)
	if !ok {
		return nil
	}
	n, err := strconv.ParseUint(string(cursor), 10, 64) // "00" is the cursor 0
	if err != nil || strconv.FormatUint(n, 10) != string(generic.ScanStart(slot)) ||
		!slices.ContainsFunc(shards, func(s ShardInfo) bool { return s.Slots[0].First == slot }) {
		return cursor
	}
	for _, s := range led {
		if s.Slots[0].First >= slot {
			return generic.ScanStart(s.Slots[0].First)
		}
	}
	return nil
}

// master returns the master of a node, or "" if the node is a master itself. A node that
// leads a shard is a master. Any other is a replica of one node: of the leader of the first
// shard that it has a replica of, or of the first leader if it has no replica. While no
// leader is known, every node is a master.
func (v clusterView) master(id string) string {
	if slices.Contains(v.leader, id) {
		return ""
	}
	first := ""
	for i, s := range v.shards {
		switch leader := v.leader[i]; {
		case leader == "":
		case slices.Contains(s.Replicas, id):
			return leader
		case first == "":
			first = leader
		}
	}
	return first
}

// seenRole returns the role of this node as the connection sees it: its master, if it is a
// replica, or else its replicas.
func (sc *scope) seenRole() (master NodeInfo, replicas []NodeInfo) {
	if !sc.seesNode() || !sc.asCluster.Load() && sc.cluster.isSentinelMaster() {
		return NodeInfo{}, nil
	}
	v := sc.cluster.clusterView()
	if id := v.master(v.self); id != "" {
		return v.byID[id], nil
	}
	for _, n := range v.nodes {
		if v.master(n.ID) == v.self {
			replicas = append(replicas, n)
		}
	}
	return NodeInfo{}, replicas
}

// setRole puts the role that the connection sees into the fields of INFO replication.
func (sc *scope) setRole(fields infoFields) infoFields {
	master, replicas := sc.seenRole()
	var out infoFields
	for _, f := range fields {
		switch {
		case f.Name == "role" && master.ID != "":
			out.add("role", "slave")
			out.add("master_host", master.Host)
			out.add("master_port", master.Port)
			out.add("master_link_status", "up")
			out.zero("master_last_io_seconds_ago", "master_sync_in_progress", "slave_repl_offset")
			out.add("slave_priority", 100)
			out.add("slave_read_only", 0) // every node takes writes, and forwards them
		case f.Name == "connected_slaves":
			out.add("connected_slaves", len(replicas))
			for i, n := range replicas {
				out.add(fmt.Sprint("slave", i), fmt.Sprintf("ip=%s,port=%d,state=online,offset=0,lag=0", n.Host, n.Port))
			}
		default:
			out = append(out, f)
		}
	}
	return out
}
