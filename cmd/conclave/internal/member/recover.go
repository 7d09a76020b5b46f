package member

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func recoverCommand() *cli.Command {
	return &cli.Command{
		Name:  "recover",
		Usage: "Recover from a permanent loss of quorum",
		Description: "Creates a new single-member cluster from a surviving member, which must be stopped. The command first contacts the\n" +
			"other members and the hosts in discovery, and refuses if the cluster still runs, or if another survivor or the backups\n" +
			"have newer data. It then reports what may be missing and asks for confirmation.\n" +
			"The new cluster keeps the keys, leases, users, roles and CAs. Its IDs are new, and earlier revisions are compacted.\n" +
			"If every CA has expired, pass a new secret as --cluster-secret-file, and the cluster gets new CAs.\n" +
			"The old data is kept next to the new data. Afterwards, start the member with its usual settings, and add the others with\n" +
			"conclave member add, or let --autopilot add them.\n" +
			"Without --data-dir, the command takes the member's directories, keys and discovery from the server's variables, or else\n" +
			"from the service's settings in /etc/conclave. Its flags override them.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "config-file", Usage: "configuration file of the surviving member (default: the settings of this host's member)"},
			&cli.StringFlag{Name: "data-dir", Usage: "data directory of the surviving member; without --config-file, no other settings are read (default: that of this host's member)"},
			&cli.StringFlag{Name: "wal-dir", Usage: "WAL directory of the member, if it is outside --data-dir"},
			&cli.StringSliceFlag{Name: "survivor", Usage: "data directory of another stopped member, or a copy of it, to compare with (repeatable)"},
			&cli.StringFlag{Name: "cluster-secret-file", Usage: "cluster secret, for contacting the other members (default: " + daemon.DefaultClusterSecretFile + " if present)"},
			&cli.StringFlag{Name: "peer-cert-file", Usage: "peer certificate of the member, if the cluster uses its own certificate files"},
			&cli.StringFlag{Name: "peer-key-file", Usage: "private key file for --peer-cert-file"},
			&cli.StringFlag{Name: "peer-trusted-ca-file", Usage: "CA bundle for verifying peer certificates"},
			&cli.BoolFlag{Name: "peer-auto-tls", Usage: "the members use self-signed peer certificates"},
			&cli.StringFlag{Name: "discovery-dns", Usage: "DNS name that lists the hosts, to find members that joined or moved (default: the one that the member last used)"},
			&cli.StringFlag{Name: "discovery-exec", Usage: "the member's --discovery-exec, for the same purpose; required if the member uses one"},
			&cli.StringFlag{Name: "discovery-srv", Usage: "domain with the SRV records, for the same purpose (default: the one that the member last used)"},
			&cli.StringFlag{Name: "discovery-srv-server", Usage: "DNS server (host:port) that resolves the members' names (default: the system resolver)"},
			&cli.BoolFlag{Name: "skip-discovery", Usage: "contact only the members that the data directory knows, although the cluster may run on other hosts"},
			&cli.StringFlag{Name: "backup-to", Usage: "the member's --backup-to, to check whether the backups are newer (default: that of this host's member, even with --data-dir)"},
			&cli.BoolFlag{Name: "ignore-newer-backups", Usage: "recover although the backups are newer, and lose the writes and revocations that only they have"},
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation"},
		},
		Action: session.WithoutArgs(runRecover),
	}
}

func runRecover(c *cli.Context) error {
	member, err := survivorSettings(c)
	if err != nil {
		return err
	}

	out := session.NotesWriter(c)
	p := term.NewProgress(c.App.ErrWriter, "copying")
	stopProgress := sync.OnceFunc(p.Done)
	options := recovery.Options{Survivors: c.StringSlice("survivor"), SkipDiscovery: c.Bool("skip-discovery"), Progress: p.Update, Confirm: func(r recovery.Result) error {
		stopProgress()
		printRecoveryPlan(out, r)
		if c.Bool("yes") {
			return nil
		}
		return confirmRecovery(c, r)
	}}
	options.Backups = backupSettings(c, member)
	options.IgnoreNewerBackups = c.Bool("ignore-newer-backups")

	daemon.KeepFilesPrivate()
	cfg := recoverConfig(c, member)
	r, err := recovery.Recover(c.Context, cfg, options, zerolog.Nop())
	stopProgress()
	if err != nil {
		return err
	}

	if r.Finished {
		fmt.Fprintln(out, "Completed an interrupted recovery.")
	}
	fmt.Fprintf(out, "%s is now member %x of the new cluster %x. The previous data is in %s.\n", r.Name, r.MemberID, r.ClusterID, r.Kept)
	fmt.Fprint(out, startAdvice(cfg, r), rejoinAdvice(member))
	return session.PrintResult(c, "", session.Fields{
		"name": r.Name, "member_id": printing.ID(r.MemberID), "cluster_id": printing.ID(r.ClusterID), "revision": r.Revision, "previous_data_dir": r.Kept,
	})
}

// backupSettings returns the settings that lead to the survivor's backups. If member is nil, those of this host's member
// are the best guess. A wrong one is harmless, because only backups of the survivor's cluster count.
func backupSettings(c *cli.Context, member *daemon.Config) daemon.Config {
	local := session.FindMember(c, session.Search{Service: true})
	cfg := *cmp.Or(member, &local.Config)
	if c.String("backup-to") != "" {
		cfg.BackupTo = c.String("backup-to")
	}

	if cfg.BackupTo == local.Config.BackupTo {
		if err := local.UseServiceCredentials(c); err != nil {
			session.Warn(c, err.Error())
		}
	}
	return cfg
}

func confirmRecovery(c *cli.Context, r recovery.Result) error {
	condition := "the other members are permanently lost"
	if r.NewCAs {
		condition = "this host's clock is right, and no member can start"
	}
	return session.Stdin(c).Confirm(fmt.Sprintf("Continue only if %s. Create a new cluster with %s as its only member? Type yes: ", condition, r.Name),
		"standard input is not a terminal; pass --yes if "+condition)
}

// startAdvice says how to start the recovered member.
func startAdvice(cfg daemon.Config, r recovery.Result) string {
	if !r.NewCAs {
		return "Start it with its usual settings.\n"
	}
	issue := []string{"conclave", "cert", "issue", "root", "--data-dir", cfg.DataDir, "--cluster-secret-file", cfg.ClusterSecretFile}
	return fmt.Sprintf("Keep a copy of the old cluster secret, which the previous data needs.\n"+
		"Copy %s to the --cluster-secret-file of every host, and start this member with its usual settings.\n"+
		"Then issue new certificates for all clients, starting with root's:\n  %s\n", cfg.ClusterSecretFile, term.ShellJoin(issue))
}

// rejoinAdvice says how to add the other hosts. If the member's settings are unknown, it covers all cases.
func rejoinAdvice(member *daemon.Config) string {
	const (
		addByHand = "Keep the other hosts stopped, and add them one at a time:\n" +
			"  1. conclave member add NAME --peer-urls=URL\n" +
			"  2. Run conclave reset on that host. Start it with --initial-cluster-state existing, and the --initial-cluster that step 1 prints.\n"
		replaceDiscovery = "     That flag replaces --%s, which you must omit for this start.\n"
		notNew           = "Do not start them with --initial-cluster-state new, which is the default: they could bootstrap a second, empty cluster.\n"
		resetOthers      = "Keep each of the other hosts stopped until you have run conclave reset on it.\n"
	)

	switch {
	case member == nil:
		return addByHand + fmt.Sprintf(replaceDiscovery, "discovery-srv or any other discovery flag") +
			"With --autopilot, skip step 1 and --initial-cluster: the hosts are added automatically, up to --cluster-size or the length of that list.\n" +
			"If the member has neither, run conclave member resize SIZE first.\n" +
			"With --autopilot and a discovery URL or token, run conclave member resize SIZE first, keep step 1, and change no flag.\n" + notNew
	case config.ListsOwnMembers(*member):
		return "Keep the other hosts stopped. Set the number of voters with conclave member resize SIZE, and add the hosts one at a time:\n" +
			"  1. conclave member add NAME --peer-urls=URL\n" +
			"  2. Run conclave reset on that host, and start it with its usual settings.\n"
	case member.Autopilot && member.InitialClusterState == daemon.ClusterStateExisting:
		return sizeAdvice(*member) + resetOthers + "Then start it, and autopilot adds it. It must have initial-cluster-state existing, as this host has.\n"
	case member.Autopilot:
		return sizeAdvice(*member) + resetOthers + "Then start it with --initial-cluster-state existing, and autopilot adds it.\n" + notNew
	}

	if source := config.PeerSourceOf(*member).Flag; source != "" && source != "initial-cluster" {
		return addByHand + fmt.Sprintf(replaceDiscovery, source) + notNew
	}
	return addByHand + notNew
}

// sizeAdvice says how many voters autopilot will keep.
func sizeAdvice(member daemon.Config) string {
	if size := config.RecoveredSize(member); size > 1 {
		return fmt.Sprintf("Autopilot's target size is now %d voters.\n", size)
	}
	return "Autopilot's target size is now 1, so no other host would vote. Set the number of voters with conclave member resize SIZE.\n"
}

// printRecoveryPlan prints what the new cluster will contain, and what may be missing.
func printRecoveryPlan(w io.Writer, r recovery.Result) {
	fmt.Fprintf(w, "Member %s (%x) of cluster %x has lost its quorum.\n", r.Name, r.OldMember, r.OldCluster)
	switch {
	case r.Diverged:
		fmt.Fprintf(w, "Its log has diverged from that of other members. Its own writes are kept, up to revision %d; those that only the others acknowledged are missing.\n"+
			"So are their revocations, evictions and changes of users: repeat them. Keep their directories, and compare afterwards with:\n"+
			"  conclave snapshot diff OTHER_DIR/member/snap/db --values\n", r.Last)
	case r.Whole:
		fmt.Fprintf(w, "The logs of a majority were compared: no acknowledged write is missing, up to revision %d.\n", r.Last)
	default:
		from := "after that revision"
		if !r.AgreedAt.IsZero() {
			from = "since " + r.AgreedAt.UTC().Format(time.RFC3339Nano)
		}
		fmt.Fprintf(w, "No acknowledged write up to revision %d is missing. Writes %s may be missing; those that this member has, up to revision %d, are kept.\n", r.Agreed, from, r.Last)
		fmt.Fprintln(w, "Revocations, evictions, deleted users, removed login rules and secret rotations from that period may be missing too: repeat them after the recovery.")
	}

	fmt.Fprintf(w, "The new cluster starts at revision %d. All earlier revisions are compacted, which forces clients to resynchronize.\n", r.Revision)
	if r.NewCAs {
		fmt.Fprintln(w, "The peer CA is not valid, so the cluster gets new CAs. All certificates, login rules and the recovery key must be created again.")
	}
	if r.NewCAs && !r.Whole {
		fmt.Fprintln(w, "Warning: to keep every write, pass a copy of each other member's data directory as --survivor.")
	}
	if r.NewerBackups != "" {
		fmt.Fprintf(w, "Warning: the changes that only the backups have are lost: %s.\n", r.NewerBackups)
	}
	if r.BackupsUnchecked != "" {
		fmt.Fprintf(w, "Warning: cannot check whether the backups are newer than this member: %s. If they are, conclave restore loses less.\n", r.BackupsUnchecked)
	}
	if r.CAWarning != "" {
		fmt.Fprintln(w, "Warning:", r.CAWarning)
	}
	if r.Warning != "" {
		fmt.Fprintln(w, r.Warning, "Another survivor may have these values; if there is one, consider recovering from it instead.")
	}
}
