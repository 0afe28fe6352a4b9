package router

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"millrace/command"
	"millrace/internal/service/pubsub"
	"millrace/internal/service/sentinel"
	"millrace/resp"
)

const (
	// switchChannel has the message "name old-host old-port new-host new-port" when a name goes to another node.
	switchChannel = "+switch-master"

	textNoSuchMaster = "ERR No such master with that name"
	textNoMasterNow  = "ERR this node reaches no node that is ready; ask another one"
	textForgedSwitch = "ERR only the node itself publishes " + switchChannel + " for its sentinel-names"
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
		helpLine("6.2.0", []string{
			"SENTINEL <subcommand> [<name>]. The setting sentinel-names has the names. Subcommands are:",
			"GET-MASTER-ADDR-BY-NAME <name>", "    The host and the port of the node to use.",
			"MASTER <name>", "    A description of that node.",
			"MASTERS", "    The same for all names.",
			"REPLICAS <name>", "    An empty list. SLAVES is the same.",
			"SENTINELS <name>", "    The other nodes.",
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
	masters sentinel.Choices
}

// answerMasters answers q once the masters are known.
func (c *conn) answerMasters(q *request, answer func(masterView) resp.Value) {
	c.serially(q, func() ([]byte, error) {
		masters := c.r.sentinel.Masters(c.r.ctx)
		return encode(answer(masterView{c.scope.clusterView(), masters}), q.proto), nil
	})
}

// describe returns the fields of the master of a name, if it has one.
func (v masterView) describe(name sentinel.Name) (resp.Value, bool) {
	choice := v.masters[name.DB]
	n, ok := v.byID[choice.Node]
	return describeInstance(name.Text, n, "master", "role-reported", "master", "config-epoch", strconv.FormatUint(choice.Epoch, 10),
		"num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(v.nodes)-1), "quorum", strconv.Itoa(len(v.nodes)/2+1)), ok
}

// describeInstance returns the fields of a master or a Sentinel. Predis finds the first five by their positions.
func describeInstance(name string, n NodeInfo, flags string, more ...string) resp.Value {
	var fields []resp.Value
	for _, text := range append([]string{"name", name, "ip", n.Host, "port", strconv.Itoa(n.Port), "runid", n.ID, "flags", flags}, more...) {
		fields = append(fields, resp.BulkString(text))
	}
	return resp.Map(fields...)
}

// SENTINEL GET-MASTER-ADDR-BY-NAME name. After a null, clients ask their next Sentinel; after an error, some give up.
func runMasterAddr(c *conn, q *request, argv [][]byte) {
	name, known := c.r.sentinel.Find(string(argv[2]))
	if !known {
		c.answer(q, resp.NullArray())
		return
	}
	c.answerMasters(q, func(v masterView) resp.Value {
		if n, ok := v.byID[v.masters[name.DB].Node]; ok {
			return resp.Array(resp.BulkString(n.Host), resp.BulkString(strconv.Itoa(n.Port)))
		}
		return resp.NullArray()
	})
}

// SENTINEL MASTER name
func runMaster(c *conn, q *request, name sentinel.Name) {
	c.answerMasters(q, func(v masterView) resp.Value {
		if fields, ok := v.describe(name); ok {
			return fields
		}
		return resp.Err(textNoMasterNow)
	})
}

// SENTINEL MASTERS leaves out a name that has no master now.
func runMasters(c *conn, q *request, argv [][]byte) {
	if c.session.isStackExchange() {
		c.refuse(q, unknownCommand(argv))
		return
	}
	c.answerMasters(q, func(v masterView) resp.Value {
		var all []resp.Value
		for _, name := range c.r.sentinel.Names() {
			if fields, ok := v.describe(name); ok {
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
	var all []resp.Value
	for _, n := range c.scope.clusterView().nodes {
		switch {
		case n.ID == c.r.self:
		case n.Alive:
			all = append(all, describeInstance(n.ID, n, "sentinel"))
		default:
			all = append(all, describeInstance(n.ID, n, "s_down,sentinel,disconnected"))
		}
	}
	c.answer(q, resp.Array(all...))
}

// SwitchMaster tells this node's subscribers of +switch-master that a name has gone from one node to another.
// Each gets the ports that it can use.
func (r *Router) SwitchMaster(name, from, to string) {
	r.hub.Announce([]byte(switchChannel), func(sink pubsub.Sink) []byte {
		v := (&scope{cluster: r, sock: sink.(messageSink).p.sock}).clusterView()
		own := v.byID[v.self] // stands for a node that this node's map lacks
		old, next := cmp.Or(v.byID[from], own), cmp.Or(v.byID[to], own)
		return fmt.Appendf(nil, "%s %s %d %s %d", name, old.Host, old.Port, next.Host, next.Port)
	})
}

// CloseStandalone ends the connections in the databases 1 to 15, after their replies. Their clients
// look for another node only when a connection ends.
func (r *Router) CloseStandalone() {
	for _, c := range r.clients() {
		c.session.mu.Lock()
		numbered := c.session.db != 0 && c.session.guest == nil
		c.session.mu.Unlock()
		if numbered {
			c.pipe.drain()
		}
	}
}

// forgesSwitch reports whether a client's message would send the clients of Sentinel to another address.
// In a cluster without such clients, the channel is an ordinary one.
func (r *Router) forgesSwitch(channel, payload []byte) bool {
	if string(channel) != switchChannel {
		return false
	}
	name, _, _ := bytes.Cut(payload, []byte(" "))
	_, known := r.sentinel.Find(string(name))
	return known && r.sentinel.InUse()
}

// isSentinelMaster reports whether clients of Sentinel are sent to this node. They check its role.
func (r *Router) isSentinelMaster() bool { return r.sentinel.IsMaster(r.self) }
