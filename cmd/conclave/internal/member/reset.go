package member

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/reset"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func resetCommand() *cli.Command {
	return &cli.Command{
		Name:  "reset",
		Usage: "Set a stopped member's data aside, so that its host can start empty",
		Description: "Run it on the member's host with the server's flags, such as --data-dir and --wal-dir. The configuration file and the\n" +
			"environment are read as the server reads them. Without any settings, it uses the service's, in /etc/conclave.\n" +
			"The command shows what it will do, warns unless the other members have a quorum, and asks for confirmation.\n" +
			"It moves the data and the log to before-reset-N in their directories. The host key, the cluster secret, backups and\n" +
			"the audit log stay in place, and the host still remembers its cluster. The cluster's membership does not change.",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "forget-cluster", Usage: "also delete the host record, so that the host can join another cluster, or form one despite an old secret or backups"},
			&cli.BoolFlag{Name: "forget-successor", Usage: "let the member start although its cluster was recovered without it; requires --keep-data"},
			&cli.BoolFlag{Name: "keep-data", Usage: "leave the data and the log in place; requires --forget-cluster or --forget-successor"},
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation"},
		}, session.ServerFlags()...),
		Action: session.WithoutArgs(runReset),
	}
}

func runReset(c *cli.Context) error {
	o := reset.Options{
		KeepData: c.Bool("keep-data"), ForgetCluster: c.Bool("forget-cluster"), ForgetSuccessor: c.Bool("forget-successor"),
	}
	switch {
	case o.KeepData && !o.ForgetCluster && !o.ForgetSuccessor:
		return exit.Failf(exit.BadArgs, "--keep-data requires --forget-cluster or --forget-successor")
	case o.ForgetSuccessor && !o.KeepData:
		return exit.Failf(exit.BadArgs, "--forget-successor requires --keep-data; to set the data aside, pass neither")
	}

	// The package lets only root read the service's environment file, but the service's user can reset its member.
	server, err := session.MemberSettings(c, session.MemberOptions{WarnIfUnreadable: true})
	if err != nil {
		return err
	}
	if server.Origin == session.FromNowhere {
		return exit.Failf(exit.BadArgs, "specify the member: pass the server's flags, such as --data-dir, or its --config-file")
	}
	if err := server.CheckUnit(); err != nil {
		return exit.With(exit.BadArgs, err)
	}
	fmt.Fprintln(session.NotesWriter(c), server.Source())

	o.Confirm = func(p reset.Plan) error {
		printResetPlan(c, p)
		return session.Confirm(c, "reset this member")
	}

	daemon.KeepFilesPrivate()
	p, err := reset.Run(c.Context, server.Config, o)
	if err != nil {
		return err
	}

	switch {
	case p.Empty():
		printResetPlan(c, p)
	case p.NoRecord:
		fmt.Fprintln(session.NotesWriter(c), "The member was reset, but no host record was found, so the host may still remember its cluster.\n"+
			"If it uses the built-in CA, run the command again with all of the member's flags.")
	case p.AllowsForming && o.KeepData:
		fmt.Fprintln(session.NotesWriter(c), "The reset is complete. Repeat it on the other hosts. A host that is waiting continues without a restart.")
	default:
		printAfterReset(session.NotesWriter(c), o)
	}
	return session.PrintResult(c, "", session.Fields{
		"previous_data_dir": p.Aside.Data, "previous_wal_dir": p.Aside.Log, "deleted": append([]string{}, p.ToDelete...),
	})
}

func printResetPlan(c *cli.Context, p reset.Plan) {
	w := session.NotesWriter(c)
	printLine := func(format string, args ...any) { fmt.Fprintln(w, term.Sprintf(w, format, args...)) }
	if p.Resumed {
		printLine("Completed an interrupted reset.")
	}
	if p.NoData {
		printLine("This host has %s.", p.MissingData())
	}
	switch {
	case p.Empty():
		printLine("There is nothing to reset in %s.", p.DataDir)
	case p.Member.MemberID == 0:
		printLine("A reset of %s will:", p.DataDir)
	default:
		printLine("A reset of member %s (%x) of cluster %x will:", p.Member.Name, p.Member.MemberID, p.Member.ClusterID)
	}

	if p.Aside.Data != "" {
		printLine("  move the data to %s", p.Aside.Data)
	}
	if p.Aside.Log != "" {
		printLine("  move the log to %s", p.Aside.Log)
	}
	for _, path := range p.ToDelete {
		printLine("  delete %s", path)
	}
	if p.AllowsForming {
		printLine("  allow this host to form an empty cluster, until it has formed or joined one")
	}
	if p.DropsRequest {
		printLine("  delete the restore request, and any copy of the key")
	}

	for _, path := range p.KeptRecords {
		printLine("The host still remembers its cluster in %s, unless you pass --forget-cluster.", path)
	}
	for _, text := range p.Warnings {
		session.Warn(c, text)
	}
}

func printAfterReset(w io.Writer, o reset.Options) {
	if o.KeepData {
		fmt.Fprintln(w, "The reset is complete. Start the member with its usual flags.")
		return
	}
	fmt.Fprintln(w, "The reset is complete. To join a running cluster, start this host with --initial-cluster-state existing.\n"+
		`Without autopilot, the cluster must first admit it, with "conclave member readmit" or "conclave member add".`+"\n"+
		`Autopilot with a discovery URL or token needs "conclave member add" if the cluster no longer lists this host.`+"\n"+
		`To restore a backup instead, run "conclave restore" before you start this host.`)
}
