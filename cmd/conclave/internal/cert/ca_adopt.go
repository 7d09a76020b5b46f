package cert

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/adoption"
)

const adoptionEffect = `All members are ready. The cluster will create its CAs, and its peer ports will accept only the built-in CA.
Clients keep working as they are, unless a warning above says otherwise.
This cannot be undone: no member can return to its old configuration.
`

const afterAdoption = `Old clients keep their access until you remove the old flags. Revocation does not end that access.
Next steps (see "Secure a running cluster"):
  1. Issue an administrator's certificate on a member's host:
       conclave cert issue root --data-dir DIR --cluster-secret-file FILE --out root
  2. If you publish _etcd-server SRV records, replace them with _etcd-server-ssl before you add a host.
  3. Move the clients to new certificates; conclave status lists those that remain.
  4. If you publish _etcd-client SRV records, replace them with _etcd-client-ssl.
  5. Restart one member at a time with https URLs, and without the old flags and --adopt-ca.
     Add --server-cert-hosts for any other name that clients use, such as a load balancer's.
`

func caAdoptCommand() *cli.Command {
	return &cli.Command{
		Name:  "adopt",
		Usage: "Move a running cluster to the built-in CA without downtime",
		Description: "First restart one member at a time with --adopt-ca and the cluster secret, beside its present flags; conclave status\n" +
			"shows which members are ready. This command then closes the old peer connections and creates the CAs, which cannot be\n" +
			"undone. Clients keep working until you remove the old flags. It requires an administrator who has the cluster secret.\n" +
			"The secret is not sent. If the command is interrupted, run it again.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "cluster-secret-file", Value: daemon.DefaultClusterSecretFile, Usage: "the members' cluster secret"},
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation prompt"},
		},
		Action: withoutArgs(runCAAdopt),
	}
}

func runCAAdopt(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	service := pb.NewAdoptionClient(cl.ActiveConnection())
	before, err := service.Status(ctx, &pb.AdoptionStatusRequest{}, client.WaitForReady)
	if err != nil {
		return explainAdoption(err)
	}

	request := new(pb.AdoptRequest)
	text := "The cluster already uses the built-in CA.\n"
	if !before.GetAdopted() {
		if request.Proof, err = confirmAdoption(s.CLI, before); err != nil {
			return err
		}
		text = "The cluster has adopted the built-in CA.\n"
	}

	// The time spent at the prompt does not count, and the default timeout is too short.
	ctx, cancel := context.WithTimeout(s.CLI.Context, max(s.CommandTimeout, adoption.Timeout))
	defer cancel()
	after, err := service.Adopt(ctx, request, client.WaitForReady)
	if err != nil {
		return explainAdoption(err)
	}
	for _, warning := range after.GetWarnings() {
		session.Warn(s.CLI, term.Escape(warning))
	}

	result := session.Fields{"adopted": true, "already_adopted": before.GetAdopted()}
	servesOld := slices.ContainsFunc(after.GetMembers(), func(m *pb.MemberAdoption) bool { return m.GetOldAccess() != nil })
	if !before.GetAdopted() || servesOld {
		if name := backUpCAs(ctx, s, cl, "backups from before the adoption have no CAs"); name != "" {
			result["backup"] = name
			text += fmt.Sprintf("A backup with the CAs is stored as %q.\n", name)
		}
		text += afterAdoption
	}
	return session.PrintResult(s.CLI, text, result)
}

// confirmAdoption asks for confirmation if the adoption can succeed, and returns the proof of the secret.
func confirmAdoption(c *cli.Context, readiness *pb.AdoptionStatus) ([]byte, error) {
	if err := adoption.CheckObstacles(readiness); err != nil {
		return nil, err
	}

	path := c.String("cluster-secret-file")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) { // LoadSecret would advise generating a new one
		return nil, exit.Failf(exit.BadArgs, "--cluster-secret-file %s: no such file; pass the file that the members use", path)
	}
	secret, err := loadSecret(path)
	if err != nil {
		return nil, exit.With(exit.BadArgs, err)
	}

	for _, m := range readiness.GetMembers() {
		if m.GetTrustDomain() != secret.TrustDomain() {
			return nil, fmt.Errorf("--cluster-secret-file %s belongs to trust domain %s, but the members' secret belongs to %s: "+
				"pass the file that the members use", path, secret.TrustDomain(), m.GetTrustDomain())
		}
		for _, warning := range m.GetWarnings() {
			session.Warn(c, term.Escape(m.GetName()+": "+warning))
		}
	}

	fmt.Fprint(c.App.ErrWriter, adoptionEffect)
	if err := session.Confirm(c, "adopt the built-in CA"); err != nil {
		return nil, err
	}
	return adoption.Prove(secret, readiness)
}

// backUpCAs returns the name of a new backup, or warns and returns "". reason says what earlier backups lack.
func backUpCAs(ctx context.Context, s *session.Session, cl *clientv3.Client, reason string) string {
	prefix := reason + ", and "
	resp, err := pb.NewBackupsClient(cl.ActiveConnection()).Take(ctx, &pb.TakeBackupRequest{})
	switch {
	case status.Code(err) == codes.FailedPrecondition:
		session.Warn(s.CLI, prefix+`the member has no --backup-to: run "conclave snapshot save FILE" now`)
	case err != nil:
		session.Warn(s.CLI, prefix+"a new one is not confirmed ("+term.Escape(status.Convert(err).Message())+
			`): run "conclave snapshot take"`)
	}
	return resp.GetName()
}

func explainAdoption(err error) error {
	switch status.Code(err) {
	case codes.Unimplemented:
		return errors.New("the endpoint is etcd or a proxy: connect to a member of conclave")
	case codes.FailedPrecondition, codes.Aborted:
		return errors.New(status.Convert(err).Message())
	default:
		return err
	}
}
