package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
)

// The size of a chart's drawing in its own units, and the most points of a line.
const (
	chartWidth, chartHeight = 600, 100
	chartPoints             = 300
	chartDataRows           = 10
)

// chart is a picture of one or two series, with the same numbers as a table.
type chart struct {
	Title    string
	Top, Ago string // the labels of the axes
	Lines    []line
	Data     [][]string // how long ago, and a value for each line
	Shaded   int        // the width of the span at the left that lacks a node

	points int // that it has room for
}

type line struct {
	Name, Now string
	Runs      []run
	values    []float32 // NaN if unknown
	gap       string    // stands for NaN, if that has a better word than unknown
}

// textAt shows the value of so many points ago.
func (l *line) textAt(ago int, show func(float64) string) string {
	text := lastText(l.values[:max(len(l.values)-ago, 0)], show)
	if text == unknown && ago < len(l.values) {
		return cmp.Or(l.gap, unknown)
	}
	return text
}

// run is a part of a line between two gaps.
type run struct {
	Points string // for a polyline of SVG
	Area   string // the same for a polygon that reaches down to the axis
}

// Lone reports whether r is a single point, which is drawn thicker than a line.
func (r run) Lone() bool {
	points := strings.Fields(r.Points)
	return points[0] == points[len(points)-1]
}

// newChart draws lines whose values are step seconds apart and end now. show formats a value.
func newChart(title string, step int, show func(float64) string, lines ...line) chart {
	n, top := 2, 0.0
	for _, l := range lines {
		n = max(n, len(l.values))
		if peak := peakOf(l.values); peak > top {
			top = peak
		}
	}
	top = roundUp(top)
	c := chart{Title: title, Top: show(top), Ago: admin.Seconds(float64((n-1)*step)) + " ago", Lines: lines, points: n}
	stride := (n + chartPoints - 1) / chartPoints
	for i := range lines {
		l := &lines[i]
		l.Runs, l.Now = runsOf(l.values, n, stride, top), l.textAt(0, show)
	}
	for ago := 0; ago < n; ago += rowStride(n) {
		row := []string{admin.Seconds(float64(ago * step))}
		for _, l := range lines {
			row = append(row, l.textAt(ago, show))
		}
		c.Data = append(c.Data, row)
	}
	return c
}

// shade marks the oldest points of c, which lack a node, in the picture and in the table.
func (c chart) shade(points int) chart {
	c.Shaded = min(chartWidth*points/(c.points-1), chartWidth)
	for i, row := range c.Data {
		if ago := i * rowStride(c.points); ago >= c.points-points {
			row[0] += " (lacks a node)"
		}
	}
	return c
}

// rowStride returns the points between two rows of the table of a chart with n points.
func rowStride(n int) int { return (n + chartDataRows - 1) / chartDataRows }

// withoutNow takes the newest values out of the legend, for a chart that stands beside newer figures.
func (c chart) withoutNow() chart {
	for i := range c.Lines {
		c.Lines[i].Now = ""
	}
	return c
}

// runsOf draws values from the right edge of a chart with room for n of them. Each point is the peak of stride values.
func runsOf(values []float32, n, stride int, top float64) (runs []run) {
	var points strings.Builder
	var firstX, lastX int
	endRun := func() {
		if points.Len() > 0 {
			drawn := points.String()
			if firstX == lastX {
				drawn += drawn // a line from a point to itself is a dot
			}
			runs = append(runs, run{drawn, fmt.Sprintf("%s%d,%d %d,%d", drawn, lastX, chartHeight, firstX, chartHeight)})
			points.Reset()
		}
	}
	for end := len(values); end > 0; end -= stride {
		peak := peakOf(values[max(end-stride, 0):end])
		if math.IsNaN(peak) {
			endRun()
			continue
		}
		if lastX = chartWidth - chartWidth*(len(values)-end)/(n-1); points.Len() == 0 {
			firstX = lastX
		}
		fmt.Fprintf(&points, "%d,%.1f ", lastX, chartHeight*(1-peak/top))
	}
	endRun()
	return runs
}

// peakOf returns the greatest of the known values, or NaN if there is none.
func peakOf(values []float32) float64 {
	peak := math.NaN()
	for _, v := range values {
		if math.IsNaN(peak) || float64(v) > peak {
			peak = float64(v)
		}
	}
	return peak
}

// lastText shows the newest of some values, which is unknown if there is none.
func lastText(values []float32, show func(float64) string) string {
	if len(values) == 0 || math.IsNaN(admin.Last(values)) {
		return unknown
	}
	return show(admin.Last(values))
}

// roundUp returns the next of 1, 2, 5, 10, 20 … or of their tenths, so that an axis seldom changes.
func roundUp(v float64) float64 {
	if v <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, f := range []float64{1, 2, 5} {
		if v <= f*unit {
			return f * unit
		}
	}
	return 10 * unit
}

// trends adds charts of the rate and the lag of the stream key, or of its group. lag and pending are its present
// numbers. A user without the right to that command gets no charts.
func (v *view) trends(s *section, key string, group *admin.Text, lag, pending int64) {
	if !v.may("MILLRACE", "HISTORY", "lag") {
		return
	}
	last := cmp.Or(v.param("last"), "300")
	subject, rates, lagName := []string{"STREAM", key}, []string{"added"}, "most lag"
	if group != nil {
		subject, rates, lagName = append(subject, "GROUP", string(*group)), append(rates, "read"), "lag"
	}
	var h admin.History
	if s.failed(v.conn.Operate(&h, slices.Concat([]string{"HISTORY", "lag", "pending"}, rates, subject, []string{"LAST", last})...)) {
		return
	}
	s.warn(admin.Silent(h.Missing))
	lags, pendings := h.Max("lag"), h.Max("pending")
	if lag != admin.UnknownLag {
		lags, pendings = endWith(lags, lag), endWith(pendings, pending)
	}
	var lines []line
	for _, name := range rates {
		lines = append(lines, line{Name: name, values: h.Max(name)})
	}
	s.Charts = []chart{
		newChart("Entries a second", h.StepSeconds, admin.Rate, lines...),
		newChart("Entries that wait", h.StepSeconds, entries, line{Name: lagName, values: lags}, line{Name: "pending", values: pendings}),
	}
	s.Links = v.spans(last)
}

// queueTrends adds charts of the depth, the rates and the wait of a list or a sorted set.
func (v *view) queueTrends(s *section, k *key) {
	if !v.may("MILLRACE", "HISTORY", "depth") {
		return
	}
	last := cmp.Or(v.param("last"), "300")
	seconds, _ := strconv.Atoi(last) // the node refuses 0
	h, err := v.conn.QueueHistory(k.name, seconds)
	if s.failed(err) {
		return
	}
	s.warn(admin.Silent(h.Missing))
	s.Charts = []chart{
		newChart("Depth", h.StepSeconds, entries, line{Name: k.noun + "s", values: endWith(h.Max("depth"), k.count)}),
		newChart("Elements a second", h.StepSeconds, admin.Rate, line{Name: "added", values: h.Max("added")}, line{Name: "taken", values: h.Max("taken")}).withoutNow(),
		newChart("Wait of the oldest", h.StepSeconds, admin.Seconds, line{Name: "age", values: h.Max("age")}).withoutNow(),
	}
	s.Links = v.spans(last)
}

// spans returns the links that choose how many seconds the charts of one subject cover. last is the present choice.
func (v *view) spans(last string) []link {
	return []link{
		{Text: "5 minutes", Href: v.here("last", "300"), Current: last == "300"},
		{Text: "1 hour", Href: v.here("last", "3600"), Current: last == "3600"},
	}
}

// endWith replaces the newest point with the present number, so that a chart agrees with the figures beside it.
func endWith(points []float32, now int64) []float32 {
	return append(points[:max(len(points)-1, 0)], float32(now))
}
