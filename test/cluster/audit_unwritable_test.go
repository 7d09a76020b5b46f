package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestAudit_statusReportsUnwritableLog(t *testing.T) {
	for _, failClosed := range []bool{false, true} {
		testcluster.Run(t, func(t *testing.T) {
			dir := t.TempDir()
			c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
				cfg.AuditLog = filepath.Join(dir, "audit.log")
				cfg.AuditFailClosed = failClosed
			}})
			m := c.Members[0]
			cl := client(t, m.ClientURL)
			time.Sleep(time.Second) // for the records of the start

			testkit.Must(t, os.RemoveAll(dir))
			putThrough(t, cl, "k", "v")
			time.Sleep(time.Second)

			report, err := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
			testkit.Must(t, err)
			conditions := testhealth.Of(report.GetNotices()...)
			if failClosed {
				testhealth.Provoked(t, "audit-rejects-requests", conditions...)
				wantOverview(t, m, "Degraded")
			} else {
				testhealth.Provoked(t, "audit-unwritable", conditions...)
			}

			testkit.Must(t, os.Mkdir(dir, 0o700))
			time.Sleep(time.Minute)
			wantOverview(t, m, "Healthy")
		})
	}
}
