package raftstore

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// A member that has sent and received a snapshot has the same metrics about it as one of etcd.
func TestSnapshotTraffic_namesOfEtcd(t *testing.T) {
	reg := prometheus.NewRegistry()
	s := newSnapshotTraffic(reg)
	s.out.begin("2")(true)
	s.out.begin("2")(false)
	s.in.begin("2")(true)
	s.in.begin("2")(false)
	s.in.begin("2")

	got := map[string]float64{}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		m := f.GetMetric()[0]
		got[f.GetName()] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		if l := m.GetLabel(); len(l) > 0 && !slices.Contains([]string{"To", "From"}, l[0].GetName()) {
			t.Errorf("%s has a label %s", f.GetName(), l[0].GetName())
		}
	}

	for name, want := range map[string]float64{
		"send_inflights_total": 0, "send_success": 1, "send_failures": 1, "send_total_duration_seconds": 1,
		"receive_inflights_total": 1, "receive_success": 1, "receive_failures": 1, "receive_total_duration_seconds": 1,
	} {
		if n, there := got["etcd_network_snapshot_"+name]; !there || n != want {
			t.Errorf("%s: %v, %v; want %v", name, n, there, want)
		}
	}
}
