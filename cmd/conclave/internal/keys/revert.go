package keys

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func revertCommand(openSnapshot SnapshotOpener) *cli.Command {
	return &cli.Command{
		Name:      "revert",
		Usage:     "Revert keys to an earlier time or to a snapshot",
		ArgsUsage: "<key>",
		Description: "Shows which keys it would create, change and delete, asks for confirmation, and then writes new revisions, in\n" +
			"transactions of up to 128 keys. A key that changes after the preview is skipped, and the exit code is then 1.\n" +
			"The command prints how to undo the revert, and how to resume it if it is interrupted.\n" +
			"In Kubernetes, it brings back deleted objects, never deletes one, and overwrites only a single ConfigMap or Secret. See docs/undo.md.",
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "revert all keys with this prefix"},
			&cli.StringFlag{Name: "to", Usage: "time to revert to, such as " + timeline.Examples},
			&cli.Int64Flag{Name: "to-rev", Usage: "revision to revert to"},
			&cli.StringFlag{Name: "to-snapshot", Usage: "snapshot to revert to: a file of conclave or etcd, or a backup location"},
			&cli.BoolFlag{Name: "only-deleted", Usage: "only bring back the keys that were deleted since, all of them; never change or delete a key"},
			&cli.StringFlag{Name: "kube-namespace", Usage: "with --prefix /registry/ and --only-deleted: bring back this Kubernetes namespace and its objects, owners first"},
			&cli.StringFlag{Name: "leased-keys", Value: string(revert.SkipLeased), Usage: "for keys that have or had a lease: skip; include, unless the lease has expired; " +
				"or detach, which is include but writes the keys of expired leases without a lease"},
			&cli.BoolFlag{Name: "values", Usage: "show the values in the preview"},
		}, planFlags(), backupFlags()),
		Action: func(c *cli.Context) error { return runRevert(c, openSnapshot) },
	}
}

// revertJob is one run of revert.
type revertJob struct {
	*planJob
	to      time.Time // zero with --to-rev
	toRev   int64
	byTime  bool   // toRev may mean another state in the cluster, or in another branch of the backups
	sibling []byte // the first key to write that has the prefix, but is not below it

	snapshot     string // empty without --to-snapshot
	openSnapshot SnapshotOpener
}

func runRevert(c *cli.Context, openSnapshot SnapshotOpener) error {
	j := &revertJob{toRev: c.Int64("to-rev"), snapshot: c.String("to-snapshot"), openSnapshot: openSnapshot}
	keys, err := selectionOf(c).KeyOrPrefix()
	if err != nil {
		return err
	}
	if err := checkTarget(c); err != nil {
		return err
	}
	if err := checkUnseen(c); err != nil {
		return err
	}

	if j.to, err = optionalTime(c, "to"); err != nil {
		return err
	}
	if j.planJob, err = newPlanJob(c, c.Args().First(), keys); err != nil {
		return err
	}
	if j.Namespace, err = kubeNamespace(c); err != nil {
		return err
	}

	j.OnlyDeleted = c.Bool("only-deleted")
	j.resume = j.resumeCommand
	j.noteSiblings()
	return j.run(c, j.preview)
}

// checkTarget requires exactly one target.
func checkTarget(c *cli.Context) error {
	targets := slices.DeleteFunc([]string{"to", "to-rev", "to-snapshot"}, func(name string) bool { return !c.IsSet(name) })
	switch {
	case len(targets) != 1:
		return exit.Failf(exit.BadArgs, "specify either --to TIME, --to-rev REVISION or --to-snapshot FILE; conclave history shows the time and revision of each change")
	case c.IsSet("to-rev") && c.Int64("to-rev") <= 0:
		return exit.Failf(exit.BadArgs, "--to-rev must be positive")
	case c.IsSet("to-snapshot") && c.String("to-snapshot") == "":
		return exit.Failf(exit.BadArgs, "--to-snapshot must not be empty")
	case c.IsSet("to-snapshot") && c.IsSet("backup-from"):
		return exit.Failf(exit.BadArgs, "--backup-from requires --to or --to-rev; --to-snapshot also accepts a backup location")
	}
	return nil
}

// checkUnseen refuses to overwrite all keys if nobody sees a preview first.
func checkUnseen(c *cli.Context) error {
	previewed := !c.Bool("yes") || c.Bool("dry-run") || c.IsSet("preview-rev")
	if c.Args().First() != "" || previewed || c.Bool("only-deleted") {
		return nil
	}
	return exit.With(exit.BadArgs, problem.New("all-keys", "nothing was reverted: the prefix is empty, which selects all keys").With(
		problem.Do("specify a prefix, and check for an unset variable"),
		problem.Do("to revert all keys, add --dry-run, and then run the command that it prints with --yes"),
	))
}

// noteSiblings makes the preview look for a key such as /shop-eu/a, which the prefix /shop includes.
func (j *revertJob) noteSiblings() {
	prefix := j.key
	list := j.Report
	if prefix == "" || strings.ContainsAny(prefix[len(prefix)-1:], "/-_.:") {
		return
	}
	j.Report = func(c revert.Change) error {
		isSibling := len(c.Key) > len(prefix) && c.Key[len(prefix)] != '/'
		if isSibling && c.Skipped == "" && j.sibling == nil {
			j.sibling = slices.Clone(c.Key)
		}
		return list(c)
	}
}

// plan compares the keys with those of the target, which is a snapshot, or in the cluster, or else in the backups.
func (j *revertJob) plan(ctx context.Context) (plan *revert.Plan, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if j.snapshot != "" {
		return j.planSnapshot(ctx)
	}

	b, err := findBackups(j.Session, j.cluster.Client)
	if err != nil {
		return nil, err
	}

	target := segment.Target{Time: j.to, Revision: j.toRev}
	if inCluster, err := b.inCluster(ctx, target); err != nil {
		return nil, err
	} else if inCluster {
		if err = j.findTarget(client.Timeline(j.cluster.Client)); err == nil {
			if err = j.cluster.Readable(ctx, j.Keys, j.toRev); err == nil {
				return j.compare(ctx, j.cluster.Scan(ctx, j.Keys, j.toRev))
			}
			err = fmt.Errorf("cannot read revision %d: %w", j.toRev, err)
		}
		if b == nil || !isCompacted(err) {
			return nil, suggestSnapshot(suggestBackups(err))
		}
	}

	err = b.withState(j.CLI, target, func(state *revert.State) (err error) {
		j.byTime = !j.to.IsZero() && b.Branched()
		if err = j.findTarget(state.Lookup); err == nil {
			plan, err = j.compare(ctx, state.Scan(j.Keys, j.toRev))
		}
		return err
	})
	return plan, err
}

// findTarget sets the target revision, if it was specified as a time.
func (j *revertJob) findTarget(lookup client.Lookup) (err error) {
	if !j.to.IsZero() {
		ctx, cancel := j.Timeout()
		defer cancel()
		j.toRev, err = j.RevisionAt(ctx, lookup, j.to)
	}
	return err
}

func (j *revertJob) preview(ctx context.Context) (*revert.Plan, error) {
	if _, err := j.cluster.Revision(ctx, j.Keys); err != nil { // checks the permission before any download
		return nil, err
	}
	plan, err := j.plan(ctx)
	if err != nil {
		return nil, explainNamespace(err, j.Namespace)
	}

	j.result["target_revision"] = j.toRev
	if j.sibling != nil {
		session.Warn(j.CLI, fmt.Sprintf("the prefix %q also includes keys such as %q; to exclude them, use %q", j.key, j.sibling, j.key+"/"))
	}

	j.warnKubernetes(plan)

	target := strconv.FormatInt(j.toRev, 10)
	if j.snapshot != "" {
		target += " of the snapshot"
	}
	if plan.Writes() == 0 {
		fmt.Fprintf(j.notes, "Nothing to write in order to revert to revision %s.\n", target)
		if !j.CLI.Bool("prefix") && strings.HasSuffix(j.Keys.Key, "/") {
			fmt.Fprintln(j.notes, "To revert the keys below it, add --prefix.")
		}
	} else {
		fmt.Fprintf(j.notes, "Reverting from revision %d to %s would create %d, change %d and delete %s.\n",
			j.Preview, target, plan.Created, plan.Changed, printing.Count(plan.Deleted, "key"))
	}

	if j.OnlyDeleted {
		j.result["kept"] = plan.Kept
	}
	if plan.Kept > 0 {
		fmt.Fprintf(j.notes, "Keeping %s that changed or appeared since then, because of --only-deleted.\n", printing.Count(plan.Kept, "key"))
	}
	return plan, nil
}

func (j *revertJob) resumeCommand() string {
	flags := []string{"--to-rev", strconv.FormatInt(j.toRev, 10), "--preview-rev", strconv.FormatInt(j.Preview, 10), "--preview-id", j.id}
	if j.byTime {
		flags[0], flags[1] = "--to", j.to.UTC().Format(time.RFC3339)
	}
	if j.snapshot != "" {
		flags[0], flags[1] = "--to-snapshot", j.snapshot
	}
	if j.OnlyDeleted {
		flags = append(flags, "--only-deleted")
	}
	if j.Namespace != "" {
		flags = append(flags, "--kube-namespace", j.Namespace)
	}

	for _, f := range backupFlags() {
		if name := f.Names()[0]; j.CLI.IsSet(name) {
			flags = append(flags, "--"+name, j.CLI.String(name))
		}
	}
	return j.revertLine(flags...)
}
