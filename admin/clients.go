package admin

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/lang/glob"
)

// Traffic is the work of a client or of a user. In is what nodes read from it, and out is what they write to it.
// Each figure may be Unknown.
type Traffic struct {
	Commands int64 `json:"commands"`
	BytesIn  int64 `json:"bytes_in"`
	BytesOut int64 `json:"bytes_out"`
	// The rates are the same figures a second, over the last five to ten seconds.
	CommandRate float64 `json:"command_rate"`
	InRate      float64 `json:"in_rate"`
	OutRate     float64 `json:"out_rate"`
}

// Client is a connection. Its totals count from its start.
type Client struct {
	Node        string `json:"node"` // the address of its node, or in a ClientList the first digits of the node's ID
	ID          int64  `json:"id"`
	Addr        string `json:"addr"`
	Name        string `json:"name"`
	User        Text   `json:"user"`
	AgeSeconds  int64  `json:"age_seconds"`
	IdleSeconds int64  `json:"idle_seconds"`
	Command     string `json:"command"` // the last one
	Blocked     bool   `json:"blocked"`
	MemoryBytes int64  `json:"memory_bytes"`
	Traffic
}

// UserTraffic is the sum of a user's connections, closed ones included. Each node counts from its start.
type UserTraffic struct {
	User    Text  `json:"user"`
	Clients int64 `json:"clients"` // that are connected
	Traffic
	// Partial says that the figures lack a node, and may be too low. Those that would be zero are Unknown then.
	Partial bool `json:"partial"`
}

// ParseClient reads a line of CLIENT LIST. The line has no rates, so they are Unknown.
func ParseClient(line string) Client {
	c := Client{Traffic: Traffic{Unknown, Unknown, Unknown, Unknown, Unknown, Unknown}}
	number := func(s string) int64 { n, _ := strconv.ParseInt(s, 10, 64); return n }
	for pair := range strings.SplitSeq(strings.TrimSuffix(line, "\n"), " ") {
		switch name, value, _ := strings.Cut(pair, "="); name {
		case "node":
			c.Node = value
		case "id":
			c.ID = number(value)
		case "addr":
			c.Addr = value
		case "name":
			c.Name = value
		case "user":
			c.User = Text(value)
		case "age":
			c.AgeSeconds = number(value)
		case "idle":
			c.IdleSeconds = number(value)
		case "cmd":
			c.Command = value
		case "flags":
			c.Blocked = strings.Contains(value, "b")
		case "tot-mem":
			c.MemoryBytes = number(value)
		case "tot-cmds":
			c.Commands = number(value)
		case "tot-net-in":
			c.BytesIn = number(value)
		case "tot-net-out":
			c.BytesOut = number(value)
		}
	}
	return c
}

// Clients returns the clients of the node from CLIENT LIST, without rates.
func (c *Conn) Clients() ([]Client, error) {
	v, err := c.Do("CLIENT", "LIST")
	out := []Client{}
	for line := range strings.Lines(string(v.Str)) {
		if client := ParseClient(line); client.Node == "" { // a numbered database also lists the clients of other nodes
			out = append(out, client)
		}
	}
	return out, err
}

// ClientList answers MILLRACE CLIENTS.
type ClientList struct {
	Rows  []Client      `json:"rows"`
	Total int           `json:"total"` // clients that match, before OFFSET and COUNT
	Users []UserTraffic `json:"users"` // all whose names match, in the same order
	Node  string        `json:"node"`  // the node that was asked, as Rows name it

	Missing []string `json:"missing"` // nodes that did not answer
	// Uncounted are the nodes of an older release. Their clients have no rates, and Users lacks their traffic.
	Uncounted []string `json:"uncounted"`
	// Refusal says why the node did not run MILLRACE CLIENTS. Then the list is made from its CLIENT LIST.
	Refusal error `json:"-"`
}

// Gaps returns sentences about the figures that l lacks, or "".
func (l *ClientList) Gaps() string {
	if l.Refusal != nil {
		return "Rates, users and the clients of other nodes are unknown: " + l.Refusal.Error()
	}
	var gaps []string
	if len(l.Missing) > 0 {
		gaps = append(gaps, fmt.Sprintf("The clients of these nodes are unknown, because they did not answer: %.8s.", l.Missing))
	}
	if len(l.Uncounted) > 0 {
		gaps = append(gaps, fmt.Sprintf("These nodes run an older release, which counts neither rates nor users: %.8s.", l.Uncounted))
	}
	return strings.Join(gaps, " ")
}

// ClientSorts are the orders of a ClientList, beside "name". The first three compare rates, and then totals.
var ClientSorts = []string{"commands", "in", "out", "memory", "idle"}

// compare orders two rows by one of the first three ClientSorts. For other words it compares commands.
func (t *Traffic) compare(o *Traffic, by string) int {
	switch by {
	case "in":
		return cmp.Or(cmp.Compare(rank(t.InRate), rank(o.InRate)), cmp.Compare(t.BytesIn, o.BytesIn))
	case "out":
		return cmp.Or(cmp.Compare(rank(t.OutRate), rank(o.OutRate)), cmp.Compare(t.BytesOut, o.BytesOut))
	}
	return cmp.Or(cmp.Compare(rank(t.CommandRate), rank(o.CommandRate)), cmp.Compare(t.Commands, o.Commands))
}

// rank puts an unknown rate just above zero, so that idle clients do not hide one that may be busy.
func rank(rate float64) float64 {
	if rate == Unknown {
		return math.SmallestNonzeroFloat64
	}
	return rate
}

func (c *Client) compare(o *Client, by string) int {
	switch by {
	case "name":
		return cmp.Or(cmp.Compare(c.User, o.User), cmp.Compare(c.Name, o.Name))
	case "memory":
		return cmp.Compare(c.MemoryBytes, o.MemoryBytes)
	case "idle":
		return cmp.Compare(c.IdleSeconds, o.IdleSeconds)
	}
	return c.Traffic.compare(&o.Traffic, by)
}

func (u *UserTraffic) compare(o *UserTraffic, by string) int {
	if by == "name" {
		return cmp.Compare(u.User, o.User)
	}
	return u.Traffic.compare(&o.Traffic, by)
}

// Filter keeps the users whose names match a pattern, and the clients whose address, name, user, command or node does.
// It sets Total. An empty pattern matches all.
func (l *ClientList) Filter(pattern string) {
	p := []byte(cmp.Or(pattern, "*"))
	matches := func(s string) bool { return glob.Match(p, []byte(s)) }
	l.Rows = slices.DeleteFunc(l.Rows, func(c Client) bool {
		return !slices.ContainsFunc([]string{c.Addr, c.Name, string(c.User), c.Command, c.Node}, matches)
	})
	l.Users = slices.DeleteFunc(l.Users, func(u UserTraffic) bool { return !matches(string(u.User)) })
	l.Total = len(l.Rows)
}

// Page sorts the clients and the users, and keeps the clients that q asks for.
func (l *ClientList) Page(q Query) {
	sign := 1
	if q.Desc {
		sign = -1
	}
	slices.SortFunc(l.Rows, func(a, b Client) int {
		return cmp.Or(sign*a.compare(&b, q.Sort), cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
	slices.SortFunc(l.Users, func(a, b UserTraffic) int { return cmp.Or(sign*a.compare(&b, q.Sort), cmp.Compare(a.User, b.User)) })
	l.Rows = l.Rows[min(q.Offset, len(l.Rows)):]
	l.Rows = l.Rows[:min(q.Count, len(l.Rows))]
}

// ClusterClients returns the clients of all nodes that q asks for, and their users. See ClientList.Refusal.
func (c *Conn) ClusterClients(q Query) (ClientList, error) {
	l, err := c.clientList(q.Words()...)
	if l.Refusal != nil {
		l.Filter(q.Match)
		l.Page(q)
	}
	return l, err
}

// LocalClients returns all clients of the node, in no order. See ClientList.Refusal.
func (c *Conn) LocalClients() (ClientList, error) { return c.clientList("LOCAL") }

// clientList runs MILLRACE CLIENTS. For a node that is too old, and for a user that lacks the right, it runs CLIENT LIST.
func (c *Conn) clientList(options ...string) (l ClientList, err error) {
	refusal := c.Operate(&l, append([]string{"CLIENTS"}, options...)...)
	if !Refused(refusal, "NOPERM", "ERR unknown") {
		return l, refusal
	}
	l.Refusal = refusal
	if Refused(refusal, "ERR unknown") {
		l.Refusal = errors.New("this node runs an older release")
	}
	l.Rows, err = c.Clients()
	return l, err
}
