package console

import (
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
	c := chart{Title: title, Top: show(top), Ago: admin.Seconds(float64(n*step)) + " ago", Lines: lines}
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
