package keys

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/backup/segment"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/client/revert"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func revertCommand() *cli.Command {
	return &cli.Command{
		Name:      "revert",
		Usage:     "Revert keys to an earlier time",
		ArgsUsage: "<key>",
		Description: "Shows which keys it would create, change and delete, asks for confirmation, and then writes new revisions, in\n" +
			"transactions of up to 128 keys. A key that changes after the preview is skipped, and the exit code is then 1.\n" +
			"The command prints how to undo the revert, and how to resume it if it is interrupted.",
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "revert all keys with this prefix"},
			&cli.StringFlag{Name: "to", Usage: "time to revert to, such as " + timeline.Examples},
			&cli.Int64Flag{Name: "to-rev", Usage: "revision to revert to"},
			&cli.StringFlag{Name: "leased-keys", Value: string(revert.SkipLeased), Usage: "for keys that have or had a lease: skip; include, unless the lease has expired; " +
				"or detach, which is include but writes the keys of expired leases without a lease"},
			&cli.BoolFlag{Name: "values", Usage: "show the values in the preview"},
		}, planFlags(), backupFlags()),
		Action: runRevert,
	}
}

// revertJob is one run of revert.
type revertJob struct {
	*planJob
	to      time.Time // zero with --to-rev
	toRev   int64
	byTime  bool   // toRev may mean another state in the cluster, or in another branch of the backups
	sibling []byte // the first key to write that has the prefix, but is not below it
}

func runRevert(c *cli.Context) error {
	j := &revertJob{toRev: c.Int64("to-rev")}
	keys, err := keyOrPrefix(c)
	switch {
	case err != nil:
		return err
	case c.IsSet("to") == c.IsSet("to-rev"):
		return exit.Failf(exit.BadArgs, "specify either --to TIME or --to-rev REVISION; conclave history shows both for each change")
	case c.IsSet("to-rev") && j.toRev <= 0:
		return exit.Failf(exit.BadArgs, "--to-rev must be positive")
	}

	if j.to, err = optionalTime(c, "to"); err != nil {
		return err
	}
	if j.planJob, err = newPlanJob(c, c.Args().First(), keys); err != nil {
		return err
	}

	j.resume = j.resumeCommand
	j.noteSiblings()
	return j.run(c, j.preview)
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

// plan compares the keys with those of the target, which is in the cluster or else in the backups.
func (j *revertJob) plan(ctx context.Context) (plan *revert.Plan, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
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
			return nil, suggestBackups(err)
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
		return nil, err
	}

	j.result["target_revision"] = j.toRev
	if j.sibling != nil {
		session.Warn(j.CLI, fmt.Sprintf("the prefix %q also includes keys such as %q; to exclude them, use %q", j.key, j.sibling, j.key+"/"))
	}

	if plan.Writes() == 0 {
		fmt.Fprintf(j.notes, "Nothing to write in order to revert to revision %d.\n", j.toRev)
		if !j.CLI.Bool("prefix") && strings.HasSuffix(j.Keys.Key, "/") {
			fmt.Fprintln(j.notes, "To revert the keys below it, add --prefix.")
		}
	} else {
		fmt.Fprintf(j.notes, "Reverting from revision %d to %d would create %d, change %d and delete %s.\n",
			j.Preview, j.toRev, plan.Created, plan.Changed, printing.Count(plan.Deleted, "key"))
	}
	return plan, nil
}

func (j *revertJob) resumeCommand() string {
	flags := []string{"--to-rev", strconv.FormatInt(j.toRev, 10), "--preview-rev", strconv.FormatInt(j.Preview, 10), "--preview-id", j.id}
	if j.byTime {
		flags[0], flags[1] = "--to", j.to.UTC().Format(time.RFC3339)
	}
	for _, f := range backupFlags() {
		if name := f.Names()[0]; j.CLI.IsSet(name) {
			flags = append(flags, "--"+name, j.CLI.String(name))
		}
	}
	return j.revertLine(flags...)
}
