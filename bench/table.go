package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// notFinished is shown for a load that did not finish in time.
const notFinished = "not finished"

// table holds the results of bench report.
type table struct {
	heading string
	rows    []rowResult
	earlier bool // the table has columns for -earlier
}

// rowResult is a row with its measurements.
type rowResult struct {
	reportRow
	rounds  map[string][][]float64 // by system: the values of each round
	failed  bool
	earlier bool // see table.earlier
}

// target bounds conclave's ratio to etcd from above. The zero value means no target.
type target struct {
	limit    float64
	atLeast  bool // a lower bound instead
	absolute bool // for conclave's own value instead of the ratio
}

func (t table) header() string {
	if t.earlier {
		return "| Load | etcd | conclave | Earlier | Bare minimum | conclave ÷ etcd | conclave ÷ earlier | Target | Result |\n|---|--:|--:|--:|--:|--:|--:|---|---|\n"
	}
	return "| Load | etcd | conclave | Bare minimum | conclave ÷ etcd | Target | Result |\n|---|--:|--:|--:|--:|---|---|\n"
}

// files returns the content of the report's files by name.
func (t table) files() map[string]string {
	text := t.heading + "\n" + t.header()
	for _, row := range t.rows {
		text += row.markdown()
	}
	return map[string]string{
		"table.md":      text,
		costChart:       drawChart("Cost and latency (lower is better)", t.groups(costChart)),
		throughputChart: drawChart("Throughput (higher is better)", t.groups(throughputChart)),
	}
}

// values returns a line's value in each round, for the column of one system.
func (r rowResult) values(line reportLine, system string) []float64 {
	of := func(system string) []float64 {
		return column(r.rounds[system], func(round []float64) float64 { return round[line.value] })
	}
	switch {
	case line.grpcGo && system == conclaveSystem:
		return of(grpcGo)
	case line.grpcGo && system == earlierSystem:
		return nil
	case line.dividedBy == "":
		return of(system)
	case system == conclaveSystem:
		return ratiosOf(of(system), of(line.dividedBy))
	}
	return nil
}

// ratiosTo returns conclave's ratio to a system in each round. There is none if a value of that
// system is zero or infinite.
func (r rowResult) ratiosTo(line reportLine, system string) []float64 {
	theirs := r.values(line, system)
	if slices.Contains(theirs, 0) || slices.Contains(theirs, math.Inf(1)) {
		return nil
	}
	return ratiosOf(r.values(line, conclaveSystem), theirs)
}

// markdown returns the row's lines of the table.
func (r rowResult) markdown() string {
	systems := withBare
	if r.earlier {
		systems = []string{etcdSystem, conclaveSystem, earlierSystem, bareSystem}
	}

	var text strings.Builder
	for _, line := range r.lines {
		ours := r.values(line, conclaveSystem)
		ratios := r.ratiosTo(line, etcdSystem)

		cells := []string{"`" + r.name + "`: " + line.label}
		for _, system := range systems {
			values := r.values(line, system)
			switch {
			case len(values) == 0:
				cells = append(cells, "")
			case line.mayNotFinish && math.IsInf(median(values), 1):
				cells = append(cells, notFinished)
			case system == conclaveSystem && (line.target.absolute || len(ratios) == 0):
				cells = append(cells, withSpread(values, line.digits))
			default:
				cells = append(cells, formatValue(median(values), line.digits))
			}
		}

		result := line.target.result(ours, ratios)
		if r.failed {
			result = "failed to run"
		}
		cells = append(cells, withSpread(ratios, 2))
		if r.earlier {
			cells = append(cells, withSpread(r.ratiosTo(line, earlierSystem), 2))
		}
		cells = append(cells, line.target.String(), result)
		text.WriteString("| " + strings.Join(cells, " | ") + " |\n")
	}
	return text.String()
}

func (t target) String() string {
	if t == (target{}) {
		return ""
	}
	subject := "ratio"
	sign := "≤"
	if t.absolute {
		subject = conclaveSystem
	}
	if t.atLeast {
		sign = "≥"
	}
	return fmt.Sprintf("%s %s %g", subject, sign, t.limit)
}

// result says whether the median meets the target. It is empty without a target or values.
func (t target) result(ours, ratios []float64) string {
	values := ratios
	if t.absolute {
		values = ours
	}
	if t == (target{}) || len(values) == 0 {
		return ""
	}
	if m := median(values); (t.atLeast && m >= t.limit) || (!t.atLeast && m <= t.limit) {
		return "met"
	}
	return "missed"
}

// withSpread formats the median with the lowest and the highest value.
func withSpread(values []float64, digits int) string {
	if len(values) == 0 {
		return ""
	}
	return fmt.Sprintf("%s (%s–%s)", formatValue(median(values), digits), formatValue(slices.Min(values), digits), formatValue(slices.Max(values), digits))
}

// formatValue formats a value that is not negative, with thousands separators.
func formatValue(value float64, digits int) string {
	if math.IsInf(value, 1) {
		return "∞"
	}
	text := strconv.FormatFloat(value, 'f', digits, 64)
	whole, _, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
