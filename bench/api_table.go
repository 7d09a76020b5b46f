package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// lossThreshold is the ratio to etcd above which a result is listed as a loss.
const lossThreshold = 1.1

// apiMeasures are the columns of bench api.
var apiMeasures = []struct {
	name, unit string
	digits     int
	noise      float64 // a smaller difference is not a loss
	of         func(cost) float64
}{
	{"latency", "ms", 2, 0, func(c cost) float64 { return c.latency }},
	{"CPU", "ms", 2, 0, func(c cost) float64 { return c.cpu }},
	{"disk", "kB", 1, 0.5, func(c cost) float64 { return c.written / 1000 }},
}

// apiTable returns the results, which are by system and row, in Markdown.
func apiTable(rows []apiRow, systems []string, results map[string]map[string][]cost) string {
	var table, losses strings.Builder
	table.WriteString("Values are medians of the rounds, as " + strings.Join(systems, " / ") + ". Latency is the mean within a round. " +
		"CPU time and disk writes are sums\nover the members: per request, less their idle cost, or per second in the idle rows.\n\n| Row | Clients |")
	for _, m := range apiMeasures {
		fmt.Fprintf(&table, " %s, %s | ÷ etcd |", strings.ToUpper(m.name[:1])+m.name[1:], m.unit)
	}
	table.WriteString("\n|---|--:|" + strings.Repeat("--:|--:|", len(apiMeasures)) + "\n")

	for _, row := range rows {
		fmt.Fprintf(&table, "| `%s`: %s | %d |", row.name, row.description, row.clients)
		var lost []string
		for _, m := range apiMeasures {
			var medians []string
			for _, system := range systems {
				medians = append(medians, formatValue(medianOf(results[system][row.name], m.of), m.digits))
			}

			ours := column(results[conclaveSystem][row.name], m.of)
			etcd := column(results[etcdSystem][row.name], m.of)
			ratio := ""
			compared := len(ours) > 0 && len(etcd) > 0
			if compared && !slices.Contains(etcd, 0) && median(etcd) > m.noise {
				ratio = formatValue(pairedRatio(ours, etcd), 2)
			}
			if compared && median(ours) > median(etcd)+m.noise && (ratio == "" || pairedRatio(ours, etcd) > lossThreshold) {
				lost = append(lost, m.name+" "+cmp.Or(ratio, formatValue(median(ours), m.digits)+" "+m.unit+" against almost none"))
			}
			fmt.Fprintf(&table, " %s | %s |", strings.Join(medians, " / "), ratio)
		}
		table.WriteString("\n")
		if len(lost) > 0 {
			fmt.Fprintf(&losses, "- `%s`: %s\n", row.name, strings.Join(lost, ", "))
		}
	}

	if slices.Contains(systems, etcdSystem) && slices.Contains(systems, conclaveSystem) {
		table.WriteString("\netcd wins by more than 10 %:\n\n" + cmp.Or(losses.String(), "- in no row\n"))
	}

	table.WriteString("\nNot measured:\n\n")
	for _, l := range unmeasuredRPCs {
		fmt.Fprintf(&table, "- %s: %s.\n", strings.ReplaceAll(l.rpcs, " ", ", "), l.reason)
	}
	return table.String()
}
