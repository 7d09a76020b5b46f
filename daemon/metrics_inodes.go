package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/host/notice"
)

var (
	freeInodesDesc = prometheus.NewDesc("conclave_disk_free_inodes",
		"Free inodes on the disk of the data directory, and of --wal-dir if set. Absent if the file system reports no inodes.", []string{"dir"}, nil)
	totalInodesDesc = prometheus.NewDesc("conclave_disk_inodes",
		"Used and free inodes on the disks of conclave_disk_free_inodes.", []string{"dir"}, nil)
)

// inodeCollector exports the latest counts of inodes.
type inodeCollector struct{ inodes *notice.Inodes }

func (inodeCollector) Describe(out chan<- *prometheus.Desc) {
	out <- freeInodesDesc
	out <- totalInodesDesc
}

func (c inodeCollector) Collect(out chan<- prometheus.Metric) {
	for setting, inodes := range c.inodes.Counts() {
		out <- prometheus.MustNewConstMetric(freeInodesDesc, prometheus.GaugeValue, float64(inodes.Free), setting)
		out <- prometheus.MustNewConstMetric(totalInodesDesc, prometheus.GaugeValue, float64(inodes.Total), setting)
	}
}
