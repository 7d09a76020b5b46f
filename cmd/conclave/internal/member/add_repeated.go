package member

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// explainRepeatedAdd says what to do if member add has failed, and a member already has one of its URLs. The error
// can be any, because a first run may have cost the quorum until that member starts.
func explainRepeatedAdd(s *session.Session, cl *clientv3.Client, name, peerURLs string, err error) error {
	if cmdline.Strict(s.CLI.App) {
		return err
	}

	ctx, cancel := context.WithTimeout(s.CLI.Context, time.Second) // an unreachable cluster should not take twice as long to fail
	defer cancel()
	list, listErr := cl.MemberList(ctx, clientv3.WithSerializable())
	if listErr != nil {
		return err
	}

	requested := func(url string) bool { return slices.Contains(strings.Split(peerURLs, ","), url) }
	i := slices.IndexFunc(list.Members, func(m *pb.Member) bool { return slices.ContainsFunc(m.GetPeerURLs(), requested) })
	if i < 0 {
		return err
	}

	m := list.Members[i]
	if m.GetName() != "" {
		return problem.WithRemedies("member-exists", fmt.Errorf("%w: member %s has these URLs, and has already started", err, m.GetName()),
			problem.Do("to see whether it is running").Run("status"),
			problem.Do("only if it has lost its data, readmit it").Run("member", "readmit", fmt.Sprintf("%x", m.GetID())))
	}

	urls := strings.Join(m.GetPeerURLs(), ",")
	variables := []string{
		"ETCD_NAME=" + name, "ETCD_INITIAL_CLUSTER=" + initialCluster(list.Members, m.GetID(), name),
		"ETCD_INITIAL_ADVERTISE_PEER_URLS=" + urls, "ETCD_INITIAL_CLUSTER_STATE=existing",
	}
	start := problem.Do("start its host. With autopilot, it needs only the last of these settings; otherwise they replace its discovery").RunOnHost(variables...)
	if path := s.CLI.String("join-token"); path != "" {
		start = problem.Do("create its join token").Run("join-token", "create", "--member", name, "--peer-urls", urls, "--out", path)
	}
	return problem.WithRemedies("member-exists", fmt.Errorf("%w: member %x was already added with these URLs, and has not started", err, m.GetID()),
		start, problem.Do("or remove it").Run("member", "remove", fmt.Sprintf("%x", m.GetID())))
}
