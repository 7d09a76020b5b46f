package daemon

import (
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
)

// repairs returns the history of repairs, and opens it on first use. The data directory must be
// locked by then.
func (rp *repairer) repairs() *repairlog.History {
	rp.repairsOnce.Do(func() {
		c := &rp.host.Config
		rp.repairLog = repairlog.Open(repairlog.Options{
			Path: datadir.At(c.DataDir, "").RepairsPath(), Disabled: !c.AutoRepair, Log: rp.log, Registry: rp.registry,
			Previous: rp.process.repairs.Load(),
		})
		rp.process.repairs.Store(rp.repairLog)
	})
	return rp.repairLog
}

// auditRepair records a repair at every audit level but none.
func (rp *repairer) auditRepair(r repairlog.Repair) {
	rp.auditAutomatic(r.Time, "/conclave.Member/Repair", []audit.Fact{
		{Name: "repaired", Value: string(r.Kind)}, {Name: "damage", Value: r.Damage}, {Name: "source", Value: r.Source}, {Name: "count", Value: r.Count},
	})
}

// repairFiles verifies and repairs the small files of the data directory. It runs at startup and in
// each scrub.
func (rp *repairer) repairFiles() error {
	return rp.host.Dir.RepairFiles(func() error { return rp.repairs().Allow() }, func(path string) {
		rp.repairs().Record(repairlog.Repair{Kind: repairlog.File, Damage: "checksum mismatch in " + path, Source: "its second copy"})
	})
}
