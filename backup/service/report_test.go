package service

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The metrics follow from the Keeper's statistics, and only on the member that takes the backups.
func TestRestorableMetrics_fromStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		leader := "1"
		stats := backup.Stats{
			Last:      backup.Good{Name: backup.Name{Revision: 7, Incomplete: true}, At: now.Add(-time.Minute)},
			Confirmed: now.Add(-time.Second), Conflict: "rolled back",
		}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(restorableMetrics(func() *conclavepb.RaftReport {
			return &conclavepb.RaftReport{MemberId: "1", Leader: leader, LeaderSeconds: 9000, Backup: backupReport(stats, backup.Options{Every: time.Hour})}
		}))

		// expect compares the gauges that are not zero. Each is named by its label value, if it has one.
		expect := func(step string, want map[string]float64) {
			t.Helper()
			families, err := registry.Gather()
			got := map[string]float64{}
			for _, f := range families {
				for _, m := range f.GetMetric() {
					name := f.GetName()[len("conclave_backup_"):]
					for _, label := range m.GetLabel() {
						name = label.GetValue()
					}
					if value := m.GetGauge().GetValue(); value != 0 {
						got[name] = value
					}
				}
			}
			if err != nil || !maps.Equal(got, want) {
				t.Errorf("%s: got %v, %v; want %v", step, got, err, want)
			}
		}

		unix := float64(now.Unix())
		want := map[string]float64{"restorable_revision": 7, "restorable_timestamp_seconds": unix - 60, "confirmed_timestamp_seconds": unix - 1, "conflict": 1, "incomplete": 1}
		expect("leader", want)

		time.Sleep(5 * time.Minute)
		want["unconfirmed"] = 1
		expect("five minutes later", want)

		leader = "2"
		expect("follower", nil)

		leader = "1"
		stats.Last = backup.Good{}
		stats.Conflict = ""
		expect("empty store", map[string]float64{"missing": 1})
	})
}
