package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func memberReadmitCommand() *cli.Command {
	return &cli.Command{
		Name:      "readmit",
		Usage:     "Readmit a member that lost its disk, under a new ID",
		ArgsUsage: "<memberName or memberID>",
		Description: "The old ID is removed permanently. Afterwards, run conclave reset on the host, and start it with the flags that\n" +
			"this command prints. The command requires a quorum, and refuses to readmit a running member.\n" +
			"If it is interrupted, run it again.",
		Action: session.Args(1, "member readmit takes one member name or ID, as shown by conclave member list", runMemberReadmit),
	}
}

func runMemberReadmit(c *cli.Context) error {
	err := session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		target := c.Args().First()
		name := readmitName(ctx, cl, target)
		r, err := conclavepb.NewMembershipClient(cl.ActiveConnection()).Readmit(ctx, &conclavepb.ReadmitRequest{Name: target}, client.WaitForReady)
		if err != nil {
			return explainReadmit(ctx, cl, target, err)
		}

		members := "NAME=URL,... (see conclave member list)"
		if list, err := cl.MemberList(ctx); err == nil {
			members = initialCluster(list.Members, r.GetAdded(), name)
		}
		return s.Print.Report(printing.Report{
			Text: printing.Plain(readmittedText(name, r, members)),
			Table: [][]string{
				{"Name", "Removed", "Added", "Peer Addrs"},
				{name, fmt.Sprintf("%x", r.GetRemoved()), fmt.Sprintf("%x", r.GetAdded()), strings.Join(r.GetPeerUrls(), ",")},
			},
			Value: printing.Regular(r),
		})
	})

	if _, unreachable := errors.AsType[*client.UnreachableError](err); unreachable {
		return fmt.Errorf("%w; %s", err, readmitNeedsQuorum)
	}
	return err
}

// readmitName returns the name for the output of the member that an argument identifies, or a placeholder.
func readmitName(ctx context.Context, cl *clientv3.Client, arg string) string {
	id, err := strconv.ParseUint(arg, 16, 64)
	if err != nil {
		return arg
	}
	list, err := cl.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return arg // the request fails too
	}

	name := ""
	for _, m := range list.Members {
		if m.GetName() == arg {
			return arg
		}
		if m.GetID() == id {
			name = m.GetName()
		}
	}

	if name == "" && len(arg) < minIDDigits {
		return arg
	}
	return cmp.Or(name, unknownName)
}

// unknownName stands for the name of a member that has never started.
const unknownName = "NAME"

// minIDDigits is the length from which on a hexadecimal argument that matches no member counts as an ID.
const minIDDigits = 12

const readmitNeedsQuorum = "readmission requires a quorum: start the other members, wait five seconds and retry; only if their disks are also lost, see conclave recover --help"

func readmittedText(name string, r *conclavepb.ReadmitResponse, members string) string {
	removed := ""
	if r.GetRemoved() != 0 {
		removed = fmt.Sprintf("Member %x was removed permanently. ", r.GetRemoved())
	}
	placeholder := ""
	if name == unknownName {
		placeholder = ", and the host's --name in place of " + unknownName
	}
	return fmt.Sprintf("%s%s may join once as member %x, at %s. If its host still has data, run conclave reset there. Start it with these flags%s:\n"+
		"  --initial-cluster-state existing --initial-cluster %s\n"+
		"They replace --discovery and --discovery-token, so the host then needs --name and its URLs too.\n"+
		"With --discovery-srv, --discovery-dns or --discovery-exec, omit --initial-cluster.\n",
		removed, name, r.GetAdded(), strings.Join(r.GetPeerUrls(), ","), placeholder, members)
}

func explainReadmit(ctx context.Context, cl *clientv3.Client, name string, err error) error {
	code := status.Code(err)
	switch code {
	case codes.Unimplemented:
		return errors.New("the endpoint does not support readmission, because it is not conclave: use conclave member remove and conclave member add")
	case codes.Unavailable, codes.DeadlineExceeded:
		return fmt.Errorf("%w; %s", client.StripStatus(err), readmitNeedsQuorum)
	case codes.NotFound, codes.FailedPrecondition:
	default:
		return client.StripStatus(err)
	}

	list, listErr := cl.MemberList(ctx, clientv3.WithSerializable())
	if listErr != nil {
		return client.StripStatus(err)
	}

	var names, matching []string
	for _, m := range list.Members {
		names = append(names, m.GetName())
		if m.GetName() == name || strconv.FormatUint(m.GetID(), 16) == name {
			matching = append(matching, fmt.Sprintf("%x at %s", m.GetID(), strings.Join(m.GetPeerURLs(), ",")))
		}
	}
	slices.Sort(names)

	switch {
	case code == codes.NotFound:
		return fmt.Errorf("%w: %q; the members are %s. To add a host that is not listed, as after a recovery or a restore, "+
			"use conclave member add NAME --peer-urls=URL instead, and then continue as after a readmission", client.StripStatus(err), name, strings.Join(names, ", "))
	case len(matching) > 1:
		return fmt.Errorf("%w: %s; use conclave member remove ID for the one that is lost, then conclave member add %s with its peer URL, and start it with --initial-cluster-state existing",
			client.StripStatus(err), strings.Join(matching, " and "), name)
	}
	return fmt.Errorf("%w: %s; a member that still has its data does not need readmission: if its disk is lost, stop the process first", client.StripStatus(err), strings.Join(matching, ""))
}
