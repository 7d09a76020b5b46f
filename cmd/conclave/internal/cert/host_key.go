package cert

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

// hostKeyCommand is `conclave host-key ...`.
func hostKeyCommand() *cli.Command {
	return &cli.Command{
		Name:  "host-key",
		Usage: "Manage host keys, which decrypt the cluster's CA keys",
		Subcommands: []*cli.Command{{
			Name:  "new",
			Usage: "Generate a host key for a member that cannot write its own",
			Description: "A member generates its key automatically, next to the cluster secret file or at --host-key-file. If it cannot write there,\n" +
				"generate the key as root and make the member's user its owner. Keep it outside the data directory and out of backups.",
			Flags: []cli.Flag{
				session.OutputPath(&cli.StringFlag{Name: "out", Value: vault.HostKeyFile, Usage: "output file, created with mode 0600"}),
				session.IfMissingFlag(),
			},
			Action: session.WithoutArgs(runHostKeyNew),
		}},
	}
}

func runHostKeyNew(c *cli.Context) error {
	out := c.String("out")
	if session.Keeps(c, out) {
		existing, err := vault.LoadHostKey(out)
		if err != nil {
			return err
		}
		return session.PrintResult(c, fmt.Sprintf("%s already exists: %s\n", out, existing), session.Fields{"file": out, "created": false, "public_key": existing.Recipient()})
	}

	if err := checkOutputFile(out); err != nil {
		return err
	}
	k, err := vault.NewHostKey(out, time.Now())
	if err != nil {
		return fmt.Errorf("--out %s: %w", out, err)
	}
	return session.PrintResult(c, fmt.Sprintf("wrote %s: %s (mode 0600)\n", out, k), session.Fields{"file": out, "created": true, "public_key": k.Recipient()})
}

// recoveryKeyCommand is `conclave recovery-key ...`.
func recoveryKeyCommand() *cli.Command {
	return &cli.Command{
		Name:  "recovery-key",
		Usage: "Manage the recovery key, for use after all hosts are lost",
		Subcommands: []*cli.Command{{
			Name:  "new",
			Usage: "Generate a recovery key that decrypts the CA keys in a member's data or a backup",
			Description: "Keep the key offline. The cluster stores only the public key, and has one recovery key at a time.\n" +
				"To use it, start a member once with --recovery-key-file, or pass that flag to conclave cert issue.",
			Flags: []cli.Flag{
				session.OutputPath(&cli.StringFlag{Name: "out", Value: "recovery.key", Usage: "output file, created with mode 0600"}),
				&cli.BoolFlag{Name: "replace", Usage: "replace the cluster's recovery key, which then opens only earlier backups"},
				session.IfMissingFlag("replace"),
			},
			Action: runRecoveryKeyNew,
		}},
	}
}

func runRecoveryKeyNew(c *cli.Context) error {
	out := c.String("out")
	if session.Keeps(c, out) {
		return keepRecoveryKey(c, out)
	}

	if err := checkOutputFile(out); err != nil {
		return err
	}
	k, err := vault.NewRecoveryKey(out, time.Now())
	if err != nil {
		return err
	}

	mayBeActive := false
	register := requestTrust(func(ctx context.Context, pki pb.PKIClient) (*pb.TrustResponse, error) {
		if !c.Bool("replace") {
			if err := refuseSecondRecoveryKey(ctx, pki, out); err != nil {
				return nil, err
			}
		}

		var sentTo peer.Peer
		t, err := pki.SetRecoveryKey(ctx, &pb.SetRecoveryKeyRequest{Recipient: k.Recipient()}, client.WaitForReady, grpc.Peer(&sentTo))
		mayBeActive = err == nil || mayHaveApplied(sentTo, err)
		return t, err
	}, fmt.Sprintf("wrote %s (mode 0600): keep it offline, away from backups", out))

	switch err = register(c); {
	case err == nil:
		return nil
	case mayBeActive:
		return fmt.Errorf("%w; the cluster may already use the key in %s: keep it and the previous recovery key until this command succeeds with --replace and another --out", err, out)
	}
	_ = os.Remove(out) // the cluster does not use it; err is the one to report
	return err
}

// keepRecoveryKey returns an error unless a file has the cluster's current recovery key.
func keepRecoveryKey(c *cli.Context, path string) error {
	k, err := vault.LoadRecoveryKey(path)
	if err != nil {
		return err
	}

	return requestTrust(func(ctx context.Context, pki pb.PKIClient) (*pb.TrustResponse, error) {
		trust, err := pki.Trust(ctx, &pb.TrustRequest{}, client.WaitForReady)
		switch {
		case err != nil, trust.GetRecoveryRecipient() == k.Recipient():
			return trust, err
		case trust.GetRecoveryKey() == 0:
			return nil, fmt.Errorf("cannot keep %s: this cluster has no recovery key; the file may be another cluster's, so specify another --out", path)
		case trust.GetRecoveryRecipient() == "":
			return nil, fmt.Errorf("cannot check %s: the member's version does not report its recovery key; upgrade the members first", path)
		}
		return nil, fmt.Errorf("cannot keep %s: the cluster has had another recovery key since %s; this file may still open earlier backups",
			path, formatTime(trust.GetRecoveryKey()))
	}, path+" already exists: it is the cluster's recovery key")(c)
}

// refuseSecondRecoveryKey returns an error if the cluster has a recovery key. Whoever stores that key would not
// notice that it no longer opens new backups.
func refuseSecondRecoveryKey(ctx context.Context, pki pb.PKIClient, out string) error {
	trust, err := pki.Trust(ctx, &pb.TrustRequest{}, client.WaitForReady)
	if err != nil || trust.GetRecoveryKey() == 0 {
		return err
	}

	refusal := problem.New("recovery-key-exists", "nothing was changed: the cluster has had a recovery key since %s, "+
		"which would not open later backups if another replaced it", formatTime(trust.GetRecoveryKey()))
	return refusal.With(problem.Do("if that key is lost or stolen, replace it, and store the new one offline").
		Run("recovery-key", "new", "--replace", "--out", out))
}

// mayHaveApplied reports whether a request that failed may have taken effect: it reached a member,
// and the member did not reject it.
func mayHaveApplied(sentTo peer.Peer, err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
		return false
	}
	return sentTo.Addr != nil
}
