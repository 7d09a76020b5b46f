package main

import (
	"fmt"
	"time"
)

// clusterResults are the results by system: of each round, by the name of the phase.
type clusterResults map[string][]map[string]clusterResult

// median returns that of one value over the rounds.
func (c clusterResults) median(system, phase string, value func(clusterResult) float64) float64 {
	var values []float64
	for _, round := range c[system] {
		values = append(values, value(round[phase]))
	}
	return median(values)
}

// printClusters prints the latencies and the processor time of the chosen phases.
func (b *bench) printClusters(results clusterResults, chosen []phase) {
	fmt.Printf("\n%g of the load of %d nodes, %d API servers. Due and done are per second.\n", b.scale, b.nodes, b.servers)
	fmt.Println("\n| meanwhile                        | operation            | system   | due   | done  | p50 ms | p99 ms | longest ms | repeated |")
	fmt.Println("|----------------------------------|----------------------|----------|-------|-------|--------|--------|------------|----------|")

	for _, p := range chosen {
		of := []string{""}
		if p.name == "all" {
			of = kinds
		}
		for _, kind := range of {
			for _, s := range b.systems {
				value := func(get func(opStats) float64) float64 {
					return results.median(s, p.name, func(r clusterResult) float64 { return get(r.kinds[kind]) })
				}
				if p.causes == nil {
					continue
				}

				name := kind
				if kind == "" {
					name = "all requests"
				}
				fmt.Printf("| %-32s | %-20s | %-8s | %5.0f | %5.0f | %6.1f | %6.1f | %10.0f | %8.0f |\n", p.description, name, s,
					value(func(f opStats) float64 { return f.offered }), value(func(f opStats) float64 { return f.achieved }),
					value(func(f opStats) float64 { return f.p50 }), value(func(f opStats) float64 { return f.p99 }),
					value(func(f opStats) float64 { return f.longest }), value(func(f opStats) float64 { return f.retries }))
			}
		}
	}

	b.printCores(results, chosen)
}

// printCores prints the processor time of the members, and how many processors the whole load
// would need if it grew with the load.
func (b *bench) printCores(results clusterResults, chosen []phase) {
	fmt.Println("\n| processor time of all members    | system   | ms each | cores | the leader's | for all nodes, extrapolated | MiB of a member | cores of the load itself |")
	fmt.Println("|----------------------------------|----------|---------|-------|--------------|-----------------------------|-----------------|--------------------------|")

	for _, p := range chosen {
		for _, s := range b.systems {
			cores := results.median(s, p.name, func(r clusterResult) float64 { return r.cores })
			each := ""
			all := fmt.Sprintf("%.1f", cores/b.scale)
			if p.causes == nil {
				all = ""
			}
			if p.interval > 0 && chosen[0].name == "rest" {
				rate := float64(b.nodes) * b.scale / (float64(p.interval) / float64(time.Second))
				each = fmt.Sprintf("%.2f", (cores-results.median(s, "rest", func(r clusterResult) float64 { return r.cores }))/rate*1000)
			}

			fmt.Printf("| %-32s | %-8s | %7s | %5.2f | %12.2f | %27s | %15.0f | %24.2f |\n", p.description, s, each, cores,
				results.median(s, p.name, func(r clusterResult) float64 { return r.leader }), all,
				results.median(s, p.name, func(r clusterResult) float64 { return r.memory }),
				results.median(s, p.name, func(r clusterResult) float64 { return r.load }))
		}
	}
}
