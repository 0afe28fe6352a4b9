package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"millrace/admin"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

func decodePart(t *testing.T, v resp.Value) (l admin.ClientList) {
	t.Helper()
	if err := json.Unmarshal(v.Str, &l); err != nil {
		t.Fatalf("%s: %v", v.Str, err)
	}
	return l
}

// The pages of the cluster are right, although each node sends only some of its clients.
func TestPagesOfClients(t *testing.T) {
	page := func(options ...string) (ids []int64, l admin.ClientList) {
		q, err := parseClientQuery(options)
		if err != nil {
			t.Fatal(err)
		}
		parts := make(map[string]admin.ClientList)
		for n, node := range []string{"a", "b"} {
			own := admin.ClientList{Users: []admin.UserTraffic{{User: "ann", Clients: 300, Commands: 7, InRate: 2}}}
			for i := range 300 {
				id := int64(2*i + n)
				own.Rows = append(own.Rows, admin.Client{Node: node, ID: id, User: "ann", Name: fmt.Sprint("w", id), CommandRate: float64(id), InRate: float64(1000 - id)})
			}
			parts[node] = decodePart(t, partOf(own, q))
		}
		l = mergeClients(parts, nil, q)
		for _, c := range l.Rows {
			ids = append(ids, c.ID)
		}
		return ids, l
	}
	sum := []admin.UserTraffic{{User: "ann", Clients: 600, Commands: 14, InRate: 4}}
	if ids, l := page("COUNT", "3"); !slices.Equal(ids, []int64{599, 598, 597}) || l.Total != 600 || !slices.Equal(l.Users, sum) || l.Gaps() != "" {
		t.Errorf("the busiest: %+v", l)
	}
	if ids, _ := page("SORT", "in", "DESC", "OFFSET", "401", "COUNT", "2"); !slices.Equal(ids, []int64{401, 402}) {
		t.Errorf("a later page by bytes: %v", ids)
	}
	if ids, l := page("MATCH", "w1?", "COUNT", "1"); !slices.Equal(ids, []int64{19}) || l.Total != 10 || len(l.Users) != 0 {
		t.Errorf("with a pattern: %+v", l)
	}
}

func TestClientsOfAnOlderNode(t *testing.T) {
	q, _ := parseClientQuery(nil)
	olderNode := func(lines resp.Value) func(...string) resp.Value {
		table := subcommand.Table{ClientLinesPart: {Run: func(context.Context, []string) resp.Value { return resp.Array(lines) }}}
		return func(request ...string) resp.Value { return table.Run(t.Context(), "PART", leadercall.Words(request)) }
	}
	const line = "id=4 user=bob tot-net-in=900 tot-net-out=50 tot-cmds=30 node=old\n"
	idle, busy := admin.Client{Commands: 99}, admin.Client{CommandRate: 0.1}
	l := mergeClients(map[string]admin.ClientList{
		"old": decodePart(t, askClients(q, "old", olderNode(resp.BulkString(line+line)))),
		"new": {Rows: []admin.Client{idle, busy}, Users: []admin.UserTraffic{{User: "ann", Commands: 9, CommandRate: 2}}},
	}, nil, q)
	const u = admin.Unknown
	client := admin.Client{Node: "old", ID: 4, User: "bob", Commands: 30, BytesIn: 900, BytesOut: 50, CommandRate: u, InRate: u, OutRate: u}
	users := []admin.UserTraffic{
		{User: "ann", Partial: true, Commands: 9, BytesIn: u, BytesOut: u, CommandRate: 2, InRate: u, OutRate: u},
		{User: "bob", Partial: true, Clients: 2, Commands: u, BytesIn: u, BytesOut: u, CommandRate: u, InRate: u, OutRate: u},
	}
	if !slices.Equal(l.Rows, []admin.Client{busy, client, client, idle}) || !slices.Equal(l.Users, users) || !slices.Equal(l.Uncounted, []string{"old"}) {
		t.Errorf("%+v", l)
	}
	if v := askClients(q, "old", olderNode(resp.Err("ERR too many"))); !v.IsNull() {
		t.Errorf("a node that cannot list its clients fails the whole list: %s", v.Str)
	}
}
