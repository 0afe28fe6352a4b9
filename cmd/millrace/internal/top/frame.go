package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/format/points"
)

// Styles as terminals number them. Bubble Tea drops the colours for NO_COLOR.
const (
	bold, faint, inverse     = "1", "2", "7"
	red, green, yellow, cyan = "1;31", "1;32", "33", "36"
)

func styled(style, s string) string { return "\033[" + style + "m" + s + "\033[m" }

// maxProblems bounds the problems above a view.
const maxProblems = 3

// Plain returns a frame without styles and keys, for a pipe.
func Plain(choice Choice, s Sample) string {
	m := model{Choice: choice, sample: s, width: 120}
	return ansi.Strip(strings.Join(append(m.header(), m.body()...), "\n")) + "\n"
}

// frame returns the whole screen.
func (m *model) frame() string {
	var tabs strings.Builder
	for i, name := range Views {
		tab := fmt.Sprintf(" %d %s ", i+1, name)
		if name == m.Choice.View {
			tab = styled(inverse, tab)
		}
		tabs.WriteString(tab)
	}
	lines := slices.Concat([]string{tabs.String()}, m.header(), m.body(), make([]string, m.height))
	lines = append(lines[:max(m.height-1, 0)], m.footer())
	for i := range lines {
		lines[i] = ansi.Truncate(lines[i], m.width, "…")
	}
	return strings.Join(lines, "\n")
}

func (m *model) footer() string {
	if m.typing {
		return "filter: " + m.filter + "▏ " + styled(faint, "enter keeps it, esc clears it")
	}
	keys := styled(faint, fmt.Sprintf("s sort: %s   / filter: %s   p freeze   q quit", m.by(), cmp.Or(m.filter, "none")))
	if m.paused {
		keys += "   " + styled(yellow, "FROZEN")
	}
	return keys
}

func (m *model) header() []string {
	st, health := &m.sample.Status, styled(green, "healthy")
	stuck := figures.Stuck(m.sample.Queues)
	stuckGroups := figures.StuckGroups(m.sample.Groups)
	switch {
	case m.err != nil:
		health = styled(red, "OUT OF DATE: "+m.err.Error())
	case !st.Healthy:
		health = styled(red, "NOT healthy")
	case len(stuckGroups) > 0:
		health = styled(yellow, "healthy, but "+admin.Counted(int64(len(stuckGroups)), "stuck group"))
	case len(stuck) > 0:
		health = styled(yellow, "healthy, but "+admin.Counted(int64(len(stuck)), "stuck queue"))
	}
	lines := []string{fmt.Sprintf("%s %.8s  %s  %d nodes, %d shards", styled(bold, "Millrace"), st.ClusterID, health, len(st.Nodes), max(len(st.Shards)-1, 0))}
	if m.sample.NoStatus != "" && m.err == nil {
		lines[0] = styled(bold, "Millrace") + "  health unknown: " + m.sample.NoStatus
	}
	for _, p := range st.Problems[:min(len(st.Problems), maxProblems)] {
		lines = append(lines, styled(yellow, p.Code)+" "+p.Text)
	}
	if more := len(st.Problems) - maxProblems; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more: see millrace status", more))
	}
	if len(stuck) > 0 {
		lines = append(lines, styled(yellow, admin.QueueStuck.Code)+" "+figures.StuckText(&stuck[0]))
	}
	if m.sample.Gaps != "" {
		lines = append(lines, styled(yellow, m.sample.Gaps))
	}
	return append(lines, "")
}

func (m *model) body() []string {
	s := &m.sample
	switch m.Choice.View {
	case "shards":
		return table(m, shardColumns, chosen(m, shardColumns, s.Status.Shards[min(1, len(s.Status.Shards)):], func(s admin.ShardStatus) float64 {
			return map[string]float64{"calls": s.Load.Calls, "bytes": float64(s.Bytes)}[m.by()]
		}))
	case "streams":
		return table(m, columns.StreamsFor(s.Streams), s.Streams)
	case "groups":
		return table(m, groupColumns, s.Groups)
	case "queues":
		return table(m, columns.Queues, s.Queues)
	case "clients":
		return append(m.busiestUsers(), table(m, clientColumns, s.Clients)...)
	}
	var nodes []string
	if s.NoStatus == "" {
		nodes = append(table(m, m.nodeColumns(), s.Status.Nodes), "")
	}
	return slices.Concat(m.curves(), nodes, m.deepestQueues(), table(m, groupColumns, s.Groups))
}

// curves returns the overview's lines for the traffic.
func (m *model) curves() []string {
	h := &m.sample.History
	partial, young := figures.Partial(h, "writes")
	lines := []string{
		m.curve("writes/s", h.Sum("writes"), partial, admin.Rate),
		m.curve("reads/s", h.Sum("reads"), partial, admin.Rate),
		m.curve("p99", figures.Latency(h, "p99"), partial, admin.Seconds),
	}
	if strings.ContainsRune(lines[0], partialBar) {
		lines = append(lines, styled(yellow, young+" Dots stand for the seconds before."))
	}
	return append(lines, "")
}

// partialBar stands for a second that lacks a node.
const partialBar = '·'

// maxQueues bounds the queues of the overview, so that the groups below them stay in sight.
const maxQueues = 4

// deepestQueues returns the overview's lines for queues. Lists with jobs come first, because the deepest sorted sets mostly hold finished jobs.
func (m *model) deepestQueues() []string {
	var waiting, others []admin.Queue
	for _, q := range m.sample.Queues {
		if q.Type == admin.ListQueue && q.Depth > 0 {
			waiting = append(waiting, q)
		} else {
			others = append(others, q)
		}
	}
	rows := slices.Concat(waiting, others)
	if len(rows) == 0 {
		return nil
	}
	lines := table(m, columns.Queues, rows[:min(len(rows), maxQueues)])
	if len(rows) > maxQueues {
		lines = append(lines, styled(faint, "and more: see the view queues"))
	}
	return append(lines, "")
}

// maxUsers bounds the users above the clients.
const maxUsers = 5

// busiestUsers returns the lines for users. Only they show a producer that opens a connection for each command.
func (m *model) busiestUsers() []string {
	users := m.sample.Users
	if len(users) == 0 {
		return nil
	}
	lines := table(m, columns.Users, users[:min(len(users), maxUsers)])
	if more := len(users) - maxUsers; more > 0 {
		lines = append(lines, styled(faint, fmt.Sprintf("and %d more: see millrace client users", more)))
	}
	return append(lines, "")
}

// chosen returns the rows that have the filter in a cell, those with the greatest number first.
func chosen[T any](m *model, t columns.Of[T], rows []T, number func(T) float64) []T {
	rows = slices.DeleteFunc(slices.Clone(rows), func(r T) bool { return !strings.Contains(fmt.Sprint(t.Row(r)), m.filter) })
	slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(number(b), number(a)) })
	return rows
}

func table[T any](m *model, t columns.Of[T], rows []T) []string {
	lines := t.Lines(rows, m.width/4+1)
	lines[0] = styled(bold, lines[0])
	return lines
}

// groupColumns have the state before the numbers, because a narrow screen cuts the last columns off.
var groupColumns = columns.Of[admin.Group]{Head: "STREAM,GROUP,STATE,#CONSUMERS,#LAG,#LAG AGE,#PENDING,#OLDEST,#EVER DEAD", Row: func(g admin.Group) []any {
	return []any{g.Stream, g.Name, figures.GroupState(&g), g.Consumers, columns.Lag(&g), g.LagAgeText(), g.Pending, admin.Age(g.OldestPendingMS), g.DeadLetters}
}}

// clientColumns have the rates early, for the same reason.
var clientColumns = columns.Of[admin.Client]{Head: "USER,NAME,ADDRESS,#COMMANDS/S,#IN/S,#OUT/S,COMMAND,#IDLE,#MEMORY,NODE,#ID,BLOCKED", Row: func(c admin.Client) []any {
	r, _ := figures.TrafficCells(&c.Traffic, false)
	return []any{c.User, c.Name, c.Addr, r[0], r[1], r[2], c.Command, admin.Seconds(float64(c.IdleSeconds)), admin.Size(uint64(c.MemoryBytes)), c.Node, c.ID, c.Blocked}
}}

var shardColumns = columns.Of[admin.ShardStatus]{Head: "#SHARD,SLOTS,LEADER,#TERM,#SIZE,#CALLS/S,#BUSY,#HEALTHY", Row: func(s admin.ShardStatus) []any {
	healthy := slices.DeleteFunc(slices.Clone(s.Replicas), func(r admin.ReplicaStatus) bool { return !r.Healthy() })
	return []any{s.ID, fmt.Sprintf("%d-%d", s.FirstSlot, s.LastSlot), fmt.Sprintf("%.8s", s.Leader), s.Term, admin.Size(s.Bytes),
		admin.Rate(s.Load.Calls), fmt.Sprintf("%.0f %%", 100*s.Load.Busy), fmt.Sprintf("%d of %d", len(healthy), len(s.Replicas))}
}}

func (m *model) nodeColumns() columns.Of[admin.NodeStatus] {
	return columns.Of[admin.NodeStatus]{Head: "NODE,ADDRESS,STATE,#LEADS,#CLIENTS,#WRITES/S,#CPU,#MEMORY", Row: func(n admin.NodeStatus) []any {
		row, series := []any{fmt.Sprintf("%.8s", n.ID), cmp.Or(n.ClientAddr, n.ClientTLSAddr)}, m.sample.History.Nodes[n.ID]
		if series == nil {
			return append(row, styled(red, "down"), n.Leads)
		}
		if n.Drained {
			n.State = styled(yellow, "drained")
		}
		return append(row, n.State, n.Leads,
			newest(series["clients"], func(v float64) string { return fmt.Sprintf("%.0f", v) }),
			newest(series["writes"], admin.Rate),
			newest(series["cpu"], func(v float64) string { return fmt.Sprintf("%.0f %%", 100*v) }),
			newest(series["memory"], func(v float64) string { return admin.Size(uint64(v)) }))
	}}
}

// newest shows the last point of a series, or "-" if it is unknown.
func newest(series []float32, show func(float64) string) string {
	if len(series) == 0 || !points.Known(series[len(series)-1]) {
		return "-"
	}
	return show(admin.Last(series))
}

// curve returns the newest value of a series, and a bar for each second before it. An unknown point is a blank.
// The oldest partial points lack a node.
func (m *model) curve(name string, series []float32, partial int, show func(float64) string) string {
	label := fmt.Sprintf("%-8s %9s  ", name, newest(series, show))
	hidden := max(len(series)-max(m.width-ansi.StringWidth(label), 0), 0)
	series = series[hidden:]
	top := float32(1e-9)
	for _, v := range series {
		if points.Known(v) {
			top = max(top, v)
		}
	}
	bars := slices.Repeat([]rune{' '}, len(series))
	for i, v := range series {
		if hidden+i < partial {
			bars[i] = partialBar
		} else if points.Known(v) {
			bars[i] = '▁' + rune(6*v/top)
		}
	}
	return label + styled(cyan, string(bars))
}
