package cert

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

// secretCommand is `conclave cluster-secret ...`.
func secretCommand() *cli.Command {
	return &cli.Command{
		Name:  "cluster-secret",
		Usage: "Manage the secret shared by a cluster's members",
		Subcommands: []*cli.Command{
			{
				Name:  "new",
				Usage: "Generate the secret for a new cluster",
				Description: "Copy the file to every member and start each with --cluster-secret-file. Anyone who has the file can join the cluster\n" +
					"and, with a member's disk as well, issue any certificate for it. An existing file is never overwritten.",
				Flags: []cli.Flag{
					session.OutputPath(&cli.StringFlag{Name: "out", Value: "cluster.secret", Usage: "output file, created with mode 0600"}),
					session.IfMissingFlag(),
				},
				Action: session.WithoutArgs(runSecretNew),
			},
			{
				Name:  "rotate",
				Usage: "Rotate the secret of a running cluster",
				Description: "The previous secret no longer admits hosts, but still decrypts the CA keys in earlier copies of a member's disk.\n" +
					"If such a copy may have leaked too, also rotate the CAs (conclave cert ca rotate). Members that have a host key\n" +
					"do not need the new file. If the new file is lost, run the command again.\n" +
					"Takes a backup if the members have --backup-to. Earlier backups need the previous secret or the recovery key,\n" +
					"but a continuous backup that runs past the rotation needs the new one, even to restore an earlier time.",
				Flags:  []cli.Flag{session.OutputPath(&cli.StringFlag{Name: "out", Value: "cluster.secret.new", Usage: "output file, created with mode 0600"})},
				Action: session.WithoutArgs(runSecretRotate),
			},
			{
				Name:  "forget",
				Usage: "Remove the secret from a running cluster, so that hosts join only with tokens",
				Description: "Fails while any member depends on the secret file. Afterwards, remove the file from all hosts and\n" +
					"--cluster-secret-file from their settings. Use conclave cluster-secret rotate to create a new secret.",
				Action: requestTrust(func(ctx context.Context, pki pb.PKIClient) (*pb.TrustResponse, error) {
					return pki.ForgetSecret(ctx, &pb.ForgetSecretRequest{}, client.WaitForReady)
				}, "next: remove the file from all hosts, and --cluster-secret-file from their settings"),
			},
		},
	}
}

func runSecretNew(c *cli.Context) error {
	out := c.String("out")
	if session.Keeps(c, out) {
		existing, err := loadSecret(out)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("%s already exists: secret of the trust domain %s\n", out, existing.TrustDomain())
		return session.PrintResult(c, text, session.Fields{"file": out, "created": false, "trust_domain": existing.TrustDomain()})
	}

	secret, err := vault.NewSecret(time.Now())
	if err != nil {
		return err
	}
	if err := secret.Write(out); err != nil {
		return explainSecretWrite(err, out, config.DefaultClusterSecretFile, trialDataDir)
	}

	text := fmt.Sprintf("wrote %s: secret of the new trust domain %s (mode 0600)\n", out, secret.TrustDomain())
	text += "use it: copy it over a channel you trust to every member of the new cluster, as " + config.DefaultClusterSecretFile + " or its --cluster-secret-file\n"
	return session.PrintResult(c, text, session.Fields{"file": out, "created": true, "trust_domain": secret.TrustDomain()})
}

func runSecretRotate(c *cli.Context) error {
	out := c.String("out")
	if err := checkOutputFile(out); err != nil {
		return err
	}

	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		var sentTo peer.Peer
		r, err := pb.NewPKIClient(cl.ActiveConnection()).RotateSecret(ctx, &pb.RotateSecretRequest{}, client.WaitForReady, grpc.Peer(&sentTo))
		if err != nil && mayHaveApplied(sentTo, err) {
			return fmt.Errorf("%w; the secret may have been replaced, and no file has the new one: repeat the command when the cluster is healthy", ExplainError(err))
		}
		if err != nil {
			return ExplainError(err)
		}
		if err := durable.CreateFile(out, r.GetSecret(), 0o600); err != nil {
			return fmt.Errorf("the cluster has a new secret, but --out %s cannot be written: %w; run the command again with another file", out, err)
		}

		text := fmt.Sprintf("wrote %s: the new secret of the cluster (mode 0600); the previous secret no longer admits hosts\n", out)
		members := []string{}
		names := s.Names(cl) // IDs, except on a terminal
		for _, id := range r.GetMembers() {
			members = append(members, names.Of(id))
		}
		result := session.Fields{"file": out, "restart_member_ids": members}

		ctx, cancel := s.Timeout()
		defer cancel()
		if name := backUpCAs(ctx, s, cl, "the new secret cannot decrypt the CA keys in earlier backups"); name != "" {
			text += term.Escapef("took the backup %s, which restores with the new secret\n", name)
			result["backup"] = name
		}
		text += "keep a private copy of the old secret: to restore their CAs, earlier backups need it, or the recovery key that the cluster had then\n"
		text += "a continuous backup that runs past this rotation needs the new secret instead, even to restore an earlier time\n"
		return session.PrintResult(c, text+secretUsage(members), result)
	})
}

// secretUsage says which members need the new secret file.
func secretUsage(members []string) string {
	if len(members) == 0 {
		return "next: replace the old file on all hosts, and store the new secret for restores too; hosts need it to join, including those that wait as standbys, and members need no restart\n"
	}
	return "next: replace the secret file on these members and restart them before their certificates are due for renewal: " + strings.Join(members, ", ") + "\n"
}

// checkOutputFile fails if the file exists or its directory does not. Call it before doing anything whose result
// could then not be saved.
func checkOutputFile(out string) error {
	if _, err := os.Lstat(out); err == nil {
		return exit.Failf(exit.BadArgs, "--out %s already exists and was not changed: specify another file name", out)
	}
	if info, err := os.Stat(filepath.Dir(out)); err != nil || !info.IsDir() {
		return exit.With(exit.BadArgs, fmt.Errorf("--out %s: parent directory: %w", out, fs.ErrNotExist))
	}
	return nil
}
