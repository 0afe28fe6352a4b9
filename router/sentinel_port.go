package router

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/pubsub"
)

// sentinelPort is the port at which a node is only a Sentinel. Its clients share the users and the limits with all others,
// but reach neither keys nor the messages of applications.
type sentinelPort struct {
	listener net.Listener  // nil if the node has no such port
	table    command.Table // the commands that a Sentinel of Redis has
	hub      *pubsub.Hub   // follows no shard, so it has only this node's events
}

const (
	sentinelCommands = "acl auth client command hello info ping psubscribe publish punsubscribe quit role sentinel subscribe unsubscribe"
	// sentinelSections are the sections of INFO beside the Sentinel's own.
	sentinelSections = "server clients stats cpu"
	// sentinelHubShare divides the memory of the other subscriptions. A library subscribes to six short names at most.
	sentinelHubShare = 4

	textOnlyHello = "ERR Only HELLO messages are accepted by Sentinel instances."
)

func (r *Router) newSentinelPort(listener net.Listener) sentinelPort {
	table := make(command.Table)
	for name := range strings.FieldsSeq(sentinelCommands) {
		table[name] = r.table[name]
	}
	return sentinelPort{listener, table, pubsub.New(pubsub.Config{MemoryBytes: int(r.budget.account.Limit() / sentinelHubShare), Log: r.log})}
}

// commands returns the commands that the connection's port has.
func (c *conn) commands() command.Table {
	if c.sock.SentinelOnly {
		return c.r.sentinelPort.table
	}
	return c.r.table
}

// hub returns the hub of the connection's subscriptions.
func (c *conn) hub() *pubsub.Hub {
	if c.sock.SentinelOnly {
		return c.r.sentinelPort.hub
	}
	return c.r.hub
}

// clientPort returns the port on which this node serves data, with TLS or without.
func (r *Router) clientPort(encrypted bool) string {
	if encrypted {
		return portOf(r.tls)
	}
	return portOf(r.plain)
}

// sentinelRole is the reply to ROLE on the Sentinel's port.
func (r *Router) sentinelRole() resp.Value {
	var names []resp.Value
	for _, name := range r.sentinel.Names() {
		names = append(names, resp.BulkString(name.Text))
	}
	return resp.Array(resp.BulkString("sentinel"), resp.Array(names...))
}

// answerSentinelInfo answers INFO on the Sentinel's port. asked are the arguments, in lower case.
func (c *conn) answerSentinelInfo(q *request, asked []string) {
	wanted := func(section string) bool {
		return slices.ContainsFunc(asked, func(a string) bool { return a == section || a == "default" || a == "all" || a == "everything" })
	}
	var texts []string
	for i := range infoSections {
		s := &infoSections[i]
		if !wanted(s.name) || !slices.Contains(strings.Fields(sentinelSections), s.name) {
			continue
		}
		fields := c.r.infoFields(s)
		c.scope.setMode(fields)
		if f := fields.named("tcp_port"); f != nil {
			f.Value = portOf(c.r.sentinelPort.listener)
		}
		texts = append(texts, s.text(fields))
	}
	if !wanted("sentinel") {
		c.answer(q, resp.Verbatim(strings.Join(texts, "\r\n")))
		return
	}
	c.answerMasters(q, func(v masterView) resp.Value {
		own := (&infoSection{title: "Sentinel"}).text(c.sentinelFields(v))
		return resp.Verbatim(strings.Join(append(texts, own), "\r\n"))
	})
}

// sentinelFields returns the fields of INFO sentinel.
func (c *conn) sentinelFields(v masterView) infoFields {
	var masters, f infoFields
	for _, name := range c.r.sentinel.Names() {
		n, ok := v.master(name)
		if !ok {
			continue
		}
		status := "ok"
		if v.Masters[name.DB].Guessed {
			status = "sdown"
		}
		masters.add(fmt.Sprint("master", len(masters)),
			fmt.Sprintf("name=%s,status=%s,address=%s:%d,slaves=0,sentinels=%d", name.Text, status, n.Host, n.Port, len(v.sentinels)+1))
	}
	f.add("sentinel_masters", len(masters))
	f.zero("sentinel_tilt", "sentinel_running_scripts", "sentinel_scripts_queue_length", "sentinel_simulate_failure_flags")
	return append(f, masters...)
}
