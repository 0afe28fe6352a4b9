package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/admin/figures"
)

var tones = map[string]string{string(admin.Critical): bad, string(admin.Warning): warning, "ERROR": bad, "WARN": warning}

// overviewGroups is the number of groups on the overview, unless more are stuck.
const overviewGroups = 5

func overviewPage(v *view) error {
	v.Title = "Overview"
	health := &section{} // not shown, unless the user may see the status
	if v.may("MILLRACE", "STATUS") {
		health = v.health()
	}
	v.traffic()
	var queues *section
	if v.may("MILLRACE", "QUEUES") {
		queues = v.add(&section{ID: "queues", Title: "Job queues: the deepest and the longest-waiting", Live: true, Actions: []link{{Text: "All queues", Href: href("queues")}}})
	}
	s := v.add(&section{ID: "behind", Title: "Groups: the stuck ones, and those with the most lag", Live: true, Head: head(groupColumns...), Empty: "There are no groups that you may read."})
	groups, err := v.conn.Groups(admin.Query{Sort: "state", Desc: true, Count: pageRows})
	lacks(s, &groups, err)
	stuck := len(figures.StuckGroups(groups.Rows))
	s.groupRows(groups.Rows[:min(max(stuck, overviewGroups), len(groups.Rows))])
	health.countStuck(stuck, "stuck group")
	if v.may("MILLRACE", "EVENTS") {
		v.events("Latest events", 5)
	}
	if queues != nil {
		health.addStuck(figures.Stuck(v.busiestQueues(queues)))
	}
	return nil
}

func (v *view) health() *section {
	s := v.add(&section{ID: "health", Live: true, Head: head("Severity", "Code", "Problem", "Remedy")})
	var st admin.Status
	if s.failed(v.conn.Operate(&st, "STATUS")) {
		return s
	}
	s.Tiles = healthTiles(&st)
	for _, p := range st.Problems[:min(len(st.Problems), pageRows)] {
		s.row(toned(string(p.Severity), tones[string(p.Severity)]), runbookCell(p.Code), text(p.Text), text(p.Remedy))
	}
	if more := len(st.Problems) - pageRows; more > 0 {
		s.warn(fmt.Sprintf("millrace status shows %d more problems.", more))
	}
	return s
}

// runbookCell returns the code of a problem, as a link to its runbook.
func runbookCell(code string) cell { return cell{Text: code, Href: "/runbook#" + code, Class: "token"} }

// addStuck adds stuck queues to the section of the cluster's health. A Status does not have them, because it names no keys.
func (s *section) addStuck(stuck []admin.Queue) {
	if len(stuck) == 0 || len(s.Tiles) == 0 {
		return
	}
	s.countStuck(len(stuck), "stuck queue")
	k := admin.QueueStuck
	for _, q := range stuck[:min(len(stuck), overviewQueues)] {
		s.row(toned(string(k.Severity), warning), runbookCell(k.Code), text(figures.StuckText(&q)), text(k.Remedy))
	}
}

// countStuck adds a number of stuck queues or groups to the tile of the cluster's health, if s has one.
func (s *section) countStuck(n int, noun string) {
	if n == 0 || len(s.Tiles) == 0 {
		return
	}
	health, count := &s.Tiles[0], admin.Counted(int64(n), noun)
	if health.Tone == good {
		health.Value, health.Tone = health.Value+", but "+count, warning
	} else {
		health.Value += ", and " + count
	}
}

func healthTiles(st *admin.Status) []tile {
	health := tile{"Cluster", "Healthy", good}
	if !st.Healthy {
		health = tile{"Cluster", "Not healthy", bad}
	}
	alive, led, fullest := 0, 0, uint64(0)
	for _, n := range st.Nodes {
		if n.Alive {
			alive++
		}
		led += n.Leads
		fullest = max(fullest, 100*n.DiskUsedBytes/max(n.DiskBytes, 1))
	}
	dataShards := max(len(st.Shards)-1, 0) // shard 0 keeps the cluster map
	return []tile{
		health,
		{Label: "Nodes up", Value: fmt.Sprintf("%d of %d", alive, len(st.Nodes))},
		{Label: "Shards with a leader", Value: fmt.Sprintf("%d of %d", led, dataShards)},
		{Label: "Fullest disk", Value: fmt.Sprint(fullest, " %")},
	}
}

func (v *view) traffic() {
	s := v.add(&section{ID: "traffic", Title: "Traffic", Live: true})
	last := cmp.Or(v.param("last"), "300")
	for _, span := range [][2]string{{"5 minutes", "300"}, {"1 hour", "3600"}, {"1 day", "86400"}} {
		s.Links = append(s.Links, link{span[0], v.here("last", span[1]), last == span[1]})
	}
	var h admin.History
	if s.failed(v.conn.Operate(&h, "HISTORY", "writes", "reads", "p50", "p99", "lag", "pending", "LAST", last)) {
		return
	}
	s.warn(admin.Silent(h.Missing))
	partial, young := figures.Partial(&h, "writes")
	if partial > 0 {
		s.warn(young + " The shaded span shows only the other nodes.")
	}
	const idle = "no commands" // a second without any has no latency
	s.Charts = []chart{
		newChart("Commands a second", h.StepSeconds, admin.Rate,
			line{Name: "writes", values: h.Sum("writes")}, line{Name: "reads", values: h.Sum("reads")}).shade(partial),
		newChart("Latency of the slowest node", h.StepSeconds, admin.Seconds,
			line{Name: "p50", values: figures.Latency(&h, "p50"), gap: idle}, line{Name: "p99", values: figures.Latency(&h, "p99"), gap: idle}).shade(partial),
		newChart("Entries that wait for groups", h.StepSeconds, entries,
			line{Name: "most lag", values: h.Max("lag")}, line{Name: "pending", values: h.Sum("pending")}),
	}
}

func entries(n float64) string { return admin.Number(int64(n)) }

func eventsPage(v *view) error {
	v.Title = "Events"
	v.events("", 200)
	return nil
}

func (v *view) events(title string, count int) {
	s := v.add(&section{ID: "events", Title: title, Live: true, Head: head("Time (UTC)", "Node", "Level", "Event")})
	var events admin.Events
	s.failed(v.conn.Operate(&events, "EVENTS", "COUNT", strconv.Itoa(count)))
	s.warn(admin.Silent(events.Missing))
	for _, e := range slices.Backward(events.Rows) {
		s.row(token(e.Time()), token(short(e.Node)), toned(strings.ToLower(e.Level), tones[e.Level]), text(e.Sentence()))
	}
}

func nodesPage(v *view) error {
	v.Title = "Nodes"
	s := v.add(&section{ID: "nodes", Live: true})
	s.Head = head("Node", "State", "Address", "Version", "#Leads", "#Disk", "#Memory", "#CPU", "#Sync", "#Clock", "#Certificate", "Actions")
	var st admin.Status
	if err := v.conn.Operate(&st, "STATUS"); err != nil {
		return err
	}
	var h admin.History
	s.failed(v.conn.Operate(&h, "HISTORY", "memory", "cpu", "sync", "clock", "certificate", "LAST", "1"))
	s.warn(admin.Silent(h.Missing))
	for _, n := range st.Nodes {
		name := token(short(n.ID))
		if n.HTTPAddr != "" && n.ID != st.NodeID {
			name.Href = "//" + n.HTTPAddr + "/ui/nodes"
		}
		state, action := nodeState(&n)
		series := h.Nodes[n.ID]
		s.row(
			name,
			state,
			token(strings.TrimSpace(cmp.Or(n.ClientAddr, n.ClientTLSAddr)+" "+n.Locality)),
			code(n.Release),
			figure(fmt.Sprintf("%d of %d", n.Leads, n.Replicas)),
			diskUsed(&n),
			latest(series["memory"], func(bytes float64) string { return admin.Size(uint64(bytes)) }),
			latest(series["cpu"], percent),
			latest(series["sync"], admin.Seconds),
			latest(series["clock"], admin.Seconds),
			latest(series["certificate"], admin.Seconds),
			cell{Links: v.offer(args{"node": short(n.ID)}, action)},
		)
	}
	return nil
}

// nodeState returns the state of a node, and the action that suits it.
func nodeState(n *admin.NodeStatus) (state cell, action string) {
	switch {
	case !n.Alive:
		return toned("down", bad), "forget"
	case n.Drained:
		return toned("drained", warning), "undrain"
	case n.State != "active":
		return toned(n.State, warning), "undrain"
	}
	return toned(n.State, good), "drain"
}

func percent(part float64) string { return fmt.Sprintf("%.0f %%", 100*part) }

func diskUsed(n *admin.NodeStatus) cell {
	if n.DiskBytes == 0 {
		return figure("-")
	}
	return figure(percent(float64(n.DiskUsedBytes) / float64(n.DiskBytes)))
}

// latest shows the newest of some points, or a dash if it is zero.
func latest(points []float32, show func(float64) string) cell {
	if len(points) > 0 && admin.Last(points) == 0 {
		return figure("-")
	}
	return figure(lastText(points, show))
}

func shardsPage(v *view) error {
	v.Title = "Shards"
	s := v.add(&section{ID: "shards", Live: true, Head: head("Shard", "Slots", "#Size", "#Calls/s", "#Term")})
	var st admin.Status
	if err := v.conn.Operate(&st, "STATUS"); err != nil {
		return err
	}
	for _, n := range st.Nodes {
		s.Head = append(s.Head, heading{Text: "Node " + short(n.ID)})
	}
	slices.SortStableFunc(st.Shards, func(a, b admin.ShardStatus) int { return cmp.Compare(trouble(&b), trouble(&a)) })
	for _, sh := range st.Shards {
		slots := fmt.Sprintf("%d-%d", sh.FirstSlot, sh.LastSlot)
		if sh.ID == 0 {
			slots = "cluster map"
		}
		row := []cell{text(sh.ID), token(slots), figure(admin.Size(sh.Bytes)), figure(admin.Rate(sh.Load.Calls)), number(int64(sh.Term))}
		if sh.Leader == "" { // only a leader reports them
			row[2], row[3] = figure(unknown), figure(unknown)
		}
		for _, n := range st.Nodes {
			row = append(row, v.replica(&sh, n.ID))
		}
		s.row(row...)
	}
	return nil
}

// trouble is 2 for a shard without a leader, 1 if a replica is not healthy or differs, and otherwise 0.
func trouble(s *admin.ShardStatus) int {
	switch {
	case s.Leader == "":
		return 2
	case slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return !r.Healthy() || r.DiffersAt > 0 }):
		return 1
	}
	return 0
}

func (v *view) replica(s *admin.ShardStatus, node string) cell {
	i := slices.IndexFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == node })
	switch {
	case s.Leader == "":
		return toned("no leader", bad)
	case i < 0:
		return text("-")
	}
	switch r := s.Replicas[i]; {
	case s.Leader == node:
		return toned("leads", good)
	case r.Halted:
		return toned("halted", bad)
	case r.DiffersAt > 0:
		return toned("differs", bad)
	case !r.Reached:
		return toned("silent", bad)
	case r.Snapshot != nil:
		return toned(r.Snapshot.String(), warning)
	case !r.Healthy():
		return toned(admin.Number(int64(r.Lag))+" behind", warning)
	case !r.Voter || s.ID == 0:
		return text("follows")
	}
	return cell{Text: "follows", Links: v.offer(args{"shard": fmt.Sprint(s.ID), "node": short(node)}, "transfer")}
}
