// Package top shows a cluster on a terminal, and keeps the picture fresh.
package top

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"millrace/admin"
)

// Interval is the time between two samples.
const Interval = 2 * time.Second

// Views are the names of the pages. The keys 1 to 6 choose them.
var Views = []string{"overview", "shards", "streams", "groups", "clients", "queues"}

// sorts are the orders of each view. The key s chooses the next.
var sorts = map[string][]string{
	"overview": {"state"}, "shards": {"slots", "calls", "bytes"}, "streams": {"rate", "entries", "bytes", "lag", "name"},
	"groups": {"state", "lag", "pending", "age", "name"}, "clients": admin.ClientSorts, "queues": {"depth", "age", "in", "out", "name"},
}

// maxRows is the number of streams, groups, queues or clients in a sample.
const maxRows = 100

// Choice is the part of the cluster that a person looks at.
type Choice struct {
	View   string
	sort   int
	filter string
}

func (c Choice) by() string { return sorts[c.View][c.sort%len(sorts[c.View])] }

// Sample is the cluster at one moment. It has only the lists that its view shows.
type Sample struct {
	Status  admin.Status        `json:"status,omitzero"`
	History admin.History       `json:"history"`
	Streams []admin.Stream      `json:"streams,omitzero"`
	Groups  []admin.Group       `json:"groups,omitzero"`
	Queues  []admin.Queue       `json:"queues,omitzero"`
	Clients []admin.Client      `json:"clients,omitzero"`
	Users   []admin.UserTraffic `json:"users,omitzero"`
	Gaps    string              `json:"gaps"` // why a list is not complete
	// NoStatus is the refusal for a user who may not ask for Status.
	NoStatus string `json:"no_status,omitempty"`
}

// Take fills s.
func (s *Sample) Take(c *admin.Conn, choice Choice) error {
	err := c.Operate(&s.Status, "STATUS")
	switch {
	case admin.Refused(err, "NOPERM") && choice.View != "shards": // the other views have lists of their own
		s.NoStatus = err.Error()
	case err != nil || s.Status.ClusterID == "":
		return err
	}
	q := admin.Query{Match: "*" + admin.Literal(choice.filter) + "*", Sort: choice.by(), Desc: choice.by() != "name", Count: maxRows}
	switch choice.View {
	case "streams":
		l, e := c.Streams(q)
		s.Streams, s.Gaps, err = l.Rows, l.Gaps(), e
	case "overview", "groups":
		l, e := c.Groups(q)
		s.Groups, s.Gaps, err = l.Rows, l.Gaps(), e
		if choice.View == "overview" && err == nil {
			q.Sort = "depth"
			err = s.takeQueues(c, q)
		}
	case "queues":
		err = s.takeQueues(c, q)
	case "clients":
		err = s.takeClients(c, q)
	}
	if s.NoStatus != "" && choice.View != "overview" {
		return err // only the overview shows the history, and this user may lack that right too
	}
	return cmp.Or(err, c.Operate(&s.History, "HISTORY", "writes", "reads", "p99", "cpu", "memory", "clients", "LAST", "240"))
}

// takeQueues fills s.Queues. A user may lack the right to the command, which is only a gap.
func (s *Sample) takeQueues(c *admin.Conn, q admin.Query) error {
	l, err := c.Queues(q)
	if admin.Refused(err, "NOPERM") && (s.NoStatus == "" || s.Groups != nil) { // otherwise nothing is left to show
		s.Gaps = cmp.Or(s.Gaps, "The job queues are unknown: "+err.Error())
		return nil
	}
	s.Queues, s.Gaps = l.Rows, cmp.Or(s.Gaps, l.Gaps())
	return err
}

// takeClients fills s.Clients and s.Users.
func (s *Sample) takeClients(c *admin.Conn, q admin.Query) error {
	l, err := c.ClusterClients(q)
	for i := range l.Rows {
		l.Rows[i].Node = cmp.Or(l.Rows[i].Node, fmt.Sprintf("%.8s", s.Status.NodeID)) // CLIENT LIST names none
	}
	s.Clients, s.Users, s.Gaps = l.Rows, l.Users, l.Gaps()
	return err
}

// Run takes over the terminal until q, Ctrl-C or the end of ctx. It calls look from one goroutine at a time.
func Run(ctx context.Context, choice Choice, first Sample, look func(Choice) (Sample, error)) error {
	_, err := tea.NewProgram(&model{Choice: choice, sample: first, look: look}, tea.WithContext(ctx), tea.WithoutSignalHandler()).Run()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// model implements tea.Model.
type model struct {
	Choice
	look          func(Choice) (Sample, error)
	sample        Sample
	err           error // of the last look; sample is older then
	width, height int
	looking       bool
	paused        bool
	typing        bool // keys go into the filter
}

type (
	ticked struct{}
	looked struct {
		Choice
		sample Sample
		err    error
	}
)

func (m *model) Init() tea.Cmd {
	return tea.Tick(Interval, func(time.Time) tea.Msg { return ticked{} })
}

func (m *model) View() tea.View {
	v := tea.NewView(m.frame())
	v.AltScreen = true
	return v
}

func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case ticked:
		if m.paused {
			return m, m.Init()
		}
		return m, tea.Batch(m.Init(), m.refresh())
	case looked:
		if m.looking, m.err = false, msg.err; msg.err == nil {
			m.sample = msg.sample
		}
		if msg.Choice != m.Choice {
			return m, m.refresh()
		}
	case tea.KeyPressMsg:
		if key := msg.String(); key == "ctrl+c" || key == "q" && !m.typing {
			return m, tea.Quit
		}
		before := m.Choice
		if m.press(msg.String(), msg.Text); m.Choice != before {
			return m, m.refresh()
		}
	}
	return m, nil
}

func (m *model) refresh() tea.Cmd {
	if m.looking {
		return nil
	}
	m.looking = true
	choice := m.Choice
	return func() tea.Msg {
		s, err := m.look(choice)
		return looked{choice, s, err}
	}
}

func (m *model) press(key, text string) {
	switch digit, _ := strconv.Atoi(key); {
	case key == "esc":
		m.typing, m.filter = false, ""
	case key == "enter":
		m.typing = false
	case m.typing && key == "backspace":
		_, n := utf8.DecodeLastRuneInString(m.filter)
		m.filter = m.filter[:len(m.filter)-n]
	case m.typing:
		m.filter += text
	case key == "/":
		m.typing = true
	case key == "p":
		m.paused = !m.paused
	case key == "s":
		m.sort++
	case digit >= 1 && digit <= len(Views):
		m.Choice = Choice{View: Views[digit-1]}
	}
}
