package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// ProbeTimeout is how long a member may take to respond to a liveness probe.
const ProbeTimeout = 2 * time.Second

// Unresponsive returns the labels of the started members that do not respond, except one.
func Unresponsive(cl *clientv3.Client, members []*pb.Member, except uint64) []string {
	var labels []string
	for _, m := range members {
		if m.GetID() == except || m.GetName() == "" {
			continue
		}
		responds := false
		for _, u := range m.GetClientURLs() {
			ctx, cancel := context.WithTimeout(cl.Ctx(), ProbeTimeout)
			_, err := cl.Status(ctx, u)
			cancel()
			responds = responds || err == nil
		}
		if !responds {
			labels = append(labels, MemberLabel(m))
		}
	}
	return labels
}

// MemberLabel returns the name and ID of a member, for messages.
func MemberLabel(m *pb.Member) string {
	return fmt.Sprintf("%s (%x)", cmp.Or(m.GetName(), "an unnamed member"), m.GetID())
}
