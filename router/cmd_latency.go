package router

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/internal/base/latency"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// latencyLines are LATENCY and its subcommands. They show how long commands took on this
// node: an event is a kind of slow command, and a sample is the slowest in a second.
func latencyLines() []line {
	return []line{container("latency", "server", "2.8.13", "Commands about how long commands took on this node.",
		serverLine("latest", 2, operator, "2.8.13", "Shows the newest sample of each event.", runLatencyLatest).tips("nondeterministic_output"),
		serverLine("history event", 3, operator, "2.8.13", "Shows the samples of an event.", runLatencyHistory).tips("nondeterministic_output"),
		serverLine("reset [event...]", -2, operator, "2.8.13", "Forgets the samples of the named events, or all.", runLatencyReset),
		serverLine("doctor", 2, operator, "2.8.13", "Sums up the samples in sentences.", runLatencyDoctor).tips("nondeterministic_output"),
		serverLine("graph event", 3, operator, "2.8.13", "Draws the samples of an event.", runLatencyGraph).tips("nondeterministic_output"),
		serverLine("histogram [command...]", -2, operator, "7.0.0", "Counts the calls of each command by duration.", runLatencyHistogram).
			costs("O(N) for N commands in the reply.").tips("nondeterministic_output"),
		helpLine("2.8.13", latencyHelp),
	)}
}

var latencyHelp = []string{
	"LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"DOCTOR",
	"    Sums up the samples in sentences.",
	"GRAPH <event>",
	"    Draws the samples of <event>.",
	"HISTORY <event>",
	"    Shows the samples of <event>: pairs of a time and milliseconds.",
	"LATEST",
	"    Shows the newest sample of each event.",
	"RESET [<event> ...]",
	"    Forgets the samples of each <event>, or all samples if none is named.",
	"HISTOGRAM [COMMAND ...]",
	"    Counts the calls of each COMMAND by duration; without one, those of all commands.",
	"HELP",
	"    Shows this list.",
}

// LATENCY LATEST
func runLatencyLatest(c *conn, q *request, _ [][]byte) {
	var out []resp.Value
	for _, name := range c.r.events.names() {
		samples, maxMS := c.r.events.history(name)
		if len(samples) == 0 {
			continue // LATENCY RESET came in between
		}
		last := samples[len(samples)-1]
		out = append(out, resp.Array(resp.BulkString(name), resp.Int(last.unix), resp.Int(last.ms), resp.Int(maxMS)))
	}
	c.answer(q, resp.Array(out...))
}

// LATENCY HISTORY event
func runLatencyHistory(c *conn, q *request, argv [][]byte) {
	var out []resp.Value
	samples, _ := c.r.events.history(string(argv[2]))
	for _, s := range samples {
		out = append(out, resp.Array(resp.Int(s.unix), resp.Int(s.ms)))
	}
	c.answer(q, resp.Array(out...))
}

// LATENCY GRAPH event
func runLatencyGraph(c *conn, q *request, argv [][]byte) {
	samples, maxMS := c.r.events.history(string(argv[2]))
	if len(samples) == 0 {
		c.refuse(q, "ERR No samples available for event '"+string(cut(argv[2], maxEcho))+"'")
		return
	}
	c.answer(q, resp.Verbatim(latencyGraph(string(argv[2]), samples, maxMS, time.Now().Unix())))
}

// LATENCY RESET [event …]
func runLatencyReset(c *conn, q *request, argv [][]byte) {
	names := make([]string, len(argv)-2)
	for i, w := range argv[2:] {
		names[i] = string(w)
	}
	c.answer(q, resp.Int(int64(c.r.events.reset(names...))))
}

// LATENCY DOCTOR
func runLatencyDoctor(c *conn, q *request, _ [][]byte) {
	var b strings.Builder
	names := c.r.events.names()
	threshold := c.r.settings.latencyMS.Load()
	switch {
	case threshold == 0 && len(names) == 0:
		b.WriteString("Latency monitoring is disabled on this node. CONFIG SET latency-monitor-threshold <milliseconds> turns it on.\n")
	case len(names) == 0:
		fmt.Fprintf(&b, "No command of this node's clients took %d ms or longer.\n", threshold)
	}
	for _, name := range names {
		samples, maxMS := c.r.events.history(name)
		var sum int64
		for _, s := range samples {
			sum += s.ms
		}
		fmt.Fprintf(&b, "%s: %d seconds with slow commands, the longest of each took %d ms on average, %d ms at most.\n",
			name, len(samples), sum/int64(max(len(samples), 1)), maxMS)
	}
	if len(names) > 0 {
		b.WriteString("SLOWLOG GET shows the commands that ran long. The others have waited, for those or for fsync on a majority of its shard's replicas: " +
			"compare the disks' and the network's latency first (metrics of each node, millrace status).\n")
	}
	c.answer(q, resp.Verbatim(b.String()))
}

// LATENCY HISTOGRAM [command …]
func runLatencyHistogram(c *conn, q *request, argv [][]byte) {
	var cmds []*command.Command
	for _, w := range argv[2:] {
		if cmd := c.r.named(w); cmd != nil {
			cmds = append(cmds, cmd)
			if len(cmd.Subcommands) > 0 {
				cmds = append(cmds, cmd.Subcommands...)
			}
		}
	}
	if len(argv) == 2 {
		for _, cmd := range c.r.sorted() {
			cmds = append(append(cmds, cmd), cmd.Subcommands...)
		}
	}
	var called []*latency.Histogram
	cmds = slices.DeleteFunc(cmds, func(cmd *command.Command) bool {
		h := c.r.stats.byCommand[cmd].latency.Load()
		if h == nil || h.Count() == 0 {
			return true
		}
		called = append(called, h)
		return false
	})
	c.answerEach(q, resp.AppendMapLen(nil, len(cmds), int(q.proto)), len(cmds), func(i int) []resp.Value {
		h := called[i]
		var pairs []resp.Value
		h.Powers(func(power int, below int64) {
			// The upper end of a bucket as Redis names it: 1, 2, 4, 8, 16, 33, 66, 132 µs …
			end := (int64(1)<<power + int64(1)<<(power-7) - 1) / 1000
			pairs = append(pairs, resp.Int(end), resp.Int(below))
		})
		return []resp.Value{resp.BulkString(cmds[i].Name), resp.Map(
			resp.BulkString("calls"), resp.Int(h.Count()), resp.BulkString("histogram_usec"), resp.Map(pairs...))}
	})
}

// events keeps the commands of this node that took latency-monitor-threshold or longer:
// one series for commands with the flag Fast, one for the others.
type events struct {
	mu     sync.Mutex
	series map[string]*eventSeries // guarded by mu; of a few names
}

// eventSeries is the history of one event.
type eventSeries struct {
	samples []eventSample // oldest first, at most one for each second
	maxMS   int64
}

type eventSample struct{ unix, ms int64 }

// maxSamples bounds a series. The oldest sample goes first. It is Redis's bound.
const maxSamples = 160

// The names of events.
const (
	eventCommand = "command"
	eventFast    = "fast-command"
)

// add notes an event that took ms. Of the events in one second, the longest stays.
func (e *events) add(name string, now time.Time, ms int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.series == nil {
		e.series = make(map[string]*eventSeries)
	}
	s := e.series[name]
	if s == nil {
		s = new(eventSeries)
		e.series[name] = s
	}
	s.maxMS = max(s.maxMS, ms)
	if n := len(s.samples); n > 0 && s.samples[n-1].unix == now.Unix() {
		s.samples[n-1].ms = max(s.samples[n-1].ms, ms)
		return
	}
	if len(s.samples) == maxSamples {
		s.samples = append(s.samples[:0], s.samples[1:]...)
	}
	s.samples = append(s.samples, eventSample{now.Unix(), ms})
}

// names returns the names of the events that have samples, sorted.
func (e *events) names() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.series))
}

// history returns a copy of a series, empty if there was no such event.
func (e *events) history(name string) (samples []eventSample, maxMS int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.series[name]
	if s == nil {
		return nil, 0
	}
	return slices.Clone(s.samples), s.maxMS
}

// reset forgets the named events, or all without names, and returns their number.
func (e *events) reset(names ...string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(names) == 0 {
		n = len(e.series)
		clear(e.series)
		return n
	}
	for _, name := range names {
		if e.series[name] != nil {
			delete(e.series, name)
			n++
		}
	}
	return n
}

// The shape of a graph of LATENCY GRAPH: redis src/latency.c and src/sparkline.c.
const (
	graphColumns = 80 // samples side by side; the next 80 follow below
	graphRows    = 4
)

// graphSteps are the characters for the three heights within one row.
const graphSteps = "_o#"

// latencyGraph draws the samples of an event, at least one, as Redis does: a column for
// each, and under it the age of the sample at nowUnix, read downwards.
func latencyGraph(event string, samples []eventSample, maxMS, nowUnix int64) string {
	low, high := samples[0].ms, samples[0].ms
	for _, s := range samples {
		low, high = min(low, s.ms), max(high, s.ms)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s - high %d ms, low %d ms (all time high %d ms)\n", event, high, low, maxMS)
	b.WriteString(strings.Repeat("-", graphColumns) + "\n")
	for at := 0; at < len(samples); at += graphColumns {
		if at > 0 {
			b.WriteByte('\n')
		}
		part := samples[at:min(at+graphColumns, len(samples))]
		for row := graphRows - 1; row >= 0; row-- {
			for _, s := range part {
				b.WriteByte(graphCell(s.ms-low, high-low, row))
			}
			b.WriteByte('\n')
		}
		writeAges(&b, part, nowUnix)
	}
	return b.String()
}

// graphCell is the character in a row (0 is the lowest) of a column. The highest column
// has the height most.
func graphCell(height, most int64, row int) byte {
	const perRow = int64(len(graphSteps))
	const steps = graphRows * perRow
	step := min(height*steps/max(most, 1), steps-1) - int64(row)*perRow
	switch {
	case step < 0:
		return ' '
	case step < perRow:
		return graphSteps[step]
	}
	return '|'
}

// writeAges writes the ages of samples downwards, after an empty row.
func writeAges(b *strings.Builder, samples []eventSample, nowUnix int64) {
	b.WriteString(strings.Repeat(" ", len(samples)) + "\n")
	ages, longest := make([]string, len(samples)), 0
	for i, s := range samples {
		ages[i] = shortAge(nowUnix - s.unix)
		longest = max(longest, len(ages[i]))
	}
	for row := range longest {
		for _, age := range ages {
			if row < len(age) {
				b.WriteByte(age[row])
			} else {
				b.WriteByte(' ')
			}
		}
		b.WriteByte('\n')
	}
}

// shortAge is an age in the largest unit that fits: 90 seconds is 1m.
func shortAge(seconds int64) string {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	switch {
	case seconds < minute:
		return fmt.Sprintf("%ds", seconds)
	case seconds < hour:
		return fmt.Sprintf("%dm", seconds/minute)
	case seconds < day:
		return fmt.Sprintf("%dh", seconds/hour)
	}
	return fmt.Sprintf("%dd", seconds/day)
}
