package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// planFlags are the flags that revert and import share.
func planFlags() []cli.Flag {
	return []cli.Flag{
		&cli.Int64Flag{Name: "preview-rev", Usage: "resume or apply an earlier preview: skip keys that changed after this revision (default: the current one)"},
		&cli.StringFlag{Name: "preview-id", Usage: "with --preview-rev: fail unless the differences are still those of the preview that printed this ID"},
		&cli.StringSliceFlag{Name: "kube-encryption-key", Usage: "encryption key that the Kubernetes API server still has although no object uses it, " +
			"as the preview names it, such as aescbc:v1:key1 (repeatable)"},
		decodeFlag(),
		&cli.IntFlag{Name: "limit", Value: 100, Usage: "maximum number of keys to list, or 0 for all; the default does not apply to -w json"},
		&cli.BoolFlag{Name: "dry-run", Usage: "only show the preview"},
		&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"},
	}
}

// planJob previews, confirms and applies the changes of revert or import.
type planJob struct {
	*session.Session
	revert.Options
	cluster  *revert.Cluster
	verb     string            // the name of the command
	key      string            // the key or prefix, as an argument of revert
	id       string            // of the plan
	resume   func() string     // returns the command that continues from the preview
	result   session.Fields    // for JSON
	values   bool              // whether the list has diffs
	notes    io.Writer         // for sentences, which must not mix with JSON
	limit    int               // maximum number of keys to list; 0: unlimited
	listed   int               // keys in the current list, including those beyond the limit
	printed  int               // keys of the current list
	deferred []printing.Report // at most limit keys, which endList prints after the deletions
}

func newPlanJob(c *cli.Context, key string, keys revert.Keys) (*planJob, error) {
	leases, err := leasePolicy(c)
	if err != nil {
		return nil, err
	}

	j := &planJob{verb: c.Command.Name, key: key, result: session.Fields{}, values: c.Bool("values"), notes: c.App.Writer, limit: c.Int("limit")}
	j.Options = revert.Options{Keys: keys, Leases: leases, Preview: c.Int64("preview-rev"), Report: j.list}
	j.EncryptionKeys = c.StringSlice("kube-encryption-key")
	if (c.IsSet("preview-rev") && j.Preview <= 0) || j.limit < 0 {
		return nil, exit.Failf(exit.BadArgs, "--preview-rev must be positive, and --limit must not be negative")
	}

	if session.WantsJSON(c) {
		j.notes = c.App.ErrWriter
		if !c.IsSet("limit") {
			j.limit = 0
		}
	}
	return j, nil
}

// run connects, and applies the plan that preview has described.
func (j *planJob) run(c *cli.Context, preview func(context.Context) (*revert.Plan, error)) error {
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		j.Session = s
		j.cluster = &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}
		plan, err := preview(c.Context)
		if err != nil {
			return err
		}
		defer plan.Close()

		if j.id = plan.ID(); c.IsSet("preview-id") && c.String("preview-id") != j.id {
			return errors.New("nothing was written, because the differences are not those of the preview: the cluster was restored, " +
				"or the files of an import or the snapshot have changed. For a new preview, run the original command again")
		}

		if plan.Already > 0 {
			fmt.Fprintf(j.notes, "Already %sed: %s.\n", j.verb, printing.Count(plan.Already, "key"))
		}
		j.describeSkipped(plan.Skipped)
		j.nameMissing(plan)
		if plan.Writes() == 0 || c.Bool("dry-run") {
			return j.finish(revert.Result{Counts: plan.Counts}, nil)
		}

		if err := session.Confirm(c, j.verb+" "+printing.Count(plan.Writes(), "key")); err != nil {
			return err
		}
		return j.apply(plan)
	})
}

// compare lists the keys that differ from a target.
func (j *planJob) compare(ctx context.Context, target revert.Scan) (plan *revert.Plan, err error) {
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
		return nil, fmt.Errorf("cannot prepare the %s: %w", j.verb, err)
	}
	if err := j.endList(); err != nil {
		plan.Close()
		return nil, err
	}
	return plan, nil
}

// skipAdvice says what the user can do about a skipped key.
var skipAdvice = map[revert.Reason]string{
	revert.Leased:       "Such keys usually belong to a running process, such as the holder of a lock; see --leased-keys.",
	revert.LeaseExpired: "With --leased-keys detach, such keys are written without a lease and never expire.",
	revert.Conflict:     "For a new preview, run the original command again.",
	revert.TooLarge:     "Write such keys with conclave put, or raise that flag on the members.",

	revert.Live: "Change or delete such objects with kubectl; to see an old one, pass --rev to conclave get. " +
		"conclave revert overwrites only a single ConfigMap or Secret that you name without --prefix, and that has the same UID and owners.",
	revert.Controlled:   "Controllers create such objects as needed.",
	revert.OwnerSkipped: "Kubernetes would delete such objects again.",
	revert.OwnerMissing: "Kubernetes would delete such objects. " +
		"Revert the owner's key first, and run the original command again, or create the object with kubectl.",
	revert.AddressTaken: "Traffic would reach the wrong pods. " +
		"Read the Service with conclave snapshot get or conclave get --rev, and create it with kubectl, without its cluster IPs and node ports.",
	revert.ScalesDown: "With whenScaled: Delete, a StatefulSet deletes the claims of the pods beyond its replicas. " +
		"Create it with kubectl, with enough replicas. If you no longer need the data, then scale it down.",
	revert.ClaimReplaced: "The data of the old claim is not back. Check with kubectl get pv that its volume still exists. " +
		"If you need none of the data that the workload has now, delete the workload and the new claim with kubectl, and run the original command again.",
	revert.VolumeWithoutClaim: "Its reclaim policy is not Retain, so Kubernetes would delete its data. " +
		"Bring back the claim and any owner of it first, and run the original command again. If volumes or claims are encrypted, create the volume with kubectl instead.",
	revert.VersionRemoved: "Once that version is removed, the API server can list that kind in no namespace. " +
		"Read the object with conclave snapshot get or conclave get --rev, and apply it with kubectl in a current version.",
	revert.UnknownKey: "Without that key, the API server could list that kind in no namespace.",
	revert.Unchecked: "You may not read its CustomResourceDefinition, the claims or the other Services. " +
		"Run the original command as a user who may read all of the API server's keys.",
}

func (j *planJob) describeSkipped(skipped map[revert.Reason]int64) {
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		fmt.Fprintf(j.notes, "Skipping %s (%s). %s\n", printing.Count(skipped[reason], "key"), reason.Text(), skipAdvice[reason])
	}
}

// list adds a key to the current list. Deletions come first, so that the limit does not hide them. JSON, and a list
// without a limit, which may not fit in memory, stay in the order of the keys.
func (j *planJob) list(c revert.Change) error {
	j.listed++
	deletion := c.After == nil && c.Skipped == ""
	switch {
	case j.limit > 0 && j.printed == j.limit:
	case deletion, j.limit == 0, session.WantsJSON(j.CLI):
		j.printed++
		return j.Print.Report(j.describe(c))
	case len(j.deferred) < j.limit:
		j.deferred = append(j.deferred, j.describe(c))
	}
	return nil
}

func (j *planJob) describe(c revert.Change) printing.Report {
	fields := changeFields(c.Verb(), c, j.values)
	line := c.Verb() + " " + visibleLine(Readable(c.Key))
	if c.Skipped != "" {
		fields["skipped"] = c.Skipped
		line = fmt.Sprintf("skip   %s (%s)", Readable(c.Key), c.Skipped.Text())
	}

	withDiff := j.values && c.Skipped == ""
	if !withDiff {
		c = revert.Change{} // so that a held report does not keep the values
	}
	return printing.Report{Value: fields, Text: func(w io.Writer) error {
		if _, err := fmt.Fprintln(w, line); err != nil || !withDiff {
			return err
		}
		return printDiff(j.CLI, w, c)
	}}
}

func (j *planJob) endList() error {
	for _, report := range j.deferred {
		if j.printed == j.limit {
			break
		}
		j.printed++
		if err := j.Print.Report(report); err != nil {
			return err
		}
	}
	if j.listed > j.printed {
		fmt.Fprintf(j.notes, "... and %d more; --limit 0 lists all\n", j.listed-j.printed)
	}

	j.listed = 0
	j.printed = 0
	j.deferred = nil
	return nil
}

func (j *planJob) apply(plan *revert.Plan) error {
	ctx, stop := session.Interruptible(j.CLI)
	defer stop()

	bar := term.NewProgress(io.Discard, "")
	if plan.Large() {
		fmt.Fprintf(j.notes, "If the %s is interrupted, resume it with:\n  %s\n", j.verb, j.resume())
		bar = term.NewProgress(j.Stderr, "Writing")
		bar.Unit = func(n int64) string { return printing.Count(n, "key") }
	}

	result, err := plan.Apply(ctx, func(done int64) { bar.Update(done, plan.Writes()) })
	bar.Done()
	err = cmp.Or(err, j.endList())

	fmt.Fprintf(j.notes, "Created %d, changed %d and deleted %s.\n", result.Created, result.Changed, printing.Count(result.Deleted, "key"))
	if result.Missed > 0 {
		j.describeSkipped(result.Skipped)
	}
	if ctx.Err() != nil && err != nil {
		err = errors.New("interrupted")
	}

	if result.Writes() > 0 {
		j.remindOfRemedies(plan)
	}

	base := strconv.FormatInt(result.Base, 10)
	wrote := result.Writes() > 0 || result.Already > 0 || result.Uncertain
	switch {
	case plan.Irreversible && wrote:
		fmt.Fprintln(j.notes, "To delete a Kubernetes object again, use kubectl.")
	case result.Uncertain:
		fmt.Fprintf(j.notes, "More keys may have been written. To undo the %s and any later changes to these keys, run:\n  %s\n",
			j.verb, j.revertLine("--to-rev", base))
	case result.Shared || result.Already > 0:
		fmt.Fprintf(j.notes, "To undo the %s, and also what others have written to this prefix since revision %s, run:\n  %s\n",
			j.verb, base, j.undoLine(ctx, result))
	case result.Writes() > 0:
		fmt.Fprintf(j.notes, "To undo the %s, run:\n  %s\n", j.verb, j.undoLine(ctx, result))
	case err != nil:
		return j.finish(result, fmt.Errorf("the %s failed before its first write: %w", j.verb, err))
	}

	if err != nil {
		err = fmt.Errorf("the %s is incomplete: %w\nTo resume it, run:\n  %s", j.verb, err, j.resume())
	}
	return j.finish(result, err)
}

// finish prints the result as JSON if that is selected, and returns the command's error.
func (j *planJob) finish(r revert.Result, failure error) error {
	dryRun := j.CLI.Bool("dry-run")
	if dryRun && r.Writes() > 0 {
		fmt.Fprintf(j.notes, "Nothing has changed. To apply this preview, run:\n  %s\n", j.resume())
	}
	if n := r.Failed(); failure == nil && !dryRun && n > 0 {
		failure = fmt.Errorf("%s could not be %sed", printing.Count(n, "key"), j.verb)
	}

	maps.Copy(j.result, session.Fields{
		"dry_run": dryRun, "complete": failure == nil, "preview_revision": j.Preview, "revision": r.Revision,
		"created": r.Created, "changed": r.Changed, "deleted": r.Deleted, "already_" + j.verb + "ed": r.Already, "skipped_keys": r.Skipped,
	})
	return cmp.Or(failure, session.PrintResult(j.CLI, "", j.result))
}

// undoLine returns the command that undoes a result. It previews that command for its ID, unless ctx has ended.
func (j *planJob) undoLine(ctx context.Context, r revert.Result) string {
	last := max(r.Revision, j.Current)
	flags := []string{"--to-rev", strconv.FormatInt(r.Base, 10), "--preview-rev", strconv.FormatInt(last, 10)}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	undo := revert.Options{Keys: j.Keys, Target: j.cluster.Scan(ctx, j.Keys, r.Base), Preview: last, Leases: revert.SkipLeased}
	undo.Report = func(revert.Change) error { return nil }
	if plan, err := j.cluster.Plan(ctx, undo); err == nil {
		plan.Close()
		flags = append(flags, "--preview-id", plan.ID())
	}
	return j.revertLine(flags...)
}

// revertLine returns the command line that reverts the same keys.
func (j *planJob) revertLine(flags ...string) string {
	if j.Keys.End != "" {
		flags = append(flags, "--prefix")
	}
	return j.commandLine("revert", flags, j.key)
}

// commandLine returns a command to paste. It omits --yes, so that the command shows a preview first.
func (j *planJob) commandLine(verb string, flags []string, args ...string) string {
	words := append([]string{verb}, flags...)
	if j.Leases != revert.SkipLeased {
		words = append(words, "--leased-keys", string(j.Leases))
	}
	for _, key := range j.EncryptionKeys {
		words = append(words, "--kube-encryption-key", key)
	}
	if slices.ContainsFunc(args, func(arg string) bool { return len(arg) > 1 && arg[0] == '-' }) {
		words = append(words, "--")
	}
	return j.Command(append(words, args...)...)
}
