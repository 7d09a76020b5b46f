package snapshot

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/datadir"
)

const unrecordedAfterRestore = "Certificates that were issued after the backup can still work, " +
	"but `cert list` and `cert revoke --issued-by` do not know them."

// revocationSources sets the newer revocations of a restore. The command calls done when the
// restore has finished.
func revocationSources(c *cli.Context, cfg *datadir.RestoreConfig) (done func(), err error) {
	for _, flag := range []string{"revocations-from", "crl-file"} {
		switch {
		case !c.IsSet(flag):
		case c.String(flag) == "":
			return nil, exit.Failf(exit.BadArgs, "--%s is empty: specify a path", flag)
		case cfg.NewCAs:
			return nil, exit.Failf(exit.BadArgs, "--%s requires --keep-cas: without it the cluster gets new CAs and rejects all existing certificates", flag)
		}
	}

	cfg.CRLFile = c.String("crl-file")
	cfg.RevocationsFrom = c.String("revocations-from")
	if cfg.RevocationsFrom == "" {
		return func() {}, nil
	}
	if dir := datadir.LastMember(cfg.RevocationsFrom); dir != "" {
		cfg.RevocationsFrom = dir
		return func() {}, c.Set("revocations-from", dir) // printKeptCAs names the source
	}

	if cfg.RevocationsFrom, done, err = localSnapshot(c, cfg.RevocationsFrom); err != nil {
		return nil, fmt.Errorf("--revocations-from: %w", err)
	}
	return done, nil
}

// printKeptCAs says which credentials a restore with --keep-cas makes valid again.
func printKeptCAs(c *cli.Context, cfg datadir.RestoreConfig, kept datadir.KeptCAs) {
	out := session.NotesWriter(c)
	warn := c.App.ErrWriter
	switch {
	case cfg.NewCAs:
		return
	case !kept.Found:
		fmt.Fprintln(warn, "Warning: --keep-cas has no effect: the snapshot has no built-in CA.\n"+
			"Hint:    if the cluster adopted it later, restore again with --revocations-from (a newer data directory or snapshot).")
		return
	case cfg.RevocationsFrom != "":
		fmt.Fprintf(out, "Took the CAs, the cluster secret and the revocations from %s. Revoked certificates added: %d.\n", c.String("revocations-from"), kept.Revoked)
		fmt.Fprintln(out, "Passwords are those of that source, and the users, roles and permissions that it lacks stay removed.")
		fmt.Fprintln(warn, "Warning: revocations, evictions and rotations that this source does not contain are undone. Start all members, then repeat them.")
	case cfg.CRLFile != "":
		fmt.Fprintf(out, "Applied %s. Revoked certificates added: %d.\n", cfg.CRLFile, kept.Revoked)
		fmt.Fprintf(warn, "Warning: revocations newer than the CRL (valid from %s) are undone. So are changes to users, evictions and secret rotations after\n"+
			"the backup, and `cert revoke --user` for certificates that were not in `cert list`. Start all members, then repeat them.\n", kept.ListSigned.UTC().Format(time.RFC3339))
		fmt.Fprintln(warn, unrecordedAfterRestore)
	case cfg.Backup == nil: // otherwise printRestoreResult has said which revocations are kept
		fmt.Fprintln(warn, "Warning: --keep-cas undoes all revocations, evictions and rotations after the backup: those certificates, passwords, login rules and cluster secrets are valid again.\n"+
			unrecordedAfterRestore+"\n"+
			"Hint:    to keep them, restore again into an empty directory with --revocations-from (a newer data directory or snapshot)\n"+
			"         or --crl-file (from `conclave cert crl`) before the first start. Otherwise start all members, then repeat those commands.")
	}

	if cfg.CRLFile != "" {
		fmt.Fprintln(warn, "Warning: login rules are not restored, because a CRL cannot say which of them were removed.")
	}
	if !kept.Seeded {
		fmt.Fprintln(warn, "Warning: the peer URLs are not https, so the member needs --cluster-secret-file to use the kept CAs.\n"+
			"To start it with only a host key or a recovery key, restore with its https peer URLs.")
	}
}
