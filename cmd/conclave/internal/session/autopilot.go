package session

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// NoteAutopilot says what a new member needs if the cluster runs with autopilot. It prints nothing if
// the cluster does not report that, as etcd does not.
func (s *Session) NoteAutopilot(ctx context.Context, cl *clientv3.Client) {
	report, err := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(ctx, &conclavepb.RaftReportRequest{})
	if err != nil || report.GetAutopilot() == nil {
		return
	}

	start := "Add the new host to discovery, and start it with --autopilot and the\n" +
		"discovery flag of the other members. Do not set ETCD_INITIAL_CLUSTER unless they use --initial-cluster.\n"
	if report.GetAutopilot().GetOwnMembers() {
		start = "Start the new host with --autopilot and the discovery URL or token of the other members,\n" +
			"and without ETCD_INITIAL_CLUSTER. If that has expired, the host needs a join token.\n"
	}
	fmt.Fprint(s.CLI.App.ErrWriter, "This cluster runs with autopilot. "+start+
		"Autopilot removes voters beyond its target size. To grow, run "+CommandLine(s.CLI.App, "member", "resize")+" before you start the host.\n")
}
