package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// openRefusedStreams opens streams as alice while the member has no memory for them.
func openRefusedStreams(t *testing.T, m *testcluster.Member) {
	t.Helper()
	conn := dialGRPC(t, m.ClientURL)
	defer conn.Close()
	ctx := withToken(testContext(t), login(t, conn, "alice"))

	reservation := m.Daemon.Memory().Hold(budget.Streams, budget.Client{})
	reservation.Force(1 << 50) // exhausts the memory budget
	defer reservation.Release()

	for range 100 {
		_, err := pb.NewWatchClient(conn).Watch(ctx)
		testkit.Must(t, err)
	}
	time.Sleep(time.Second)
}

func overviewFor(t *testing.T, cl *clientv3.Client) *conclavepb.OverviewResponse {
	t.Helper()
	overview, err := conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(testContext(t), &conclavepb.OverviewRequest{})
	testkit.Must(t, err)
	return overview
}

// A refusal appears in the status of every member for ten minutes. Only root learns who was refused.
func TestStatus_refusedClients(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 2, testcluster.Options{})
		setUpUsersOn(t, c)
		openRefusedStreams(t, c.Members[1])

		for _, m := range c.Members {
			// Both users get the same cached overview.
			poor := userClient(t, "poor", m.ClientURL)
			root := userClient(t, "root", m.ClientURL)

			redacted := overviewFor(t, poor)
			report, err := conclavepb.NewDebugClient(poor.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
			testkit.Must(t, err)
			if text := redacted.String() + report.String(); strings.Contains(text, "alice") || len(redacted.Status.ClientTrouble) != 1 {
				t.Errorf("an ordinary user gets %s", text)
			}

			status := overviewFor(t, root).Status
			if status.Health != doctor.Healthy || len(status.ClientTrouble) != 1 {
				t.Fatalf("root gets %v", status)
			}
			trouble := status.ClientTrouble[0]
			if !strings.HasPrefix(trouble.Condition.Message, "m2 refused new streams") || len(trouble.Clients) != 1 {
				t.Fatalf("root gets %v", trouble)
			}
			if refusedClient := trouble.Clients[0]; refusedClient.User != "alice" || refusedClient.Address != "127.0.0.1" {
				t.Errorf("the refused client is %v", refusedClient)
			}
		}

		results := runDoctor(t, c.Members[0].Config())
		warns := func(r doctor.Result) bool { return r.Check == "clients" && strings.Contains(r.Note, "m2 refused") }
		if !doctor.Passed(results) || !slices.ContainsFunc(results, warns) {
			t.Errorf("the doctor must pass with a warning: %+v", results)
		}

		time.Sleep(10 * time.Minute)
		if status := overviewFor(t, userClient(t, "root", c.Endpoints()...)).Status; len(status.ClientTrouble) > 0 {
			t.Errorf("after ten minutes: %v", status.ClientTrouble)
		}
	})
}
