package member

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Without writes, nothing shows that a disk has recovered. Its conditions therefore expire.
const (
	slowDiskExpiry    = time.Minute
	stalledDiskExpiry = 10 * time.Second
)

// diskNotices reports a disk whose recent syncs were slow, whether or not one is in progress.
func diskNotices(speed wal.Speed) []*conclavepb.Notice {
	if speed.Median < wal.SlowSync || speed.Idle > slowDiskExpiry {
		return nil
	}

	c := health.DiskSlow.New(health.Args{"seconds": fmt.Sprintf("%.1f", speed.Median.Seconds())})
	if speed.Current >= health.StalledSync && speed.Idle <= stalledDiskExpiry {
		c = health.DiskStalled.New(nil)
		c.Message = fmt.Sprintf("the disk is stalled: recent syncs took %.1f s each, so writes that wait for it time out", speed.Current.Seconds())
	}
	return []*conclavepb.Notice{c.Notice()}
}
