package console

import (
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/admin/figures"
)

// userRows bounds the users above the clients.
const userRows = 8

// clientsPage shows the users and the clients of all nodes, the busiest first.
func clientsPage(v *view) error {
	v.Title = "Clients"
	search := v.add(&section{ID: "search", Live: true})
	users := v.add(&section{ID: "users", Title: "By user, with closed connections", Live: true,
		Head: head("User", "#Clients", "#Commands/s", "#In/s", "#Out/s", "#Commands", "#In", "#Out"), Empty: "No user has such a name."})
	s, q := v.listing("commands",
		[]string{"User", "Name", "Address", "#Commands/s", "#In/s", "#Out/s", "Last command", "#Age", "#Idle", "#Memory", "Node", "ID", "Actions"},
		"name", "", "", "commands", "in", "out", "", "", "idle", "memory")
	s.Title, s.Empty = "Connections", "Nothing was found."
	users.Head[0] = s.Head[0]
	copy(users.Head[2:], s.Head[3:6]) // the headings of the rates sort both tables
	search.Form, s.Form = s.Form, nil // it chooses the rows of both tables
	search.Form.Inputs[0].Label = "Part of a user, name, address, command or node"
	l, err := v.conn.ClusterClients(q)
	if err != nil {
		v.Sections = nil
		return err
	}
	search.warn(l.Gaps())
	if l.Refusal != nil {
		v.Sections = []*section{search, s}
		search.Live, s.Live = false, false // each CLIENT LIST is a line in the audit log
	} else {
		users.Hint = "Rates cover the last five to ten seconds. Totals count from the start of each node."
		s.Hint = "Only the clients of this node, " + l.Node + ", can have actions. For another client, open the console of its node."
	}
	users.Empty, s.Empty = emptyUnless(l.Gaps(), users.Empty), emptyUnless(l.Gaps(), s.Empty)
	for _, u := range l.Users[:min(len(l.Users), userRows)] {
		rates, totals := figures.TrafficCells(&u.Traffic, u.Partial)
		user := cell{Text: u.User.String(), Href: href("clients", "match", string(u.User), "sort", q.Sort, "desc", fmt.Sprint(q.Desc)), Class: "name"}
		users.row(slices.Concat([]cell{user, number(u.Clients)}, figureCells(rates), figureCells(totals))...)
	}
	if more := len(l.Users) - userRows; more > 0 {
		users.Links = []link{{Text: "and " + admin.Counted(int64(more), "more user")}}
	}
	for _, c := range l.Rows {
		s.row(clientCells(v, &c, c.Node == l.Node)...)
	}
	s.Links = v.pager(l.Total)
	return nil
}

// clientCells returns the row of a client. Only one of this node has actions, because CLIENT KILL and UNBLOCK reach no other.
func clientCells(v *view, c *admin.Client, local bool) []cell {
	var actions []string
	if local {
		actions = append(actions, "kill")
	}
	if local && c.Blocked {
		actions = append(actions, "unblock")
	}
	rates, _ := figures.TrafficCells(&c.Traffic, false)
	return slices.Concat([]cell{code(c.User), code(c.Name), token(c.Addr)}, figureCells(rates), []cell{
		token(c.Command), figure(admin.Seconds(float64(c.AgeSeconds))), figure(admin.Seconds(float64(c.IdleSeconds))), size(c.MemoryBytes),
		token(c.Node), text(c.ID), {Links: v.offer(args{"id": fmt.Sprint(c.ID), "addr": c.Addr}, actions...)},
	})
}

func figureCells(texts []string) (cells []cell) {
	for _, s := range texts {
		cells = append(cells, figure(s))
	}
	return cells
}
