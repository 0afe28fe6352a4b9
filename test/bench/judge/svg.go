package main

import (
	"fmt"
	"html"
	"strings"
)

// Sizes in the picture, in pixels.
const (
	svgWidth   = 1000
	svgLabel   = 330 // width of the column with the names of the systems
	svgBar     = 15
	svgGap     = 4
	svgTitle   = 24 // height of a row's title
	svgHead    = 76
	svgScale   = 300.0          // length of the bar of Redis with one copy
	svgLongest = 1.5            // no bar is longer than this many of them
	svgValue   = svgLabel + 460 // left end of the values, beyond the longest bar
)

// svgStyle has the colours of a light and a dark page.
const svgStyle = `
text { font: 13px system-ui, "DejaVu Sans", sans-serif; fill: #24292f }
.head { font-size: 17px; font-weight: 600 }
.row { font-weight: 600 }
.small { font-size: 11px; fill: #57606a }
.page { fill: #ffffff }
.bar { fill: #a8b3bf }
.millrace { fill: #0969da }
.one { stroke: #8c959f; stroke-dasharray: 3 3 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .small { fill: #9198a1 }
  .page { fill: #0d1117 }
  .bar { fill: #57606a }
  .millrace { fill: #4493f8 }
  .one { stroke: #6e7681 }
}`

// picture draws the rows that Redis with one copy has run. A bar tells how good a system is
// beside it: longer is better, also where a smaller figure is better.
func (r *result) picture() string {
	var body strings.Builder
	y := svgHead
	text := func(class string, x, y int, s string) {
		fmt.Fprintf(&body, "<text class=%q x=\"%d\" y=\"%d\">%s</text>\n", class, x, y, html.EscapeString(s))
	}
	text("head", 16, 28, "Millrace beside its peers: longer bars are better")
	text("small", 16, 46, r.Machine.String())
	text("small", 16, 62, "Dashed: Redis with one copy.")
	for _, m := range r.Rows {
		base, ok := m.Medians[redis]
		if !ok || base.Value == 0 {
			continue
		}
		y += svgTitle
		text("row", 16, y-6, m.Title)
		top := y
		for _, s := range r.Systems {
			got, ok := m.Medians[s.Key]
			if !ok || got.Value == 0 {
				continue
			}
			ratio := got.Value / base.Value
			if m.row.less {
				ratio = 1 / ratio
			}
			class := "bar"
			if s.Key == millrace {
				class = "bar millrace"
			}
			text("", 32, y+12, s.Name)
			length := max(1, int(svgScale*min(ratio, svgLongest)))
			fmt.Fprintf(&body, "<rect class=%q x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" rx=\"2\"/>\n", class, svgLabel, y, length, svgBar)
			text("", svgValue, y+12, fmt.Sprintf("%s%s (%s ×)", number(got.Value), m.Unit, number(ratio)))
			y += svgBar + svgGap
		}
		x := svgLabel + int(svgScale)
		fmt.Fprintf(&body, "<line class=\"one\" x1=\"%d\" x2=\"%d\" y1=\"%d\" y2=\"%d\"/>\n", x, x, top-2, y)
		y += 8
	}
	return fmt.Sprintf("<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"%d\" height=\"%d\" viewBox=\"0 0 %d %d\">\n<style>%s\n</style>\n<rect class=\"page\" width=\"100%%\" height=\"100%%\"/>\n%s</svg>\n",
		svgWidth, y+12, svgWidth, y+12, svgStyle, body.String())
}
