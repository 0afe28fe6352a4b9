package router

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/sentinel"
)

const (
	textNoSuchMaster = "ERR No such master with that name"
	textNoMasterNow  = "ERR this node reaches no node that is ready; ask another one"
	textQuorum       = "OK %d usable Sentinels. Quorum and failover authorization can be reached"
	textNoQuorum     = "NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master. " +
		"Not enough available Sentinels to reach the majority and authorize a failover"
)

// sentinelLines are the subcommands of SENTINEL with which clients find a server. Those that administer do not exist.
func sentinelLines() []line {
	sub := func(usage string, arity int, since, summary string, run handler) line {
		return serverLine(usage, arity, command.NoScript|command.NoMulti, since, summary, run).
			inCategories("slow", "connection").costs("O(N) for N nodes.")
	}
	return []line{container("sentinel", "server", "2.8.4", "Leads clients of Redis Sentinel to a node that is ready.",
		sub("get-master-addr-by-name name", 3, "2.8.4", "Tells the host and the port of the node that has a name.", runMasterAddr),
		sub("master name", 3, "2.8.4", "Describes the node that has a name.", withName(runMaster)),
		sub("masters", 2, "2.8.4", "Describes the node of each name.", runMasters),
		sub("replicas name", 3, "5.0.0", "Answers an empty list, so that clients read from the master.", withName(runReplicas)),
		sub("slaves name", 3, "2.8.0", "The same as SENTINEL REPLICAS.", withName(runReplicas)),
		sub("sentinels name", 3, "2.8.4", "Lists the other nodes, each of which answers as a Sentinel.", withName(runSentinels)),
		sub("myid", 2, "6.2.0", "Tells the ID of this node.", runMyID).costs("O(1)"),
		sub("ckquorum name", 3, "2.8.4", "Checks that a majority of the nodes answers.", withName(runCheckQuorum)),
		helpLine("6.2.0", []string{
			"SENTINEL <subcommand> [<name>]. The setting sentinel-names has the names. Subcommands are:",
			"GET-MASTER-ADDR-BY-NAME <name>", "    The host and the port of the node to use.",
			"MASTER <name>", "    A description of that node.",
			"MASTERS", "    The same for all names.",
			"REPLICAS <name>", "    An empty list. SLAVES is the same.",
			"SENTINELS <name>", "    The other nodes.",
			"MYID", "    The ID of this node.",
			"CKQUORUM <name>", "    Whether a majority of the nodes answers.",
			"HELP", "    This text.",
		}),
	)}
}

// withName returns the handler of a subcommand that refuses an unknown name.
func withName(run func(*conn, *request, sentinel.Name)) handler {
	return func(c *conn, q *request, argv [][]byte) {
		if name, ok := c.r.sentinel.Find(string(argv[2])); ok {
			run(c, q, name)
		} else {
			c.refuse(q, textNoSuchMaster)
		}
	}
}

// masterView is the cluster as one client sees it, with the masters.
type masterView struct {
	clusterView
	sentinel.View
	sentinels []NodeInfo // the other nodes, with their ports of the kind to which the client has come
}

func (c *conn) masterView(seen sentinel.View) masterView {
	v := masterView{clusterView: c.scope.clusterView(), View: seen}
	for _, n := range v.nodes {
		if c.sock.SentinelOnly {
			host, port, err := net.SplitHostPort(seen.Addrs[n.ID])
			if err != nil {
				continue // it has no such port
			}
			n.Host = host
			n.Port, _ = strconv.Atoi(port)
		}
		if n.ID != v.self {
			v.sentinels = append(v.sentinels, n)
		}
	}
	return v
}

// answerMasters answers q once the masters are known.
func (c *conn) answerMasters(q *request, answer func(masterView) resp.Value) {
	c.serially(q, func() ([]byte, error) { return encode(answer(c.masterView(c.r.sentinel.Look(c.r.ctx))), q.proto), nil })
}

// quorum returns the smallest majority of the nodes.
func (v clusterView) quorum() int { return len(v.nodes)/2 + 1 }

// master returns the node of a name, if it has one.
func (v masterView) master(name sentinel.Name) (NodeInfo, bool) {
	n, ok := v.byID[v.Masters[name.DB].Node]
	return n, ok
}

// describe returns the fields of the master of a name, if it has one.
func (v masterView) describe(name sentinel.Name, flags string) (resp.Value, bool) {
	n, ok := v.master(name)
	return describeInstance(name.Text, n, flags, "role-reported", "master", "config-epoch", strconv.FormatUint(v.Masters[name.DB].Epoch, 10),
		"num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(v.sentinels)), "quorum", strconv.Itoa(v.quorum())), ok
}

// describeInstance returns the fields of a master or a Sentinel. Predis finds the first five by their positions.
func describeInstance(name string, n NodeInfo, flags string, more ...string) resp.Value {
	var fields []resp.Value
	for _, text := range append([]string{"name", name, "ip", n.Host, "port", strconv.Itoa(n.Port), "runid", n.ID, "flags", flags}, more...) {
		fields = append(fields, resp.BulkString(text))
	}
	return resp.Map(fields...)
}

// SENTINEL GET-MASTER-ADDR-BY-NAME name. After a null or an error, some clients ask no other Sentinel. So a node that has
// known a master and cannot even guess one now closes the connection.
func runMasterAddr(c *conn, q *request, argv [][]byte) {
	name, known := c.r.sentinel.Find(string(argv[2]))
	if !known {
		c.answer(q, resp.NullArray())
		return
	}
	c.serially(q, func() ([]byte, error) {
		n, ok := c.masterView(c.r.sentinel.Look(c.r.ctx)).master(name)
		switch {
		case ok:
			return encode(resp.Array(resp.BulkString(n.Host), resp.BulkString(strconv.Itoa(n.Port))), q.proto), nil
		case c.r.sentinel.InUse():
			c.pipe.endAfter(q)
			return nil, nil
		}
		return encode(resp.NullArray(), q.proto), nil
	})
}

// SENTINEL MASTER name does not mark a guess, because node-redis would then ask this node again and again.
func runMaster(c *conn, q *request, name sentinel.Name) {
	c.answerMasters(q, func(v masterView) resp.Value {
		if fields, ok := v.describe(name, "master"); ok {
			return fields
		}
		return resp.Err(textNoMasterNow)
	})
}

// SENTINEL MASTERS marks a guess as down. Its clients, such as redis-py and redis-rs, then ask the next Sentinel, which may know.
func runMasters(c *conn, q *request, argv [][]byte) {
	if c.session.isStackExchange() && !c.sock.SentinelOnly {
		c.refuse(q, unknownCommand(argv))
		return
	}
	c.answerMasters(q, func(v masterView) resp.Value {
		var all []resp.Value
		for _, name := range c.r.sentinel.Names() {
			flags := "master"
			if v.Masters[name.DB].Guessed {
				flags = "s_down,master,disconnected"
			}
			if fields, ok := v.describe(name, flags); ok {
				all = append(all, fields)
			}
		}
		return resp.Array(all...)
	})
}

// isStackExchange reports whether the client is StackExchange.Redis. It sends SENTINEL MASTERS in each handshake, and
// takes a server that answers for a Sentinel without data. Old versions show their library only in their default name.
func (s *session) isStackExchange() bool {
	return strings.Contains(s.libName+s.name, "SE.Redis") || s.user != nil && s.user.Standalone
}

// SENTINEL REPLICAS name. Predis would send its reads to a listed node, and fail because that answers ROLE with "master".
func runReplicas(c *conn, q *request, _ sentinel.Name) { c.answer(q, resp.Array()) }

// SENTINEL SENTINELS name
func runSentinels(c *conn, q *request, _ sentinel.Name) {
	answer := func(v masterView) resp.Value {
		var all []resp.Value
		for _, n := range v.sentinels {
			flags := "sentinel"
			if !n.Alive {
				flags = "s_down,sentinel,disconnected"
			}
			all = append(all, describeInstance(n.ID, n, flags))
		}
		return resp.Array(all...)
	}
	if c.sock.SentinelOnly { // the map lacks these ports, so the nodes are asked
		c.answerMasters(q, answer)
		return
	}
	c.answer(q, answer(c.masterView(sentinel.View{})))
}

// SENTINEL MYID
func runMyID(c *conn, q *request, _ [][]byte) { c.answer(q, resp.BulkString(c.r.self)) }

// SENTINEL CKQUORUM name
func runCheckQuorum(c *conn, q *request, _ sentinel.Name) {
	c.answerMasters(q, func(v masterView) resp.Value {
		if v.Answered < v.quorum() {
			return resp.Err(fmt.Sprintf(textNoQuorum, v.Answered))
		}
		return resp.Simple(fmt.Sprintf(textQuorum, v.Answered))
	})
}

// Full reports whether the next client would be refused because of maxclients.
func (r *Router) Full() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(len(r.conns)) >= r.settings.maxClients.Load()
}

// isSentinelMaster reports whether clients of Sentinel are sent to this node. They check its role.
func (r *Router) isSentinelMaster() bool { return r.sentinel.IsMaster(r.self) }
