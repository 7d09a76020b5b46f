package member

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/reset"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// restoreSettings are the server's flags that describe a restore. They never select the member's settings.
var restoreSettings = []string{
	"restore-from", "restore-to", "restore-cas", "restore-incarnation", "restore-majority", "restore-copy", "restore-exact-access",
	"restore-key-file", "restore-dry-run",
}

func restoreCommand() *cli.Command {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "decrypt-key-file", Usage: "private key for encrypted backups; - reads it from standard input"},
		&cli.StringFlag{Name: "restore-to", Usage: "restore the state at this time, such as 2026-01-31T10:41:00Z (default: the newest state)"},
		&cli.StringFlag{Name: "restore-cas", Usage: "keep the built-in CAs even if later revocations are unknown (keep), or replace them (new)"},
		&cli.StringFlag{Name: "restore-incarnation", Usage: "incarnation ID of the cluster to restore"},
		&cli.BoolFlag{Name: "restore-majority", Usage: "with --restore-incarnation: restore without hosts that are permanently lost, and without the revocations that only they know"},
		&cli.BoolFlag{Name: "restore-copy", Usage: "restore a copy that runs beside the original, as for a drill"},
		&cli.BoolFlag{Name: "restore-exact-access", Usage: "restore the users, passwords and revocations of the backup, even those that were removed or changed later"},
		&cli.BoolFlag{Name: "single-member", Usage: "restore a cluster that had several voters on this host alone; never pass it on more than one host"},
		&cli.BoolFlag{Name: "dry-run", Usage: "only verify the backups and show what would be lost; works on any machine"},
		&cli.BoolFlag{Name: "cancel", Usage: "cancel a restore that this host has not carried out yet"},
		&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation"},
		&cli.StringFlag{Name: "backup-dir", Usage: "not supported; old tutorials for etcd have it", Hidden: true},
	}

	listed := map[string]bool{} // every command builds this list, and Names runs a regular expression
	for _, own := range flags {
		listed[own.Names()[0]] = true
	}
	isListed := func(server cli.Flag) bool { return listed[server.Names()[0]] }

	return &cli.Command{
		Name:      "restore",
		Usage:     "Replace the cluster with a backup, at this host's next start",
		ArgsUsage: "[source]",
		Description: "Stop all hosts, run this command on each, and start them again. The source is a directory, s3://BUCKET/PREFIX or a\n" +
			"snapshot file of conclave or etcd; the default is the member's --backup-to.\n" +
			"The command verifies the backups, shows what would be lost, and asks for confirmation. It then sets the member's data\n" +
			"aside, and leaves a request that applies once. The host keeps a copy of the key until it has restored.\n" +
			"It uses the settings of conclave.service, unless you pass the server's flags, such as --config-file.",
		Flags:  slices.Concat(flags, slices.DeleteFunc(session.ServerFlags(), isListed)),
		Action: runRestore,
	}
}

func runRestore(c *cli.Context) error {
	if err := checkRestoreArguments(c); err != nil {
		return err
	}
	dryRun := c.Bool("dry-run") || c.Bool("restore-dry-run")

	server, err := settingsToRestore(c, dryRun)
	if err != nil {
		return err
	}
	daemon.KeepFilesPrivate()
	if c.Bool("cancel") {
		return cancelRestore(c, server.Config)
	}

	o := reset.RestoreOptions{ForService: server.IsService(), SingleMember: c.Bool("single-member")}
	if o.Request, err = restoreRequest(c, server.Config, dryRun); err != nil {
		return err
	}
	server.Config.RestoreFrom = o.Request.Source
	if err := server.UseServiceCredentials(c); err != nil {
		return err
	}

	key, err := readBackupKey(c, cmp.Or(c.String("decrypt-key-file"), c.String("restore-key-file")))
	if err != nil {
		return err
	}
	defer key.close()
	o.Key = key.content
	o.Request.KeyFile = key.path

	if dryRun {
		return previewRestore(c, server.Config, o)
	}
	return requestRestore(c, server, o, key)
}

func checkRestoreArguments(c *cli.Context) error {
	describesRestore := c.NArg() > 0 || session.AnySet(c, "decrypt-key-file", "dry-run", "single-member") || session.AnySet(c, restoreSettings...)
	switch {
	case c.IsSet("backup-dir"):
		return errors.New(`restore has no --backup-dir; to restore a snapshot into a data directory, use "conclave snapshot restore" instead`)
	case c.String("recovery-key-file") != "" && !c.Bool("cancel"):
		return exit.Failf(exit.BadArgs, "restore cannot use --recovery-key-file: omit it if you have the cluster secret. "+
			`Otherwise, run "conclave snapshot restore --keep-cas" on every host, and start the members with that flag: `+
			`see "Using the recovery key" in docs/recovery.md`)
	case c.NArg() > 1, c.NArg() == 1 && c.IsSet("restore-from"):
		return exit.Failf(exit.BadArgs, "restore takes one source: a directory, a bucket or a snapshot file")
	case c.NArg() == 1 && c.Args().First() == "":
		return exit.Failf(exit.BadArgs, "the source is empty: specify the backups, or omit it to use the member's --backup-to")
	case c.Bool("cancel") && describesRestore:
		return exit.Failf(exit.BadArgs, "--cancel takes no source, --dry-run or other flags of a restore")
	}
	return nil
}

// settingsToRestore refuses settings whose data directory the service probably does not use. It would start with its old data.
func settingsToRestore(c *cli.Context, dryRun bool) (*session.Member, error) {
	server, err := session.MemberSettings(c, session.MemberOptions{Overrides: restoreSettings, WarnIfUnreadable: dryRun})
	if err != nil {
		return nil, err
	}
	server.Config.RestoreDryRun = false

	switch {
	case dryRun && server.Origin == session.FromNowhere:
		return server, nil
	case !dryRun && !server.NamesDirectory():
		return nil, exit.Failf(exit.BadArgs, "specify the member: pass its --config-file, or all of its flags, including --data-dir")
	}
	if err := server.CheckUnit(); err != nil && !dryRun {
		return nil, exit.With(exit.BadArgs, err)
	}

	fmt.Fprintln(session.NotesWriter(c), server.Source())
	return server, nil
}

// restoreRequest reads only the command line, so that a forgotten setting of the member never applies.
func restoreRequest(c *cli.Context, member daemon.Config, dryRun bool) (r datadir.RestoreRequest, err error) {
	source := cmp.Or(c.Args().First(), c.String("restore-from"))
	switch {
	case source == "" && member.BackupTo == "":
		return r, exit.Failf(exit.BadArgs, "specify the backups: a directory, s3://BUCKET/PREFIX or a snapshot file")
	case source == "" && backup.Command(member.BackupTo) != "":
		return r, exit.Failf(exit.BadArgs, "specify the backups, because --backup-to is a command: a directory, s3://BUCKET/PREFIX or a snapshot file")
	}

	r = datadir.RestoreRequest{
		Source: config.AbsoluteLocation(cmp.Or(source, member.BackupTo)),
		CAs:    c.String("restore-cas"), Incarnation: c.String("restore-incarnation"), Copy: c.Bool("restore-copy"),
		Majority: c.Bool("restore-majority"), ExactAccess: c.Bool("restore-exact-access"),
	}
	if c.IsSet("restore-to") {
		r.To, err = absoluteTime(c.String("restore-to"), dryRun)
	}
	return r, err
}

// absoluteTime returns --restore-to in UTC, so that all hosts can compare it.
func absoluteTime(text string, dryRun bool) (string, error) {
	at, err := timeline.Parse(text, time.Now())
	if err != nil {
		return "", exit.Failf(exit.BadArgs, "--restore-to: %v", err)
	}

	absolute := at.UTC().Format(time.RFC3339)
	if _, relative := timeline.Ago(text); relative && !dryRun {
		return "", exit.Failf(exit.BadArgs, "--restore-to %q would be another time on each host: pass --restore-to %s on all of them", text, absolute)
	}
	return absolute, nil
}

func previewRestore(c *cli.Context, member daemon.Config, o reset.RestoreOptions) error {
	ctx, stop := session.Interruptible(c)
	defer stop()

	p, err := reset.PreviewRestore(ctx, member, o)
	printRestorePreview(c, p)
	if err != nil {
		return err
	}

	w := session.NotesWriter(c)
	if to := o.Request.To; to != c.String("restore-to") {
		fmt.Fprintf(w, "To restore this state, pass --restore-to %s on every host.\n", to)
	}
	fmt.Fprintln(w, "Dry run: nothing was changed.")
	return printRestoreResult(c, p)
}

func requestRestore(c *cli.Context, server *session.Member, o reset.RestoreOptions, key backupKey) error {
	ctx, stop := session.Interruptible(c)
	defer stop()

	shown := false
	o.Confirm = func(p reset.RestorePlan) error {
		stop() // an interrupt ends the question
		shown = true
		printRestorePreview(c, p)
		return confirmRestore(c, key)
	}

	p, err := reset.Restore(ctx, server.Config, o)
	if err != nil {
		if !shown && len(p.Facts) > 0 { // they help to choose the CAs
			p.Aside = datadir.Aside{}
			printRestorePreview(c, p)
		}
		return err
	}

	printAfterRestore(session.NotesWriter(c), server, key, o.SingleMember)
	return printRestoreResult(c, p)
}

func printRestorePreview(c *cli.Context, p reset.RestorePlan) {
	w := session.NotesWriter(c)
	printLine := func(format string, args ...any) { fmt.Fprintln(w, term.Sprintf(w, format, args...)) }
	for _, fact := range p.Facts {
		printLine("%s", fact)
	}
	if p.Aside.Data != "" {
		printLine("This host's data moves to %s", p.Aside.Data)
	}
	if p.Aside.Log != "" {
		printLine("This host's log moves to %s", p.Aside.Log)
	}
	for _, text := range p.Warnings {
		session.Warn(c, text)
	}
}

// confirmRestore asks on the controlling terminal if standard input had the key.
func confirmRestore(c *cli.Context, key backupKey) error {
	const action = "replace the cluster with this backup"
	if !key.fromStdin || c.Bool("yes") || !term.IsTerminal(c.App.ErrWriter) {
		return session.Confirm(c, action)
	}

	tty, err := os.Open("/dev/tty")
	if err != nil {
		return session.Confirm(c, action)
	}
	defer tty.Close() //nolint:errcheck // it is only read
	return term.NewInput(tty, c.App.ErrWriter).Confirm("Type yes to "+action+": ", "pass --yes")
}

func printAfterRestore(w io.Writer, server *session.Member, key backupKey, alone bool) {
	how := "with the settings that this command has used"
	if server.IsService() {
		how = `with "systemctl start --no-block conclave"`
	}
	if alone {
		fmt.Fprintf(w, "The restore is requested. Keep the other hosts stopped, and start this one %s.\n", how)
	} else {
		fmt.Fprintf(w, "The restore is requested. Run the same command on the other hosts, and start each %s.\n", how)
	}

	if key.content != nil {
		fmt.Fprintln(w, "This host keeps a copy of the key until it has restored.")
	}
	if key.onDisk {
		fmt.Fprintln(w, term.Sprintf(w, "Your own file %s is not needed on this host any more; delete it if you have another copy.", key.path))
	}
}

func printRestoreResult(c *cli.Context, p reset.RestorePlan) error {
	return session.PrintResult(c, "", session.Fields{
		"incarnation": p.Selector, "revision": p.Revision, "previous_data_dir": p.Aside.Data, "previous_wal_dir": p.Aside.Log,
	})
}

func cancelRestore(c *cli.Context, member daemon.Config) error {
	canceled, err := reset.CancelRestore(member)
	if err != nil {
		return err
	}

	w := session.NotesWriter(c)
	if canceled.Found {
		fmt.Fprintln(w, "The restore is canceled, and this host has no copy of the key. It has no data, so it can only join a running cluster.")
	} else {
		fmt.Fprintln(w, "There is no restore to cancel on this host.")
	}
	if len(canceled.MoveBack) > 0 {
		fmt.Fprintln(w, "To return to its previous data, unless other hosts have restored the backup, run:")
	}
	for _, command := range canceled.MoveBack {
		fmt.Fprintln(w, " ", term.ShellJoin(command))
	}
	return session.PrintResult(c, "", session.Fields{
		"canceled": canceled.Found, "previous_data_dir": canceled.Aside.Data, "previous_wal_dir": canceled.Aside.Log,
	})
}
