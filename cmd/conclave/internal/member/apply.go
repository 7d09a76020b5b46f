package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
)

func memberApplyCommand() *cli.Command {
	return &cli.Command{
		Name:      "apply",
		Usage:     "Add and remove members to match a list",
		ArgsUsage: "<name=peerURL,...>",
		Description: "The list has the format of --initial-cluster. Members that are not listed are removed, then new ones are added:\n" +
			"one at a time, and only when that does not endanger the quorum. Each added member must start before the next is\n" +
			"added, so start the new hosts while the command runs. Learners are not changed.\n" +
			"With autopilot, the command sets the target size to that of the list, and autopilot adds the hosts.\n" +
			"If the command is interrupted, run it again.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "remove-only", Usage: "do not add members"},
			&cli.DurationFlag{Name: "wait", Value: 10 * time.Minute, Usage: "how long to wait for a healthy cluster, and for added members to start"},
		},
		Action: session.Args(1, "member apply takes one list of members, as in m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380", runMemberApply),
	}
}

// applyPollInterval is the time between attempts while a change has to wait.
const applyPollInterval = time.Second

func runMemberApply(c *cli.Context) error {
	desired, err := bootstrap.ParseInitialCluster(c.Args().First())
	if err != nil {
		return exit.With(exit.BadArgs, errors.New(strings.Replace(err.Error(), "--initial-cluster", "the list of members", 1)))
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		list, err := (&memberChange{Session: s, client: cl, desired: desired, removeOnly: c.Bool("remove-only")}).run(c.Duration("wait"))
		if err != nil {
			return err
		}
		if session.WantsJSON(c) && !c.Bool("hex") {
			return s.Print.Report(printing.Report{Value: printing.Regular((*pb.MemberListResponse)(list))})
		}
		return printMembers(s, cl, list)
	})
}

// memberChange reconciles a cluster's members with the desired ones.
type memberChange struct {
	*session.Session
	client       *clientv3.Client
	desired      []bootstrap.Peer
	removeOnly   bool
	hasAutopilot bool   // the cluster has an autopilot that adds new hosts
	lastReason   string // for waiting, as last printed
}

// run returns the members once they match. It lists them before each change, so that it can resume
// from any state.
func (m *memberChange) run(timeout time.Duration) (*clientv3.MemberListResponse, error) {
	for deadline := time.Now().Add(timeout); ; {
		list, changed, err := m.changeOne()
		if err == nil && !changed {
			return list, nil
		}
		if err == nil {
			continue
		}

		if !isTransient(err) {
			return nil, err
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("timed out after --wait %s: %w", timeout, err)
		}

		if err.Error() != m.lastReason {
			m.lastReason = err.Error()
			fmt.Fprintf(m.CLI.App.ErrWriter, "waiting: %s\n", m.lastReason)
		}
		if !wait.For(m.CLI.Context, applyPollInterval) {
			return nil, m.CLI.Context.Err()
		}
	}
}

// errNotStarted: a member was added, and has to start before the next change.
var errNotStarted = errors.New("has not started yet")

// errNotAdded: the cluster has its target size, and autopilot has to add a host.
var errNotAdded = errors.New("autopilot has not added the other hosts yet")

// errNoTarget: autopilot follows --cluster-size, and would make the removed hosts voters again.
var errNoTarget = errors.New(`autopilot has no target size yet, and would add removed members again: if this lasts, run "conclave upgrade finish"`)

// isTransient reports whether a retry may succeed: the cluster is protecting its quorum, or is
// briefly unreachable, as after the removal of the connected member.
func isTransient(err error) bool {
	return errors.Is(err, errNotStarted) || errors.Is(err, errNotAdded) || errors.Is(err, errNoTarget) ||
		errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) || client.IsUnavailable(err)
}

// changeOne makes at most one change. If it makes none and succeeds, the members match.
func (m *memberChange) changeOne() (list *clientv3.MemberListResponse, changed bool, err error) {
	ctx, cancel := m.Timeout()
	defer cancel()
	if list, err = m.client.MemberList(ctx); err != nil {
		return nil, false, err
	}

	surplus, missing, err := compareMembers(list.Members, m.desired)
	if err == nil {
		m.hasAutopilot, err = m.setTarget(ctx, countVoters(list), len(surplus))
	}
	switch {
	case err != nil:
		return nil, false, err
	case len(surplus) > 0:
		return list, true, m.removeOne(ctx, surplus)
	case m.removeOnly:
		return list, false, nil
	case m.hasAutopilot && countVoters(list) < len(m.desired):
		return nil, false, fmt.Errorf("the cluster has %d of %d voters, and %w", countVoters(list), len(m.desired), errNotAdded)
	}

	for _, member := range list.Members {
		if member.GetName() == "" && !member.GetIsLearner() {
			return nil, false, fmt.Errorf("the member at %s %w", strings.Join(member.GetPeerURLs(), ","), errNotStarted)
		}
	}
	if len(missing) == 0 {
		return list, false, nil
	}

	added, err := m.client.MemberAdd(ctx, missing[0].PeerURLs)
	if err != nil {
		return nil, false, fmt.Errorf("add %s: %w", missing[0].Name, err)
	}
	fmt.Fprintf(m.CLI.App.ErrWriter, "added %s as member %x: start it if it is not running\n", missing[0].Name, added.Member.GetID())
	return list, true, nil
}

// setTarget keeps autopilot from undoing the changes, and reports whether autopilot adds new hosts.
// The target size follows the removals, because autopilot would choose other voters to remove.
func (m *memberChange) setTarget(ctx context.Context, voters, surplus int) (automatic bool, err error) {
	report, err := conclavepb.NewDebugClient(m.client.ActiveConnection()).Raft(ctx, &conclavepb.RaftReportRequest{})
	if status.Code(err) == codes.Unimplemented { // etcd
		return false, nil
	}

	current := int(report.GetAutopilot().GetSize())
	if current == 0 {
		if report.GetAutopilot() != nil && surplus > 0 {
			err = errNoTarget
		}
		return false, err
	}

	size := len(m.desired)
	switch {
	case surplus > 0:
		size = voters
	case m.removeOnly:
		size = min(size, current)
	}
	if size != current {
		_, err = resize(ctx, m.client, size)
	}
	return !report.GetAutopilot().GetOwnMembers(), err
}

// removeOne removes the first member whose removal the cluster allows. To keep the quorum, that may
// be a stopped member rather than a running one.
func (m *memberChange) removeOne(ctx context.Context, surplus []*pb.Member) (err error) {
	for _, member := range surplus {
		title := fmt.Sprintf("%s (%x)", nameOrURLs(member), member.GetID())
		if _, err = m.client.MemberRemove(ctx, member.GetID()); err == nil {
			fmt.Fprintf(m.CLI.App.ErrWriter, "removed %s\n", title)
			m.awaitExit(member)
			return nil
		}
		err = fmt.Errorf("remove %s: %w", title, err)
		if !isTransient(err) {
			return err
		}
	}
	return err
}

// exitTimeout bounds the wait for a removed member to exit.
const exitTimeout = 15 * time.Second

// awaitExit waits until a removed member no longer responds. It may have to learn of its removal
// from a majority of the others, and the next change may remove one of those.
func (m *memberChange) awaitExit(member *pb.Member) {
	if len(member.GetClientURLs()) == 0 || m.hasAutopilot {
		return // it never started, or it learns of its removal through discovery
	}
	cl, err := m.ConnectTo(member.GetClientURLs())
	if err != nil {
		return
	}
	defer cl.Close() //nolint:errcheck // read-only

	for deadline := time.Now().Add(exitTimeout); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(m.CLI.Context, applyPollInterval)
		_, err := cl.Status(ctx, member.GetClientURLs()[0])
		cancel()
		if err != nil || !wait.For(m.CLI.Context, applyPollInterval/5) {
			return
		}
	}
}

func nameOrURLs(e *pb.Member) string {
	return cmp.Or(e.GetName(), strings.Join(e.GetPeerURLs(), ","))
}

// compareMembers returns the surplus voters in descending order of name, and the missing members in
// ascending order. It matches by peer URLs, since a member has no name before it starts.
func compareMembers(current []*pb.Member, desired []bootstrap.Peer) (surplus []*pb.Member, missing []bootstrap.Peer, err error) {
	missing = slices.Clone(desired)
	for _, member := range current {
		i := slices.IndexFunc(missing, func(p bootstrap.Peer) bool { return bootstrap.SpelledAlike(p.PeerURLs, member.GetPeerURLs()) })
		switch {
		case i >= 0:
			missing = slices.Delete(missing, i, i+1)
		case !member.GetIsLearner():
			surplus = append(surplus, member)
		}
	}

	if len(missing) == len(desired) {
		return nil, nil, fmt.Errorf("none of the listed members is in this cluster, which has %s: check the list and --endpoints", formatMembers(current))
	}
	for _, p := range missing {
		if i := slices.IndexFunc(current, func(member *pb.Member) bool { return member.GetName() == p.Name }); i >= 0 {
			return nil, nil, fmt.Errorf("%s has the peer URLs %s in the cluster, but %s in the list: correct the list, or run \"conclave member update %x --peer-urls=%[3]s\"",
				p.Name, strings.Join(current[i].GetPeerURLs(), ","), strings.Join(p.PeerURLs, ","), current[i].GetID())
		}
	}

	slices.SortFunc(surplus, func(a, b *pb.Member) int { return autopilot.CompareNames(b.GetName(), a.GetName()) })
	slices.SortFunc(missing, func(a, b bootstrap.Peer) int { return autopilot.CompareNames(a.Name, b.Name) })
	return surplus, missing, nil
}

func formatMembers(members []*pb.Member) string {
	var all []string
	for _, e := range members {
		all = append(all, nameOrURLs(e)+"="+strings.Join(e.GetPeerURLs(), ","))
	}
	return strings.Join(all, " ")
}
