package main

import (
	"fmt"
	"slices"
)

// measure is one kind of value that a load measures for each system.
type measure struct {
	name      string
	digits    int // digits after the decimal point
	threshold threshold
}

// threshold is the target for conclave's median. The zero value means no target.
type threshold struct {
	atLeast, atMost float64 // for the paired ratio to etcd's value
	absolute        float64 // least value, without a comparison
}

func printMeasureHeader() {
	fmt.Println("| load           | measure                         | system   | median (min–max)             | ÷ etcd | bar            |")
	fmt.Println("|----------------|---------------------------------|----------|------------------------------|--------|----------------|")
}

// print prints a row for every system that has values, in Markdown.
func (m measure) print(load string, systems []string, values map[string][]float64) {
	for _, system := range systems {
		of := values[system]
		if len(of) == 0 {
			continue
		}
		ratio := ""
		verdict := ""
		if other := values[etcdSystem]; system != etcdSystem && len(other) > 0 && !slices.Contains(other, 0) {
			ratio = fmt.Sprintf("%.2f", pairedRatio(of, other))
		}
		if system == conclaveSystem {
			verdict = m.threshold.verdict(of, values[etcdSystem])
		}
		fmt.Printf("| %-14s | %-31s | %-8s | %-28s | %6s | %-14s |\n", load, m.name, system,
			fmt.Sprintf("%.*f (%.*f–%.*f)", m.digits, median(of), m.digits, slices.Min(of), m.digits, slices.Max(of)),
			ratio, verdict)
	}
}

// verdict returns the target, and whether conclave meets it.
func (b threshold) verdict(ours, etcd []float64) string {
	reached := func(sign string, limit float64, met bool) string {
		if met {
			return fmt.Sprintf("%s %.2f: met", sign, limit)
		}
		return fmt.Sprintf("%s %.2f: missed", sign, limit)
	}
	switch {
	case b.absolute != 0:
		return reached("≥", b.absolute, median(ours) >= b.absolute)
	case len(etcd) == 0:
		return ""
	case b.atLeast != 0:
		return reached("≥", b.atLeast, pairedRatio(ours, etcd) >= b.atLeast)
	case b.atMost != 0:
		return reached("≤", b.atMost, pairedRatio(ours, etcd) <= b.atMost)
	}
	return ""
}
