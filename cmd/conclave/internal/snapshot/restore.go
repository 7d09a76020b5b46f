package snapshot

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func snapshotRestoreCommand() *cli.Command {
	const url = "http://localhost:2380"
	return &cli.Command{
		Name:      "restore",
		Usage:     "Restore a snapshot into a data directory for a new cluster",
		ArgsUsage: "<filename or --backup-to location>",
		Description: "Run this command for each initial member of the new cluster, with the same snapshot and --initial-cluster, then start\n" +
			"the members with their data directories. It accepts snapshots saved by conclave, or by etcdctl or etcd 3.4 to 3.7, and,\n" +
			"with --skip-hash-check, a database file (DIR/member/snap/db). Keys, leases, users and roles are kept, and the membership\n" +
			"is replaced. From a location with continuous backup, it also replays the changes after the snapshot.\n" +
			"The revision is raised by 1000000000 and the history is compacted, so that clients read again, unless you pass\n" +
			"--bump-revision 0. As etcdutl or etcdctl, the command keeps the revision and the history of a snapshot by default.\n" +
			"To restore a cluster on its own hosts, conclave restore is simpler.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data-dir", Usage: "data directory to create; it must be empty if it exists (default: NAME.conclave; as etcdutl or etcdctl, NAME.etcd)"},
			&cli.StringFlag{Name: "wal-dir", Usage: "WAL directory to create, if it is outside --data-dir; start the member with the same value"},
			&cli.StringFlag{Name: "name", Value: "default", Usage: "name of this member"},
			&cli.StringFlag{Name: "initial-cluster", Usage: "initial members of the new cluster, as name=url,... (default: NAME=" + url + ")"},
			&cli.StringFlag{Name: "initial-cluster-token", Value: "etcd-cluster", Usage: "token that distinguishes the new cluster from others with the same URLs"},
			&cli.StringFlag{Name: "initial-advertise-peer-urls", Value: url, Usage: "peer URLs of this member, as in --initial-cluster"},
			&cli.StringFlag{Name: "restore-to", Aliases: []string{"at"}, Usage: "with a backup location: restore the state at this time; use the same absolute time on all hosts (default: the newest state)"},
			&cli.StringFlag{Name: "restore-incarnation", Usage: "with a backup location: incarnation to restore, as snapshot list shows it; required if no cluster in the backups continues all others"},
			&cli.BoolFlag{Name: "restore-copy", Usage: "with a backup location: restore a copy, as for a drill, which never counts as the successor of the original; give it a --backup-to of its own"},
			&cli.BoolFlag{Name: "dry-run", Usage: "with a backup location: verify the backups, and show what would be restored and what would be lost"},
			&cli.BoolFlag{Name: "keep-cas", Usage: "keep the built-in CAs, so that client certificates stay valid; undoes revocations after the backup (default: create new CAs)"},
			&cli.StringFlag{Name: "revocations-from", Usage: "with --keep-cas: take the revocations, CAs and secret from this newer snapshot, or data directory of a stopped member"},
			&cli.StringFlag{Name: "crl-file", Usage: "with --keep-cas: also revoke the certificates in this output of conclave cert crl"},
			&cli.BoolFlag{Name: "skip-hash-check", Usage: "accept a file with a missing or wrong checksum"},
			&cli.Uint64Flag{Name: "bump-revision", Usage: "increase the latest revision by this amount, with --mark-compacted; 0 keeps the history, so resumed watches can miss changes (default: 1000000000; as etcdutl or etcdctl, 0)"},
			&cli.BoolFlag{Name: "mark-compacted", Usage: "mark the latest revision as compacted; requires --bump-revision"},
			&cli.Uint64Flag{Name: "initial-memory-map-size", Usage: "ignored; accepted for compatibility with etcdutl"},
		}, snapshotFlags()...),
		Action: session.Args(1, "snapshot restore requires exactly one argument", runSnapshotRestore),
	}
}

func runSnapshotRestore(c *cli.Context) error {
	if (c.Uint64("bump-revision") > 0) != c.Bool("mark-compacted") {
		return exit.Failf(exit.BadArgs, "--bump-revision and --mark-compacted must be used together")
	}
	for _, flag := range []string{"discovery-srv", "discovery-dns"} {
		if c.String(flag) != "" && c.String("initial-cluster") == "" {
			return exit.Failf(exit.BadArgs, "snapshot restore does not look up --%s, and would restore a single member at localhost\n"+
				"Specify the members with --initial-cluster, and this one with --name and --initial-advertise-peer-urls.", flag)
		}
	}
	if err := branch.CheckSelector(c.String("restore-incarnation")); err != nil {
		return err
	}

	dataDir, err := restoreTarget(c)
	if err != nil {
		return err
	}

	name := c.String("name")
	cfg := datadir.RestoreConfig{
		DataDir:        dataDir,
		WalDir:         c.String("wal-dir"),
		Name:           name,
		InitialCluster: cmp.Or(c.String("initial-cluster"), name+"=http://localhost:2380"),
		Token:          c.String("initial-cluster-token"),
		PeerURLs:       c.String("initial-advertise-peer-urls"),
		SkipHash:       c.Bool("skip-hash-check"),
		Bump:           revisionBump(c, false),
		NewCAs:         !c.Bool("keep-cas"),
		Log:            zerolog.Nop(),
		Warn:           func(text string) { session.Warn(c, text) },
	}

	release, err := revocationSources(c, &cfg)
	if err != nil {
		return err
	}
	defer release()

	from, err := findSource(c, c.Args().First())
	if err != nil {
		return err
	}
	if cfg.Backup, err = planRestore(c, from); err != nil {
		return err
	}

	if c.Bool("dry-run") {
		return previewRestore(c, cfg)
	}
	if cfg.Backup == nil {
		path, done, err := from.openForRestore(c)
		if err != nil {
			return err
		}
		defer done()
		cfg.Snapshot = path
	}
	return restoreAndReport(c, cfg)
}

// revisionBump returns by how much the revision is raised. Clients may have seen revisions after the backup, and would miss
// changes that get those revisions again. The amount depends on no host's data, so that all hosts build the same state.
//
// etcd's tools raise it only on request, but cannot replay segments or select a branch, which beyondEtcd reports.
func revisionBump(c *cli.Context, beyondEtcd bool) uint64 {
	requested := c.Uint64("bump-revision")
	isConclave := c.App.Name == cmdline.Conclave
	declinesCompaction := c.IsSet("mark-compacted") && !c.Bool("mark-compacted")

	switch {
	case requested > 0:
		return requested
	case isConclave && c.IsSet("bump-revision"):
		return 0
	case beyondEtcd, isConclave && !declinesCompaction:
		return branch.RevisionBump
	}
	return 0
}

// restoreTarget returns the data directory to create. A dry run needs none.
func restoreTarget(c *cli.Context) (string, error) {
	dataDir := c.String("data-dir")
	name := c.String("name")
	switch {
	case dataDir != "" || c.Bool("dry-run"):
		return dataDir, nil
	case strings.ContainsAny(name, `/\`):
		return "", exit.Failf(exit.BadArgs, "--name %q is not a valid directory name: specify --data-dir", name)
	}
	return settings.RestoreDirectory(name, cmdline.DefaultsOf(c.App.Name))
}

func restoreAndReport(c *cli.Context, cfg datadir.RestoreConfig) error {
	p := term.NewProgress(c.App.ErrWriter, "restoring")
	cfg.Progress = p.Update
	daemon.KeepFilesPrivate()
	r, err := datadir.Restore(cfg)
	p.Done()
	if err != nil {
		return err
	}

	if r.Backup != nil {
		printRestoreResult(c, *r.Backup)
	}
	fmt.Fprintf(session.NotesWriter(c), "Snapshot restored to %s: member %x of cluster %x, revision %d, %d keys\n", cfg.DataDir, r.MemberID, r.ClusterID, r.Revision, r.Keys)
	if r.Warning != "" {
		session.Warn(c, r.Warning)
	}
	if c.String("data-dir") == "" {
		for _, hidden := range settings.HiddenDirectories(cfg.Name, cfg.DataDir) {
			session.Warn(c, fmt.Sprintf("%s holds a member, but without --data-dir, conclave now starts from the snapshot in %s. "+
				"If this restore was a trial, move %[2]s away", hidden, cfg.DataDir))
		}
	}

	printInvalidated(session.NotesWriter(c), r.Ended())
	printKeptCAs(c, cfg, r.CAs)
	return session.PrintTextOrJSON(c, "", session.Fields{
		"data_dir": cfg.DataDir, "member_id": printing.ID(r.MemberID), "cluster_id": printing.ID(r.ClusterID), "revision": r.Revision, "keys": r.Keys,
	})
}

// printInvalidated lists the holders of certificates that the new cluster will reject.
func printInvalidated(w io.Writer, list []*conclavepb.Issued) {
	var names []string
	for _, issued := range list {
		if issued.GetNotAfter() > time.Now().Unix() && !slices.Contains(names, issued.GetSubject()) {
			names = append(names, issued.GetSubject())
		}
	}
	if len(names) == 0 {
		return
	}

	slices.Sort(names)
	more := ""
	if n := len(names) - maxNamed; n > 0 {
		names = names[:maxNamed]
		more = fmt.Sprintf(" and %d more", n)
	}
	fmt.Fprintf(w, "The new cluster creates its own CAs, and has no login rules. Issue new certificates (conclave cert issue) for these holders, or restore with --keep-cas: %s%s\n", strings.Join(names, ", "), more)
}

// maxNamed is the maximum number of names in a message.
const maxNamed = 20
