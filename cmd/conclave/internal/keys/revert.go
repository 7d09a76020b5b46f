package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/term"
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
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "revert all keys with this prefix"},
			&cli.StringFlag{Name: "to", Usage: "time to revert to, such as " + timeline.Examples},
			&cli.Int64Flag{Name: "to-rev", Usage: "revision to revert to"},
			&cli.StringFlag{Name: "leased-keys", Value: string(revert.SkipLeased), Usage: "for keys that have or had a lease: skip; include, unless the lease has expired; " +
				"or detach, which is include but writes the keys of expired leases without a lease"},
			&cli.Int64Flag{Name: "preview-rev", Usage: "resume or apply an earlier preview: skip keys that changed after this revision (default: the current one)"},
			&cli.BoolFlag{Name: "values", Usage: "show the values in the preview"},
			&cli.IntFlag{Name: "limit", Value: 100, Usage: "maximum number of keys to list, or 0 for all; the default does not apply to -w json"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the preview"},
			&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"},
		}, backupFlags()...),
		Action: runRevert,
	}
}

// revertJob is one run of revert.
type revertJob struct {
	*session.Session
	revert.Options
	cluster *revert.Cluster
	to      time.Time // zero with --to-rev
	toRev   int64
	byTime  bool      // toRev may mean another state in the cluster, or in another branch of the backups
	notes   io.Writer // for sentences, which must not mix with JSON
	limit   int       // of keys to list; 0: none
	listed  int       // keys in the current list, including those beyond the limit
}

func runRevert(c *cli.Context) (err error) {
	j := &revertJob{toRev: c.Int64("to-rev"), notes: c.App.Writer, limit: c.Int("limit")}
	j.Leases, j.Preview, j.Report = revert.LeasePolicy(c.String("leased-keys")), c.Int64("preview-rev"), j.list
	if j.Keys, err = keyOrPrefix(c); err != nil {
		return err
	}
	switch {
	case c.IsSet("to") == c.IsSet("to-rev"):
		return exit.Failf(exit.BadArgs, "specify either --to TIME or --to-rev REVISION; conclave history shows both for each change")
	case c.IsSet("to-rev") && j.toRev <= 0, c.IsSet("preview-rev") && j.Preview <= 0, j.limit < 0:
		return exit.Failf(exit.BadArgs, "--to-rev and --preview-rev must be positive, and --limit must not be negative")
	case !slices.Contains([]revert.LeasePolicy{revert.SkipLeased, revert.IncludeLeased, revert.DetachLeased}, j.Leases):
		return exit.Failf(exit.BadArgs, "invalid --leased-keys %q: use skip, include or detach", j.Leases)
	}
	if j.to, err = optionalTime(c, "to"); err != nil {
		return err
	}
	if session.WantsJSON(c) {
		if j.notes = c.App.ErrWriter; !c.IsSet("limit") {
			j.limit = 0
		}
	}
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		j.Session, j.cluster = s, &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}
		plan, err := j.preview(c.Context)
		if err != nil {
			return err
		}
		defer plan.Close()
		if plan.Writes() == 0 || c.Bool("dry-run") {
			return j.finish(revert.Result{Counts: plan.Counts}, nil)
		}
		if err := session.Confirm(c, "revert "+printing.Count(plan.Writes(), "key")); err != nil {
			return err
		}
		return j.apply(c.Context, plan)
	})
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
	if own, err := b.inCluster(ctx, target); err != nil {
		return nil, err
	} else if own {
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

func (j *revertJob) compare(ctx context.Context, target revert.Scan) (plan *revert.Plan, err error) {
	if j.Current, err = j.cluster.Revision(ctx, j.Keys); err != nil {
		return nil, err
	}
	if j.Preview == 0 {
		j.Preview = j.Current
	} else if err := j.cluster.Readable(ctx, j.Keys, j.Preview); err != nil {
		return nil, fmt.Errorf("cannot use --preview-rev %d: %w; omit the flag to preview the keys that still differ", j.Preview, err)
	}
	j.Target = target
	if plan, err = j.cluster.Plan(ctx, j.Options); err != nil {
		return nil, fmt.Errorf("cannot compare revisions %d and %d: %w", j.toRev, j.Preview, err)
	}
	return plan, nil
}

func (j *revertJob) preview(ctx context.Context) (*revert.Plan, error) {
	if _, err := j.cluster.Revision(ctx, j.Keys); err != nil { // checks the permission before any download
		return nil, err
	}
	plan, err := j.plan(ctx)
	if err != nil {
		return nil, err
	}
	j.endList()
	if plan.Writes() == 0 {
		fmt.Fprintf(j.notes, "Nothing to write in order to revert to revision %d.\n", j.toRev)
		if !j.CLI.Bool("prefix") && strings.HasSuffix(j.Keys.Key, "/") {
			fmt.Fprintln(j.notes, "To revert the keys below it, add --prefix.")
		}
	} else {
		fmt.Fprintf(j.notes, "Reverting from revision %d to %d would create %d, change %d and delete %s.\n",
			j.Preview, j.toRev, plan.Created, plan.Changed, printing.Count(plan.Deleted, "key"))
	}
	if plan.Already > 0 {
		fmt.Fprintf(j.notes, "Already reverted: %s.\n", printing.Count(plan.Already, "key"))
	}
	j.describeSkipped(plan.Skipped)
	return plan, nil
}

// skipReasons has the text for each reason, and what the user can do.
var skipReasons = map[revert.Reason]struct{ text, advice string }{
	revert.Leased:       {"has or had a lease", "Such keys usually belong to a running process, such as the holder of a lock; see --leased-keys."},
	revert.LeaseExpired: {"its lease has expired", "With --leased-keys detach, such keys are written without a lease and never expire."},
	revert.Conflict:     {"changed after the preview", "For a new preview, run the command without --preview-rev."},
	revert.TooLarge:     {"exceeds --max-request-bytes", "Read such keys with conclave get, and write them with conclave put."},
}

func (j *revertJob) describeSkipped(skipped map[revert.Reason]int64) {
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		r := skipReasons[reason]
		fmt.Fprintf(j.notes, "Skipping %s (%s). %s\n", printing.Count(skipped[reason], "key"), r.text, r.advice)
	}
}

// list prints one key.
func (j *revertJob) list(c revert.Change) error {
	if j.listed++; j.limit > 0 && j.listed > j.limit {
		return nil
	}
	verb, values := "change", j.CLI.Bool("values")
	if c.Before == nil {
		verb = "create"
	} else if c.After == nil {
		verb = "delete"
	}
	fields, line := changeFields(verb, c, values), verb+" "+Readable(c.Key)
	if c.Skipped != "" {
		fields["skipped"], line = c.Skipped, fmt.Sprintf("skip   %s (%s)", Readable(c.Key), skipReasons[c.Skipped].text)
	}
	return j.Print.Report(printing.Report{Value: fields, Text: func(w io.Writer) error {
		if _, err := fmt.Fprintln(w, line); err != nil || !values || c.Skipped != "" {
			return err
		}
		return printDiff(w, c)
	}})
}

func (j *revertJob) endList() {
	if j.limit > 0 && j.listed > j.limit {
		fmt.Fprintf(j.notes, "... and %d more; --limit 0 lists all\n", j.listed-j.limit)
	}
	j.listed = 0
}

func (j *revertJob) apply(ctx context.Context, plan *revert.Plan) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	bar := term.NewProgress(io.Discard, "")
	if plan.Writes() > revert.StepKeys {
		fmt.Fprintf(j.notes, "If the revert is interrupted, resume it with the same connection flags:\n  %s\n", j.resumeCommand())
		bar = term.NewProgress(j.Stderr, "Reverting")
		bar.Unit = func(n int64) string { return printing.Count(n, "key") }
	}
	result, err := plan.Apply(ctx, func(done int64) { bar.Update(done, plan.Writes()) })
	bar.Done()
	j.endList()
	fmt.Fprintf(j.notes, "Created %d, changed %d and deleted %s.\n", result.Created, result.Changed, printing.Count(result.Deleted, "key"))
	if result.Missed > 0 {
		j.describeSkipped(result.Skipped)
	}
	if result.Writes()+result.Already > 0 || err != nil {
		fmt.Fprintf(j.notes, "To undo the revert and any later changes to these keys, run with the same connection flags:\n  %s\n", j.command("--to-rev", strconv.FormatInt(j.Preview, 10)))
	}
	if ctx.Err() != nil && err != nil {
		err = errors.New("interrupted")
	}
	if err != nil {
		err = fmt.Errorf("the revert is incomplete: %w\nTo resume it, run with the same connection flags:\n  %s", err, j.resumeCommand())
	}
	return j.finish(result, err)
}

// finish prints the result as JSON if that is selected, and returns the command's error.
func (j *revertJob) finish(r revert.Result, failure error) error {
	dryRun := j.CLI.Bool("dry-run")
	if dryRun && r.Writes() > 0 {
		fmt.Fprintf(j.notes, "Nothing has changed. To apply this preview, run with the same connection flags:\n  %s\n", j.resumeCommand())
	}
	if n := r.Skipped[revert.Conflict] + r.Skipped[revert.TooLarge]; failure == nil && !dryRun && n > 0 {
		failure = fmt.Errorf("%s could not be reverted", printing.Count(n, "key"))
	}
	return cmp.Or(failure, session.PrintResult(j.CLI, "", session.Fields{
		"dry_run": dryRun, "complete": failure == nil, "target_revision": j.toRev, "preview_revision": j.Preview, "revision": r.Revision,
		"created": r.Created, "changed": r.Changed, "deleted": r.Deleted, "already_reverted": r.Already, "skipped_keys": r.Skipped,
	}))
}

func (j *revertJob) resumeCommand() string {
	flags := []string{"--to-rev", strconv.FormatInt(j.toRev, 10), "--preview-rev", strconv.FormatInt(j.Preview, 10)}
	if j.byTime {
		flags[0], flags[1] = "--to", j.to.UTC().Format(time.RFC3339)
	}
	for _, f := range backupFlags() {
		if name := f.Names()[0]; j.CLI.IsSet(name) {
			flags = append(flags, "--"+name, j.CLI.String(name))
		}
	}
	return j.command(flags...)
}

// command returns the command line that reverts the same keys with other flags. It omits --yes, so that it
// shows a preview first.
func (j *revertJob) command(flags ...string) string {
	words := append([]string{"conclave", "revert"}, flags...)
	if j.Leases != revert.SkipLeased {
		words = append(words, "--leased-keys", string(j.Leases))
	}
	if j.CLI.Bool("prefix") {
		words = append(words, "--prefix")
	}
	key := j.CLI.Args().First()
	if strings.HasPrefix(key, "-") {
		words = append(words, "--")
	}
	words = append(words, key)
	for i, word := range words {
		words[i] = term.ShellQuote(word)
	}
	return strings.Join(words, " ")
}
