package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// addOldClients lists the clients that still connect as before the adoption of the built-in CA. That takes another
// request, because the status is the same for all users, and only administrators may see clients.
func addOldClients(ctx context.Context, cl *clientv3.Client, status *conclavepb.ClusterStatus) {
	for i, d := range slices.Backward(status.GetDetails()) {
		if d.GetName() == conclavepb.NoticeOldClients {
			found, err := conclavepb.NewAdoptionClient(cl.ActiveConnection()).Status(ctx, &conclavepb.AdoptionStatusRequest{})
			status.Details = slices.Insert(status.Details, i+1, oldClientDetails(found, err)...)
			return
		}
	}
}

func oldClientDetails(status *conclavepb.AdoptionStatus, err error) (details []*conclavepb.StatusDetail) {
	add := func(state, text string) {
		details = append(details, &conclavepb.StatusDetail{Name: "old-client", Label: "Old client", State: state, Text: text})
	}

	if err != nil {
		add(doctor.Unknown, statusFailure(err))
	}
	for _, m := range status.GetMembers() {
		if m.GetError() != "" {
			add(doctor.Unknown, m.GetName()+": unknown, because the member did not report")
		}
		for _, c := range m.GetOldClients() {
			add(doctor.Warning, m.GetName()+": "+describeOldClient(c))
		}
	}

	if len(details) == 0 {
		add(doctor.None, "none in the last hour, or since the members started")
	}
	return details
}

func describeOldClient(c *conclavepb.OldClient) string {
	text := fmt.Sprintf("%s (%s)", c.GetAddress(), c.GetWay())
	if c.GetUser() != "" {
		text += fmt.Sprintf(", user %q", c.GetUser())
	}
	if c.GetConnections() > 0 {
		return fmt.Sprintf("%s, open connections: %d", text, c.GetConnections())
	}
	return text + ", last seen " + time.Unix(c.GetLastSeen(), 0).UTC().Format(time.RFC3339)
}
