// Package columns lays out tables for a terminal. The subcommands and top share them.
package columns

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/charmbracelet/x/ansi"

	"millrace/admin"
	"millrace/admin/figures"
)

// Of is a table with rows of type T.
type Of[T any] struct {
	Head string // the headings, with commas; those of numbers begin with "#"
	Row  func(T) []any
}

// Lines returns the headings and the rows. No cell is wider than most.
func (t Of[T]) Lines(rows []T, most int) []string {
	head := strings.Split(t.Head, ",")
	cells, widths := [][]string{strings.Split(strings.ReplaceAll(t.Head, "#", ""), ",")}, make([]int, len(head))
	for _, r := range rows {
		var row []string
		for _, v := range t.Row(r) {
			row = append(row, ansi.Truncate(cmp.Or(fmt.Sprint(v), "-"), most, "…"))
		}
		cells = append(cells, row)
	}
	for _, row := range cells {
		for i, c := range row {
			widths[i] = max(widths[i], ansi.StringWidth(c))
		}
	}
	lines := make([]string, len(cells))
	for n, row := range cells {
		for i, c := range row {
			pad := strings.Repeat(" ", widths[i]-ansi.StringWidth(c))
			if row[i] = c + pad; head[i][0] == '#' {
				row[i] = pad + c
			}
		}
		lines[n] = strings.TrimRight(strings.Join(row, "  "), " ")
	}
	return lines
}

// ForAll returns t, for a caller that chooses a table by its rows.
func (t Of[T]) ForAll([]T) Of[T] { return t }

// The tables of the lists. top shows most of them too.
var (
	Streams = Of[admin.Stream]{"STREAM,#ENTRIES,#SIZE,#ADDED/S,#GROUPS,#LAG,#PENDING,#OLDEST", func(s admin.Stream) []any {
		return []any{s.Name, s.Entries, admin.Size(uint64(s.Bytes)), figures.StreamRate(&s), s.Groups, s.Lag, s.Pending, admin.Age(s.OldestPendingMS)}
	}}
	Groups = Of[admin.Group]{groupHead + ",STATE,#LAG AGE", func(g admin.Group) []any {
		return append(groupCells(&g), figures.GroupState(&g), g.LagAgeText())
	}}
	Queues = Of[admin.Queue]{"#DB,QUEUE,TYPE,#DEPTH,#ADDED/S,#TAKEN/S,#WAITING,#LEASES,#OLDEST", func(q admin.Queue) []any {
		return []any{q.DB, q.Name, q.Type, q.Depth, figures.QueueRate(q.InRate), figures.QueueRate(q.OutRate), Count(q.Waiting), Count(q.Leases), figures.OldestWait(&q)}
	}}
	Clients = Of[admin.Client]{"#ID,ADDRESS,NAME,USER,COMMAND,#COMMANDS/S,#IN/S,#OUT/S,#COMMANDS,#IN,#OUT,#IDLE,#MEMORY,BLOCKED,NODE", func(c admin.Client) []any {
		r, t := figures.TrafficCells(&c.Traffic, false)
		return []any{c.ID, c.Addr, c.Name, c.User, c.Command, r[0], r[1], r[2], t[0], t[1], t[2],
			admin.Seconds(float64(c.IdleSeconds)), admin.Size(uint64(c.MemoryBytes)), c.Blocked, c.Node}
	}}
	Users = Of[admin.UserTraffic]{"USER,#CLIENTS,#COMMANDS/S,#IN/S,#OUT/S,#COMMANDS,#IN,#OUT", func(u admin.UserTraffic) []any {
		r, t := figures.TrafficCells(&u.Traffic, u.Partial)
		return []any{u.User, u.Clients, r[0], r[1], r[2], t[0], t[1], t[2]}
	}}
)

// groupHead names the columns of groupCells, with which each table of groups begins.
const groupHead = "STREAM,GROUP,#CONSUMERS,#LAG,#PENDING,#OLDEST,#EVER DEAD"

func groupCells(g *admin.Group) []any {
	return []any{g.Stream, g.Name, g.Consumers, Lag(g), g.Pending, admin.Age(g.OldestPendingMS), g.DeadLetters}
}

// StreamsFor returns Streams, with two more columns if one of the rows has entries in the bucket. They come last, so
// that the others keep their numbers for awk.
func StreamsFor(rows []admin.Stream) Of[admin.Stream] {
	if !admin.AnyCold(rows) {
		return Streams
	}
	return Of[admin.Stream]{Streams.Head + ",#LOCAL,#COLD", func(s admin.Stream) []any {
		return append(Streams.Row(s), admin.Size(uint64(s.LocalBytes())), admin.Size(uint64(s.ColdBytes)))
	}}
}

// Lag returns the lag of a group without commas, like the other counts, so that awk can add them up.
func Lag(g *admin.Group) string { return strings.ReplaceAll(g.LagText(), ",", "") }

// Count returns a count of a queue, which may be admin.Unknown.
func Count(n int64) string {
	if n == admin.Unknown {
		return "unknown"
	}
	return fmt.Sprint(n)
}

// DeadGroups shows groups with the dead letters that are left. "10000+" means that there may be more.
var DeadGroups = Of[admin.DeadGroup]{groupHead + ",#DEAD NOW,LETTERS IN", func(g admin.DeadGroup) []any {
	now, stream := fmt.Sprint(g.Waiting), ""
	if !g.Exact {
		now += "+"
	}
	if g.LetterStream != "" {
		stream = g.LetterStream.String()
	}
	return append(groupCells(&g.Group), now, stream)
}}
