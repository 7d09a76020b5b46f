package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/cert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// removeRetryDelay is the pause before a removal is sent to the next endpoint.
const removeRetryDelay = 50 * time.Millisecond

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{memberCommand(), moveLeaderCommand(), endpointCommand(), defragCommand(), alarmCommand(), downgradeCommand(), upgradeCommand(), recoverCommand(), resetCommand(), restoreCommand()}
}

func memberCommand() *cli.Command {
	return &cli.Command{
		Name:  "member",
		Usage: "Manage cluster members",
		Subcommands: []*cli.Command{
			{
				Name:      "add",
				Usage:     "Add a member to the cluster",
				ArgsUsage: "<memberName>",
				Description: "With --write-out simple, the command prints the settings for starting the new member, as variables or flags.\n" +
					"The member becomes a voter once it is running and has caught up; until then, the quorum is unchanged.\n" +
					"With --learner, it does not vote until you run conclave member promote.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "peer-urls", Aliases: []string{"peerURLs"}, Usage: "comma-separated peer URLs of the new member"},
					&cli.BoolFlag{Name: "learner", Usage: "add the member as a non-voting learner"},
					&cli.StringFlag{Name: "join-token", Usage: "write a join token to this file, so that the new member can join without the cluster secret"},
				},
				Action: runMemberAdd,
			},
			{
				Name:      "remove",
				Usage:     "Remove a member from the cluster",
				ArgsUsage: "<memberID or name>",
				Action:    runMemberRemove,
			},
			{
				Name:      "update",
				Usage:     "Update the peer URLs of a member",
				ArgsUsage: "<memberID or name>",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "peer-urls", Aliases: []string{"peerURLs"}, Usage: "new comma-separated peer URLs of the member"},
				},
				Action: runMemberUpdate,
			},
			{
				Name:  "list",
				Usage: "List the members of the cluster",
				Description: "On a terminal, prints a table with the role and status that the responding member reports.\n" +
					"In a pipe, each line is: ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "consistency", Value: "l", Usage: "linearizable (l) or serializable (s)"},
				},
				Action: runMemberList,
			},
			{
				Name:      "promote",
				Usage:     "Promote a learner to a voting member",
				ArgsUsage: "<memberID or name>",
				Action:    runMemberPromote,
			},
			memberApplyCommand(),
			memberResizeCommand(),
			memberReadmitCommand(),
			memberEvictCommand(),
			memberAcceptCopyCommand(),
		},
	}
}

func runMemberAdd(c *cli.Context) error {
	switch {
	case c.NArg() < 1:
		return exit.Failf(exit.BadArgs, "member name not provided")
	case c.NArg() > 1:
		text := "too many arguments"
		for _, s := range c.Args().Slice() {
			if strings.HasPrefix(strings.ToLower(s), "http") {
				text += ", did you mean --peer-urls=" + s
			}
		}
		return exit.With(exit.BadArgs, errors.New(text))
	}

	name := c.Args().First()
	peerURLs := c.String("peer-urls")
	if peerURLs == "" {
		return errNoPeerURLs
	}
	token := cert.TokenFile{CLI: c, Path: c.String("join-token"), Request: &conclavepb.CreateJoinTokenRequest{Member: name}}
	if err := token.Check(); err != nil {
		return exit.With(exit.BadArgs, fmt.Errorf("--join-token: %w", err))
	}

	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if token.Path != "" {
			if err := token.CheckSupported(ctx, cl); err != nil {
				return err
			}
		}

		add := cl.MemberAdd
		if c.Bool("learner") {
			add = cl.MemberAddAsLearner
		}
		resp, err := add(ctx, strings.Split(peerURLs, ","))
		if err != nil {
			return explainRepeatedAdd(s, cl, name, peerURLs, explainURLs(err, peerURLs))
		}
		warnLocalhost(c, resp.Members, resp.Member)
		if err := s.Print.MemberAdd(resp); err != nil {
			return err
		}

		defer s.NoteAutopilot(ctx, cl)
		createCommand := session.CommandLine(c.App, "join-token", "create", "--member", name, "--peer-urls="+peerURLs)
		if token.Path != "" {
			token.Request.PeerUrls = resp.Member.GetPeerURLs()
			r, err := token.Create(ctx, cl)
			if err != nil {
				return fmt.Errorf("the member was added, but its join token was not created: %w; run %s", err, createCommand)
			}
			hints := c.App.ErrWriter
			if printing.IsSimple(s.Print) && token.Path != "-" {
				hints = c.App.Writer
			}
			return token.PrintUsage(hints, r)
		}

		if printing.IsSimple(s.Print) {
			_, err = fmt.Fprintf(c.App.Writer, "\nETCD_NAME=%q\nETCD_INITIAL_CLUSTER=%q\nETCD_INITIAL_ADVERTISE_PEER_URLS=%q\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
				name, initialCluster(resp.Members, resp.Member.GetID(), name), peerURLs)
		}

		// The hint is left out if the cluster has no CA of its own, or the caller lacks permission.
		if t, trustErr := conclavepb.NewPKIClient(cl.ActiveConnection()).Trust(ctx, &conclavepb.TrustRequest{}); trustErr == nil && t.GetSecret() == 0 {
			fmt.Fprintf(c.App.ErrWriter, "This cluster has no cluster secret, so %s needs a join token. Create one with: %s\n", name, createCommand)
		}
		return err
	})
}

// explainURLs says what is wrong with a list of peer URLs. It replaces the error of etcd's
// client, and extends the cluster's own refusal.
func explainURLs(err error, list string) error {
	_, parseErr := daemon.ParseURLs(list)
	switch {
	case parseErr == nil:
		return err
	case errors.Is(err, rpctypes.ErrMemberBadURLs):
		return fmt.Errorf("%w: --peer-urls: %w", err, parseErr)
	}
	return fmt.Errorf("--peer-urls: %w", parseErr)
}

// initialCluster writes the members as a value for --initial-cluster, with the
// name of the one that was just added.
func initialCluster(members []*pb.Member, added uint64, name string) string {
	var pairs []string
	for _, m := range members {
		n := m.GetName()
		if m.GetID() == added {
			n = name
		}
		for _, u := range m.GetPeerURLs() {
			pairs = append(pairs, n+"="+u)
		}
	}
	return strings.Join(pairs, ",")
}

var errNoPeerURLs = exit.With(exit.BadArgs, errors.New("member peer urls not provided"))

// checkMemberArg checks the one argument of a command about a member.
func checkMemberArg(c *cli.Context) error {
	if c.NArg() != 1 {
		return exit.Failf(exit.BadArgs, "member ID is not provided")
	}
	if _, err := strconv.ParseUint(c.Args().First(), 16, 64); err != nil && cmdline.Strict(c.App) {
		return exit.Failf(exit.BadArgs, "bad member ID arg (%w), expecting ID in Hex", err)
	}
	return nil
}

// withMember is session.WithClient for a command whose argument is the name or ID of a member.
func withMember(c *cli.Context, do func(context.Context, *session.Session, *clientv3.Client, uint64) error) error {
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		id, err := s.MemberID(ctx, cl, c.Args().First())
		if err != nil {
			return err
		}
		return do(ctx, s, cl, id)
	})
}

func runMemberRemove(c *cli.Context) error {
	if err := checkMemberArg(c); err != nil {
		return err
	}
	return withMember(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client, id uint64) error {
		resp, err := removeMember(ctx, cl, id)
		if err != nil {
			return err
		}
		return s.Print.MemberRemove(id, resp)
	})
}

// removeMember tries the next endpoint if one is stopping, as a member does just after its own removal. The
// client does not repeat this request automatically, but doing so is safe: IDs are never reused.
func removeMember(ctx context.Context, cl *clientv3.Client, id uint64) (*clientv3.MemberRemoveResponse, error) {
	for {
		resp, err := cl.MemberRemove(ctx, id)
		tryNext := errors.Is(err, rpctypes.ErrStopped) && len(cl.Endpoints()) > 1
		if !tryNext || !wait.For(ctx, removeRetryDelay) {
			return resp, err
		}
	}
}

func runMemberUpdate(c *cli.Context) error {
	if err := checkMemberArg(c); err != nil {
		return err
	}
	list := c.String("peer-urls")
	if list == "" {
		return errNoPeerURLs
	}
	return withMember(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client, id uint64) error {
		resp, err := cl.MemberUpdate(ctx, id, strings.Split(list, ","))
		if err != nil {
			return explainURLs(err, list)
		}
		return s.Print.MemberUpdate(id, resp)
	})
}

func runMemberPromote(c *cli.Context) error {
	if err := checkMemberArg(c); err != nil {
		return err
	}
	return withMember(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client, id uint64) error {
		resp, err := cl.MemberPromote(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberLearnerNotReady) && isUnstarted(ctx, cl, id) {
			return fmt.Errorf("%w: member %x has not started; start it with the settings that conclave member add printed, then promote it", err, id)
		}
		if err != nil {
			return err
		}
		return s.Print.MemberPromote(id, resp)
	})
}

// isUnstarted reports whether a member has never started, and so has no name. It is false if the list is unavailable.
func isUnstarted(ctx context.Context, cl *clientv3.Client, id uint64) bool {
	resp, err := cl.MemberList(ctx)
	return err == nil && slices.ContainsFunc(resp.Members, func(m *pb.Member) bool { return m.GetID() == id && m.GetName() == "" })
}

func runMemberList(c *cli.Context) error {
	serializable, err := session.Serializable(c)
	if err != nil {
		return err
	}
	var opts []clientv3.OpOption
	if serializable {
		opts = append(opts, clientv3.WithSerializable())
	}
	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := cl.MemberList(ctx, opts...)
		if err != nil {
			return err
		}
		return printMembers(s, cl, resp)
	})
}
