package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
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
}

type line struct {
	Name, Now string
	Points    string // for a polyline of SVG
	Area      string // the same for a polygon that reaches down to the axis
	values    []float32
}

// newChart draws lines whose values are step seconds apart and end now. show formats a value.
func newChart(title string, step int, show func(float64) string, lines ...line) chart {
	n, top := 2, 0.0
	for _, l := range lines {
		n = max(n, len(l.values))
		for _, v := range l.values {
			top = max(top, float64(v))
		}
	}
	top = roundUp(top)
	c := chart{Title: title, Top: show(top), Ago: admin.Seconds(float64((n-1)*step)) + " ago", Lines: lines}
	stride := (n + chartPoints - 1) / chartPoints
	for i := range lines {
		l := &lines[i]
		var points strings.Builder
		x := chartWidth
		for end := len(l.values); end > 0; end -= stride {
			peak := slices.Max(l.values[max(end-stride, 0):end])
			x = chartWidth - chartWidth*(len(l.values)-end)/(n-1)
			fmt.Fprintf(&points, "%d,%.1f ", x, chartHeight*(1-float64(peak)/top))
		}
		l.Area = fmt.Sprintf("%s%d,%d %d,%d", &points, x, chartHeight, chartWidth, chartHeight)
		l.Points, l.Now = points.String(), show(admin.Last(l.values))
		if len(l.values) == 0 {
			l.Now = "-"
		}
	}
	for ago := 0; ago < n; ago += (n + chartDataRows - 1) / chartDataRows {
		row := []string{admin.Seconds(float64(ago * step))}
		for _, l := range lines {
			row = append(row, show(admin.Last(l.values[:max(len(l.values)-ago, 0)])))
		}
		c.Data = append(c.Data, row)
	}
	return c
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
	s.Links = []link{
		{Text: "5 minutes", Href: v.here("last", "300"), Current: last == "300"},
		{Text: "1 hour", Href: v.here("last", "3600"), Current: last == "3600"},
	}
}

// endWith replaces the newest point with the present number, so that a chart agrees with the figures beside it.
func endWith(points []float32, now int64) []float32 {
	return append(points[:max(len(points)-1, 0)], float32(now))
}
