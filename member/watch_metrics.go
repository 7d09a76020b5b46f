package member

import "github.com/prometheus/client_golang/prometheus"

func watchDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("etcd_debugging_mvcc_"+name, help, nil, nil)
}

var (
	watchStreamsDesc = watchDesc("watch_stream_total", "Total number of watch streams.")
	watchersDesc     = watchDesc("watcher_total", "Total number of watchers.")
	slowWatchersDesc = watchDesc("slow_watcher_total", "Total number of unsynced slow watchers.")
	pendingDesc      = watchDesc("pending_events_total", "Total number of pending events to be sent.")
	eventsDesc       = watchDesc("events_total", "Total number of events sent by this member.")
)

// collectWatches sends all metrics of watches as of the same moment.
func (m *Member) collectWatches(out chan<- prometheus.Metric) {
	now := m.machine.Hub().Stats()
	for d, value := range map[*prometheus.Desc]int{
		watchStreamsDesc: now.Streams, watchersDesc: now.Watches, slowWatchersDesc: now.Behind, pendingDesc: now.Pending,
	} {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value))
	}
	out <- prometheus.MustNewConstMetric(eventsDesc, prometheus.CounterValue, float64(now.Sent))
}
