package snapshot

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

func snapshotKeygenCommand() *cli.Command {
	return &cli.Command{
		Name:  "keygen",
		Usage: "Generate a key for encrypted backups",
		Description: "Writes the private key to a file and prints the public key, which members take as --backup-encrypt-to. Store the file\n" +
			"away from the members, and keep a copy: without it, the backups cannot be decrypted. The key is in age format, so the\n" +
			"age tools can also decrypt the backups.",
		Flags: []cli.Flag{
			session.OutputPath(&cli.StringFlag{Name: "out", Value: "backup.key", Usage: "output file (mode 0600); an existing file is never overwritten"}),
			session.IfMissingFlag(),
		},
		Action: session.WithoutArgs(runSnapshotKeygen),
	}
}

func runSnapshotKeygen(c *cli.Context) error {
	out := c.String("out")
	if session.Keeps(c, out) {
		public, err := backup.PublicKey(out)
		if err != nil {
			return err
		}
		return printPublicKey(c, public, false)
	}

	file, public, err := backup.NewKey(time.Now())
	if err != nil {
		return err
	}
	if err := durable.CreateFile(out, []byte(file), 0o600); err != nil {
		return err
	}
	session.PrintHint(c, "Wrote the private key to "+out+". Keep it safe, away from the members: without it, the backups cannot be decrypted.")
	return printPublicKey(c, public, true)
}

func printPublicKey(c *cli.Context, public string, created bool) error {
	return session.PrintResult(c, fmt.Sprintf("Public key: %s\n", public), session.Fields{"file": c.String("out"), "created": created, "public_key": public})
}
