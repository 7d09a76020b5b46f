package main

import (
	"fmt"
	"html"
	"strings"
)

// The layout of a chart, in pixels.
const (
	chartWidth  = 720
	chartMargin = 20
	barLeft     = 130 // the names of the systems are to the left
	barLongest  = 420 // the values are to the right
	barHeight   = 14
	barStep     = 18
	groupGap    = 30 // holds the title of a group
)

// chartStyle gives a chart its own background, so that it is legible even if the theme of the
// page differs from that of the browser.
const chartStyle = `<style>
text{font:13px -apple-system,"Segoe UI",Helvetica,Arial,sans-serif;fill:#1f2328}
.title{font-size:16px;font-weight:600}.group{font-weight:600}
.page{fill:#fff;stroke:#d1d9e0}.etcd{fill:#8c959f}.conclave{fill:#0969da}.bare{fill:#d4a72c}
@media (prefers-color-scheme:dark){text{fill:#f0f6fc}.page{fill:#0d1117;stroke:#3d444d}.conclave{fill:#4493f8}}
</style>
`

// chartGroup is one line of the table as bars. Each group has its own scale, which starts at zero.
type chartGroup struct {
	title string
	bars  []chartBar
}

type chartBar struct {
	system string
	value  float64
	label  string
}

// groups returns the measured lines that belong to a chart.
func (t table) groups(chart string) (groups []chartGroup) {
	for _, row := range t.rows {
		for _, line := range row.lines {
			group := chartGroup{title: line.label}
			for _, system := range withBare {
				values := row.values(line, system)
				if len(values) == 0 {
					continue
				}

				label := formatValue(median(values), line.digits)
				if ratios := ratiosOf(values, row.values(line, etcdSystem)); system != etcdSystem && len(ratios) > 0 {
					label += fmt.Sprintf(" (%.2f × etcd)", median(ratios))
				}
				group.bars = append(group.bars, chartBar{system, median(values), label})
			}

			if line.chart == chart && len(group.bars) > 0 {
				groups = append(groups, group)
			}
		}
	}
	return groups
}

// drawChart returns an SVG image with horizontal bars.
func drawChart(title string, groups []chartGroup) string {
	var body strings.Builder
	text := func(class string, x, y int, content string) {
		fmt.Fprintf(&body, "<text class=%q x=\"%d\" y=\"%d\">%s</text>\n", class, x, y, html.EscapeString(content))
	}

	y := chartMargin + barHeight
	text("title", chartMargin, y, title)
	for _, group := range groups {
		y += groupGap
		text("group", chartMargin, y, group.title)

		var longest float64
		for _, b := range group.bars {
			longest = max(longest, b.value)
		}

		for _, b := range group.bars {
			y += barStep
			name := b.system
			width := 0
			if b.system == bareSystem {
				name = "bare minimum"
			}
			if longest > 0 {
				width = int(b.value / longest * barLongest)
			}

			text("name", chartMargin, y, name)
			fmt.Fprintf(&body, "<rect class=%q x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" rx=\"2\"/>\n", b.system, barLeft, y-barHeight+3, width, barHeight)
			text("value", barLeft+width+6, y, b.label)
		}
	}

	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">
<title>%[3]s</title>
%[4]s<rect class="page" width="100%%" height="100%%" rx="6"/>
%[5]s</svg>
`, chartWidth, y+chartMargin, html.EscapeString(title), chartStyle, body.String())
}
