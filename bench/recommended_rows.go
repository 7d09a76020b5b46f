package main

import (
	"context"
	"slices"
	"time"
)

// noBackupOrAudit is conclave in the recommended configuration, but without backups and the audit log.
const noBackupOrAudit = "no-backup-or-audit"

// segmentInterval is how often continuous backup uploads the changes by default.
const segmentInterval = 2500 * time.Millisecond

// recommendedRows are the rows of bench report -recommended.
var recommendedRows = slices.Concat(servingRows, adminRows, commandRows, loginRows)

// servingRows measure the requests of applications.
var servingRows = []reportRow{
	{name: "steady-500", systems: bothSystems, adjust: wholeSegments, onCluster: steadyCost, lines: []reportLine{
		{label: "server CPU at 500 puts/s, ms per put", digits: 2, target: target{limit: 0.7}, chart: costChart},
		{label: "p99 at 500 puts/s, ms", value: 1, digits: 1, chart: costChart},
	}},
	{name: "put-1", systems: bothSystems, adjust: wholeSegments, onCluster: rateOfWorkload("put-1"), lines: []reportLine{
		{label: "puts/s, 1 client", chart: throughputChart},
	}},
	{name: "put-100", systems: []string{etcdSystem, conclaveSystem, noBackupOrAudit}, adjust: wholeSegments, onCluster: saturatedCost, lines: []reportLine{
		{label: "puts/s, 100 clients", chart: throughputChart},
		{label: "server CPU with 100 clients, ms per put", value: 1, digits: 3, chart: costChart},
		{label: "the same ÷ without backup and audit", value: 1, digits: 2, dividedBy: noBackupOrAudit, target: target{limit: 1.05, absolute: true}},
	}},
	{name: "get-1", systems: bothSystems, onCluster: rateOfWorkload("get-1"), lines: []reportLine{
		{label: "linearizable gets/s, 1 client", chart: throughputChart},
	}},
	{name: "get-1000", systems: bothSystems, onCluster: rateOfWorkload("get-1000"), lines: []reportLine{
		{label: "linearizable gets/s, 1,000 clients", chart: throughputChart},
	}},
	{name: "fanout-1000", systems: bothSystems, onCluster: fanout{}.once, lines: []reportLine{
		{label: "events/s to 1,000 watches of one key", chart: throughputChart},
	}},
	{name: "resume-400", systems: bothSystems, onCluster: resumeWatches, lines: []reportLine{
		{label: "server CPU to resume 400 watches, ms", chart: costChart},
		{label: "time for a resumed watch to catch up, p99 ms", value: 1, chart: costChart},
	}},
}

// wholeSegments rounds the warm-up and the measured time up to whole periods of continuous backup.
// The measured time then includes the upload of as many changes as it makes.
func wholeSegments(o *options) {
	roundUp := func(d time.Duration) time.Duration { return (d + segmentInterval - 1).Truncate(segmentInterval) }
	o.warmup = roundUp(o.warmup)
	o.duration = roundUp(o.duration)
}

func saturatedCost(ctx context.Context, b *bench, k *cluster, seed uint64) ([]float64, error) {
	r, err := b.once(ctx, k, workloadNamed("put-100"), seed)
	return []float64{r.Rate, cpuOf(r)}, err
}
