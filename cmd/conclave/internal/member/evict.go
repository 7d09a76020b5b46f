package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/cert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func memberEvictCommand() *cli.Command {
	return &cli.Command{
		Name:      "evict",
		Usage:     "Evict a compromised host: remove its member and revoke everything issued on it",
		ArgsUsage: "<memberName or ID>",
		Description: "Use this command for a host that was stolen or compromised. The member is removed, the cluster gets new CAs, and the\n" +
			"cluster secret becomes invalid. Certificates issued on that host are revoked, including their renewals and any\n" +
			"certificates requested with them. So are certificates that are not in conclave cert list. The command first lists the\n" +
			"consequences and asks for confirmation. If it is interrupted, run it again with the same --keep flags, and with the ID\n" +
			"if the member has already been removed. At least one endpoint must belong to another member.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation, unless the client certificate in use would be revoked"},
			&cli.StringSliceFlag{Name: "keep", Usage: "serial number of a certificate to keep valid, along with those requested with it (repeatable)"},
			&cli.BoolFlag{Name: "revoke-own-certificate", Usage: "continue even if the client certificate in use will be revoked"},
		},
		Action: session.Args(1, "member evict takes one member name or ID, as shown by conclave member list", runMemberEvict),
	}
}

func runMemberEvict(c *cli.Context) error {
	request := &pb.EvictRequest{RevokeOwn: c.Bool("revoke-own-certificate")}
	for _, text := range c.StringSlice("keep") {
		serial, ok := cert.ParseSerial(text)
		if !ok {
			return exit.Failf(exit.BadArgs, "--keep %q is not a serial number: use the hex form that conclave cert list prints", text)
		}
		request.Keep = append(request.Keep, serial)
	}

	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		list, err := cl.MemberList(ctx)
		if client.IsUnavailable(err) {
			return fmt.Errorf("%w; nothing was changed. An eviction needs a quorum: start the other members or, if they are lost, "+
				"run conclave recover, and then replace the CAs and the cluster secret as docs/ca.md describes", client.StripStatus(err))
		}
		if err != nil {
			return client.StripStatus(err)
		}

		// The member may have been removed already: its host still has the keys of the CAs.
		m, err := client.FindMember(list.Members, c.Args().First())
		if errors.Is(err, client.ErrNoMember) {
			err = fmt.Errorf("%w; if the member was removed, specify its ID, which the leader logged as changed-member-id%s", err, lastIDHint(ctx, cl, list.Members, c.Args().First()))
		}
		if err != nil {
			return exit.With(exit.BadArgs, err)
		}
		request.Member = m.GetID()
		request.Name = m.GetName()

		if cl, err = connectToOthers(s, cl, m.GetID()); err != nil {
			return err
		}
		defer cl.Close() //nolint:errcheck // the process exits next

		plan, err := pb.NewPKIClient(cl.ActiveConnection()).Evict(ctx, request, client.WaitForReady)
		if err != nil {
			return explainEviction(err)
		}

		down := client.Unresponsive(cl, list.Members, m.GetID())
		fmt.Fprint(c.App.ErrWriter, evictionText(c.App, client.MemberLabel(m), plan, down))
		if err := confirmEviction(c, m, plan.GetOwn()); err != nil {
			return err
		}

		transferLeadership(s, cl, list.Members, m)
		if removalNeedsItsVote(list.Members, m, down) {
			return removeAndEvict(s, cl, m, request, plan.GetOwn())
		}
		return evictMember(s, cl, m, request, plan.GetOwn())
	})
}

// lastIDHint names the member ID under which a host last issued a certificate, or returns "".
func lastIDHint(ctx context.Context, cl *clientv3.Client, members []*etcdpb.Member, name string) string {
	list, _ := pb.NewPKIClient(cl.ActiveConnection()).List(ctx, &pb.ListRequest{}) // the hint is optional
	var last *pb.CertificateRecord
	for _, r := range list.GetCertificates() {
		if name != "" && r.GetIssuedOn().GetName() == name && r.GetIssued() >= last.GetIssued() {
			last = r
		}
	}
	if last == nil {
		return ""
	}
	return formerIDText(last.GetIssuedOn().GetMember(), members)
}

// formerIDText describes the ID of a former host. A restore derives IDs from peer URLs, so a new host
// at the same address may have it now.
func formerIDText(id uint64, members []*etcdpb.Member) string {
	text := fmt.Sprintf("; a host of that name issued certificates as member %016x", id)
	for _, m := range members {
		if m.GetID() == id && m.GetName() != "" {
			text += fmt.Sprintf(". That ID now belongs to %s: evicting it evicts both hosts, so you must add %[1]s again afterwards", m.GetName())
		}
	}
	return text
}

// explainEviction replaces the prefix that all refusals of the certificate service have.
func explainEviction(err error) error {
	err = cert.ExplainError(err)
	if errcode.Find(err) != nil { // it gets a message of its own
		return err
	}
	if reason, ok := errcode.CertificateRefusal(err); ok {
		return fmt.Errorf("eviction refused: %s", reason)
	}
	return err
}

// removalNeedsItsVote reports whether the other voters that respond are a majority only after m is
// removed, as in a cluster of two. If m were cut off first, they could not commit its removal.
func removalNeedsItsVote(members []*etcdpb.Member, m *etcdpb.Member, down []string) bool {
	votes := func(o *etcdpb.Member) bool { return !o.GetIsLearner() && o.GetName() != "" }
	voters := 0
	otherResponsive := 0
	for _, o := range members {
		if !votes(o) {
			continue
		}
		voters++
		if o.GetID() != m.GetID() && !slices.Contains(down, client.MemberLabel(o)) {
			otherResponsive++
		}
	}
	// Exactly half is not a majority now, but is one without m.
	return votes(m) && voters == 2*otherResponsive
}

// removeAndEvict is evictMember for a member whose removal must come first.
func removeAndEvict(s *session.Session, cl *clientv3.Client, m *etcdpb.Member, request *pb.EvictRequest, ownSerial string) error {
	ctx, cancel := s.Timeout()
	defer cancel()
	err := client.StripStatus(removeEvicted(ctx, cl, m.GetID()))
	if err == nil {
		err = evictMember(s, cl, m, request, ownSerial)
	}
	if err != nil {
		return fmt.Errorf("%w; the host may still have access, even if it is no longer a member: repeat the eviction by ID, with conclave member evict %x", err, m.GetID())
	}
	return nil
}

// confirmEviction asks before an eviction. ownSerial is the serial number of the command's certificate if
// the eviction revokes it: --yes does not answer that question, since it can lock the operator out.
func confirmEviction(c *cli.Context, m *etcdpb.Member, ownSerial string) error {
	if ownSerial == "" || c.Bool("revoke-own-certificate") {
		return session.Confirm(c, "evict "+client.MemberLabel(m))
	}
	return session.Stdin(c).Confirm(fmt.Sprintf("Type yes to evict %s and revoke your own certificate: ", client.MemberLabel(m)),
		fmt.Sprintf("the eviction would revoke your own certificate (serial %s). Use one that was issued on another host; "+
			"or add --keep %[1]s if its key was never on this host; or add --revoke-own-certificate", ownSerial))
}

// connectToOthers returns a client for the endpoints of members other than id, because a member
// refuses to evict itself. If there are none, it uses all endpoints, and the refusal explains what
// to do.
func connectToOthers(s *session.Session, cl *clientv3.Client, id uint64) (*clientv3.Client, error) {
	var others []string
	for _, endpoint := range s.Endpoints {
		ctx, cancel := context.WithTimeout(s.CLI.Context, client.ProbeTimeout)
		status, err := cl.Status(ctx, endpoint)
		cancel()
		if err == nil && status.Header.GetMemberId() != id {
			others = append(others, endpoint)
		}
	}
	if len(others) == 0 {
		others = s.Endpoints
	}
	return s.ConnectTo(others)
}

// transferLeadership moves leadership away from a host before it is cut off, which avoids an
// election. The host may refuse.
func transferLeadership(s *session.Session, cl *clientv3.Client, members []*etcdpb.Member, from *etcdpb.Member) {
	ctx, cancel := context.WithTimeout(s.CLI.Context, client.ProbeTimeout)
	defer cancel()
	for _, m := range members {
		if m.GetID() == from.GetID() || len(m.GetClientURLs()) == 0 || len(from.GetClientURLs()) == 0 {
			continue
		}

		status, err := cl.Status(ctx, m.GetClientURLs()[0])
		if err != nil {
			continue
		}

		if status.Leader == from.GetID() {
			if leaderClient, err := s.ConnectTo(from.GetClientURLs()); err == nil {
				_, _ = leaderClient.MoveLeader(ctx, m.GetID())
				_ = leaderClient.Close()
			}
		}
		return
	}
}

// evictMember performs a confirmed eviction. It creates the new CAs first, so that the host never
// gets them, even after an interruption. It revokes the command's own certificate last, since the
// removal of the member needs it.
func evictMember(s *session.Session, cl *clientv3.Client, m *etcdpb.Member, request *pb.EvictRequest, ownSerial string) error {
	send := func(keep []string) (*pb.EvictResponse, error) {
		ctx, cancel := s.Timeout()
		defer cancel()
		request := proto.CloneOf(request)
		request.Confirmed = true
		request.Keep = keep
		request.RevokeOwn = request.GetRevokeOwn() || ownSerial != ""
		return pb.NewPKIClient(cl.ActiveConnection()).Evict(ctx, request, client.WaitForReady)
	}

	keep := request.GetKeep()
	if ownSerial != "" {
		keep = append(slices.Clone(keep), ownSerial)
	}
	r, err := send(keep)
	if err != nil {
		return cert.ExplainError(err)
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	var removeErr error
	if listed := len(m.GetPeerURLs()) > 0; listed {
		removeErr = removeEvicted(ctx, cl, m.GetID())
	}

	// Repeat the eviction without sparing the caller's certificate, and merge the two responses.
	if ownSerial != "" {
		last, err := send(request.GetKeep())
		if err != nil {
			return fmt.Errorf("the cluster has new CAs, but the revocation of your own certificate (serial %s) is not confirmed: %w; "+
				"check it and its renewals with conclave cert list, and the member with conclave member list", ownSerial, cert.ExplainError(err))
		}
		last.Revoked = append(r.GetRevoked(), last.GetRevoked()...)
		last.Ended = r.GetEnded()
		last.AlreadyEvicted = r.GetAlreadyEvicted()
		r = last
	}

	if removeErr != nil {
		return fmt.Errorf("the host has lost its access, but is still in the member list: %w; remove it with conclave member remove %x", client.StripStatus(removeErr), m.GetID())
	}
	return s.Print.Report(printing.Report{
		Text:  printing.Plain(evictedText(s.CLI.App, client.MemberLabel(m), r)),
		Value: printing.Regular(r),
	})
}

// evictedText reports a finished eviction, and the next steps.
func evictedText(app *cli.App, name string, r *pb.EvictResponse) string {
	result := "Evicted " + name + ". The cluster has new CAs and no cluster secret."
	next := "next: "
	if r.GetAlreadyEvicted() {
		result = "Already evicted: " + name + ". The CAs and the cluster secret are unchanged."
		next = "next: unless you have done so since the eviction, "
	}
	text := fmt.Sprintf("%s Certificates revoked: %d.\n", result, len(r.GetRevoked())+len(r.GetEnded()))
	if r.GetOwn() != "" {
		text += "Your own certificate is revoked. Issue a new one on another member's host: conclave cert issue --profile client --cn NAME --host-key-file FILE --data-dir DIR\n"
	}
	text += "Before you use that host again, reinstall it. Never reuse its host key file, which may decrypt the new CA keys.\n"

	renew := session.CommandLine(app, "cert", "renew", "--force", "FILE")
	retire := session.CommandLine(app, "cert", "ca", "retire")
	return text + next + "renew every remaining client certificate (" + renew + "), run " + retire + ", " +
		"and renew them again to remove the old CA from their ca.pem\n"
}

// removeRetryInterval is the pause between attempts to remove a member.
const removeRetryInterval = 200 * time.Millisecond

// removeEvicted removes the member as soon as the others have reconnected with their new
// certificates. Until then, the cluster reports itself as unhealthy.
func removeEvicted(ctx context.Context, cl *clientv3.Client, id uint64) error {
	for {
		_, err := cl.MemberRemove(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotFound) {
			return nil
		}
		if !errors.Is(err, rpctypes.ErrUnhealthy) || !wait.For(ctx, removeRetryInterval) {
			return err
		}
	}
}

// evictionText describes the consequences of an eviction for the other hosts and users.
func evictionText(app *cli.App, name string, plan *pb.EvictResponse, down []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Evicting %s.\n", name)
	if plan.GetAlreadyEvicted() {
		b.WriteString("This member is already evicted. Repeating the eviction only revokes certificates, which may include newer ones.\n")
	}
	if len(down) > 0 {
		fmt.Fprintf(&b, "These members do not respond. Start them first, or reset and readmit them afterwards (conclave reset, %s): %s\n",
			session.CommandLine(app, "member", "readmit"), strings.Join(down, ", "))
	}

	if list := plan.GetRevoked(); len(list) > 0 {
		fmt.Fprintf(&b, "These certificates will be revoked: they were or may have been issued on that host, or were requested with such a certificate. Issue replacements on another host, or keep one with --keep SERIAL:\n%s", cert.FormatList(list))
	}
	if list := plan.GetEnded(); len(list) > 0 {
		fmt.Fprintf(&b, "These certificates will be rejected, because the cluster cannot tell them from forgeries by that host. Replace them first:\n%s", cert.FormatList(list))
	}
	if list := plan.GetRenew(); len(list) > 0 {
		fmt.Fprintf(&b, "These certificates stay valid. Until their holders replace ca.pem, the evicted host can impersonate a member to them:\n%s", cert.FormatList(list))
	}

	if ownSerial := plan.GetOwn(); ownSerial != "" {
		fmt.Fprintf(&b, "Warning: your own certificate, which this command uses (serial %s), will be revoked.\n", ownSerial)
	}
	for _, text := range plan.GetWarnings() {
		fmt.Fprintf(&b, "Warning: %s.\n", text)
	}

	fmt.Fprintf(&b, "Certificates that are not in %s will be rejected, such as those issued offline just now, or after a backup that was restored.\n",
		session.CommandLine(app, "cert", "list"))
	b.WriteString("The cluster cannot replace other secrets that were on the host: keys of user certificates, keys for --auth-token jwt, backup credentials, passwords.\n")
	return b.String()
}
