package main

import (
	"fmt"
	"time"
)

// demand is the load per second that one cause puts on the store.
type demand struct{ times, writes, gets, bytes float64 }

// demandOf returns the demand of all nodes for a cause that comes on each of them once every so
// often.
func (r recording) demandOf(cause string, nodes int, every time.Duration) demand {
	d := demand{times: float64(nodes) / every.Seconds()}
	for _, row := range r.Causes[cause] {
		n := row.Times * float64(len(row.Resources)) * d.times
		if row.Request == reqGet {
			d.gets += n
			continue
		}
		d.writes += n
		d.bytes += n * row.Bytes.mean()
	}
	return d
}

// mean returns the mean of what pick returns.
func (s sizes) mean() float64 {
	var sum float64
	for i := 1; i < len(s); i++ {
		sum += float64(s[i-1]+s[i]) / 2 / float64(len(s)-1)
	}
	return sum
}

// printDemand prints what the whole cluster of Kubernetes asks of its store.
func (r recording) printDemand(nodes int) {
	fmt.Printf("What %d nodes ask of the store in a second, by the requests of kube-apiserver %s:\n\n", nodes, r.Version)
	fmt.Println("| cause                               | times | writes | gets | MB of values |")
	fmt.Println("|-------------------------------------|-------|--------|------|--------------|")
	row := func(what, times string, d demand) {
		fmt.Printf("| %-35s | %5s | %6.0f | %4.0f | %12.1f |\n", what, times, d.writes, d.gets, d.bytes/1e6)
	}

	var sum demand
	for _, c := range []struct {
		what, cause string
		every       time.Duration
	}{
		{"a node renews its lease", causeRenewal, renewInterval},
		{"a node reports its status", causeReport, reportInterval},
		{"a pod is created, bound and started", causePod, podLife * time.Second},
		{"a pod is stopped and deleted", causeEnd, podLife * time.Second},
	} {
		d := r.demandOf(c.cause, nodes, c.every)
		row(c.what, fmt.Sprintf("%.0f", d.times), d)
		sum.writes += d.writes
		sum.gets += d.gets
		sum.bytes += d.bytes
	}

	row("together", "", sum)
	fmt.Println()
}
