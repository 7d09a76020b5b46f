package member

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// warnLocalhost warns if a member was added to a cluster in which some peer URLs are on localhost, and others are not.
func warnLocalhost(c *cli.Context, members []*pb.Member, added *pb.Member) {
	if p, found := localhostProblem(members, added); found && !cmdline.Strict(c.App) {
		session.PrintProblem(c.App.ErrWriter, c.App, "Warning: ", p)
	}
}

func localhostProblem(members []*pb.Member, added *pb.Member) (p problem.Problem, found bool) {
	isLocal := func(m *pb.Member) bool { return config.OnlyLocal(m.GetPeerURLs()) }
	i := slices.IndexFunc(members, func(m *pb.Member) bool { return isLocal(m) != isLocal(added) })
	if i < 0 {
		return p, false
	}

	local := members[i]
	if isLocal(added) {
		local = added
	}
	id := printing.ID(local.GetID())
	p = problem.New("peer-on-localhost", "other hosts cannot reach member %s at %s", cmp.Or(local.GetName(), id), strings.Join(local.GetPeerURLs(), ","))
	return p.With(
		problem.Do("it needs --listen-peer-urls and --initial-advertise-peer-urls with an address of its host. First record that URL").
			Run("member", "update", id, "--peer-urls", "URL"),
		problem.Then("start it again with both flags, and use that URL in the new member's --initial-cluster. "+
			"Without TLS, do this only on a trusted network"),
	), true
}
