package daemon

import (
	"context"

	"github.com/conclave-kv/conclave/doctor/healthmetrics"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// exportHealth exports the status that conclave status gets from this member, which must be running.
func (a *attempt) exportHealth() {
	exporter := healthmetrics.New(func(ctx context.Context) *conclavepb.ClusterStatus {
		return a.reporter.overview(ctx).GetStatus()
	})
	a.registry.MustRegister(exporter)
	a.background(exporter.Run)
}
