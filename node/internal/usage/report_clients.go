package usage

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/node/internal/census"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

const (
	// trafficPart is a node's part of MILLRACE CLIENTS.
	trafficPart = "traffic"
	// ClientLinesPart is a node's part of CLIENT LIST. A node of 1.2 has only this one.
	ClientLinesPart = "clients"
)

// clientTraffic runs MILLRACE CLIENTS, and makes the metrics of users.
type clientTraffic struct{ Env }

// parseClientQuery reads the options of MILLRACE CLIENTS. Without SORT, the busiest come first.
func parseClientQuery(argv []string) (admin.Query, error) {
	q, err := census.ParseQuery(argv, admin.ClientSorts, false)
	if q.Sort == "" {
		q.Sort, q.Desc = "commands", true
	}
	return q, err
}

func (c *clientTraffic) show(ctx context.Context, argv []string) resp.Value {
	if len(argv) == 1 && strings.EqualFold(argv[0], "LOCAL") {
		return subcommand.Reply(c.own(), nil)
	}
	q, err := parseClientQuery(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	ask := func(ctx context.Context, node string) resp.Value {
		return askClients(q, node, func(request ...string) resp.Value { return c.Gatherer.AskPart(ctx, node, request) })
	}
	return gather.AllWith(ctx, c.Gatherer, ask, func(parts map[string]admin.ClientList, missing []string) any {
		all := mergeClients(parts, missing, q)
		all.Node = c.node()
		return all
	})
}

// askClients returns the part of a node, or null. For a node that does not know the request, it makes the part from CLIENT LIST.
func askClients(q admin.Query, node string, ask func(request ...string) resp.Value) resp.Value {
	v := ask(append([]string{trafficPart}, q.Words()...)...)
	isOlder := v.IsErr() && bytes.HasPrefix(v.Str, []byte("ERR unknown subcommand"))
	if !isOlder {
		return v
	}
	if v = ask(ClientLinesPart); len(v.Elems) != 1 || v.Elems[0].IsErr() {
		return resp.Null()
	}
	l := admin.ClientList{Uncounted: []string{node}}
	for line := range strings.Lines(string(v.Elems[0].Str)) {
		client := admin.ParseClient(line)
		l.Rows = append(l.Rows, client)
		l.Users = append(l.Users, admin.UserTraffic{User: client.User, Clients: 1}) // mergeClients adds them up
	}
	return partOf(l, q)
}

func (c *clientTraffic) part(_ context.Context, argv []string) resp.Value {
	q, err := parseClientQuery(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return partOf(c.own(), q)
}

// partOf returns those of a node's clients that may be on the page of q.
func partOf(l admin.ClientList, q admin.Query) resp.Value {
	q.Offset, q.Count = 0, q.Offset+q.Count
	l.Filter(q.Match)
	l.Page(q)
	return subcommand.Reply(l, nil)
}

func (c *clientTraffic) node() string { return fmt.Sprintf("%.8s", c.Members.ID) }

// own returns all clients and users of this node.
func (c *clientTraffic) own() admin.ClientList {
	l := admin.ClientList{Rows: []admin.Client{}, Users: []admin.UserTraffic{}, Node: c.node(), Missing: []string{}, Uncounted: []string{}}
	lines := c.ClientLines()
	rates := c.Traffic.Clients()
	for line := range strings.Lines(lines) {
		client := admin.ParseClient(line)
		if r, open := rates[uint64(client.ID)]; open {
			client.Node = l.Node
			client.CommandRate, client.InRate, client.OutRate = r.Commands, r.BytesIn, r.BytesOut
			l.Rows = append(l.Rows, client)
		}
	}
	l.Total = len(l.Rows)
	for _, u := range c.Traffic.Users() {
		l.Users = append(l.Users, admin.UserTraffic{User: admin.Text(u.Name), Clients: u.Clients,
			Commands: u.Total.Commands, BytesIn: u.Total.BytesIn, BytesOut: u.Total.BytesOut,
			CommandRate: u.Rates.Commands, InRate: u.Rates.BytesIn, OutRate: u.Rates.BytesOut})
	}
	return l
}

// mergeClients returns the page of q from the parts of the nodes, and adds up each user.
func mergeClients(parts map[string]admin.ClientList, missing []string, q admin.Query) admin.ClientList {
	all := admin.ClientList{Rows: []admin.Client{}, Users: []admin.UserTraffic{}, Missing: missing, Uncounted: []string{}}
	sums := make(map[admin.Text]admin.UserTraffic)
	for _, node := range slices.Sorted(maps.Keys(parts)) {
		part := parts[node]
		all.Rows = append(all.Rows, part.Rows...)
		all.Total += part.Total
		all.Uncounted = append(all.Uncounted, part.Uncounted...)
		for _, u := range part.Users {
			sums[u.User] = addUser(u, sums[u.User])
		}
	}
	lacksNodes := len(all.Missing)+len(all.Uncounted) > 0
	for _, u := range sums {
		if lacksNodes {
			markPartial(&u)
		}
		all.Users = append(all.Users, u)
	}
	all.Page(q)
	return all
}

func addUser(u, more admin.UserTraffic) admin.UserTraffic {
	u.Clients += more.Clients
	u.Commands += more.Commands
	u.BytesIn += more.BytesIn
	u.BytesOut += more.BytesOut
	u.CommandRate += more.CommandRate
	u.InRate += more.InRate
	u.OutRate += more.OutRate
	return u
}

// markPartial says that u lacks a node. A zero would claim that the user does nothing, so it becomes unknown.
func markPartial(u *admin.UserTraffic) {
	u.Partial = true
	for _, total := range []*int64{&u.Commands, &u.BytesIn, &u.BytesOut} {
		if *total == 0 {
			*total = admin.Unknown
		}
	}
	for _, rate := range []*float64{&u.CommandRate, &u.InRate, &u.OutRate} {
		if *rate == 0 {
			*rate = admin.Unknown
		}
	}
}

// collect writes three series for each user. The cluster map bounds the number of users, and their names.
func (c *clientTraffic) collect(s metrics.Scrape) {
	for _, u := range c.Traffic.Users() {
		s := s.With("user", admin.Text(u.Name).String())
		s.Counter("user_commands_total", float64(u.Total.Commands), "Commands that the clients of a user have sent to this node, refused ones included. A user has series from its first connection until it is deleted.")
		for direction, bytes := range map[string]int64{"in": u.Total.BytesIn, "out": u.Total.BytesOut} {
			s.With("direction", direction).Counter("user_network_bytes_total", float64(bytes), "Bytes read from the clients of a user, and written to them.")
		}
	}
}
