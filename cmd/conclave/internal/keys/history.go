package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func historyCommand() *cli.Command {
	return &cli.Command{
		Name:      "history",
		Usage:     "Show when keys changed, and how",
		ArgsUsage: "<key>",
		Description: "Lists each change with its time, its revision and a diff of the value, oldest first. By default, it begins at the last\n" +
			"compaction, or with --backup-from at the start of the backups. With -w json, each change is one line with its values.\n" +
			"History does not record who made a change; `conclave audit search` shows that.",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "show all keys with this prefix"},
			&cli.StringFlag{Name: "since", Usage: "show the changes after this time, such as " + timeline.Examples},
			&cli.Int64Flag{Name: "rev", Usage: "revision to start at"},
			&cli.StringFlag{Name: "until", Usage: "show the changes up to this time"},
			&cli.IntFlag{Name: "limit", Usage: "show only this many of the newest changes, or 0 for all"},
			&cli.BoolFlag{Name: "keys-only", Usage: "omit the values"},
			decodeFlag(),
		}, backupFlags()...),
		Action: runHistory,
	}
}

// optionalTime parses a flag, and returns the zero time if it is not set.
func optionalTime(c *cli.Context, flag string) (time.Time, error) {
	if !c.IsSet(flag) {
		return time.Time{}, nil
	}
	return session.ParseTime(c.String(flag))
}

// historyJob is one run of history.
type historyJob struct {
	*session.Session
	cluster      *revert.Cluster
	keys         revert.Keys
	since, until time.Time // may be zero
	found        int
	newest       []timedEvent // with --limit: the changes to print at the end
}

// A timedEvent is one change. at is zero if its time is unknown.
type timedEvent struct {
	at    time.Time
	event *mvccpb.Event
}

func runHistory(c *cli.Context) (err error) {
	j := &historyJob{}
	if j.keys, err = selectionOf(c).KeyOrPrefix(); err != nil {
		return err
	}
	if j.since, err = optionalTime(c, "since"); err != nil {
		return err
	}
	if j.until, err = optionalTime(c, "until"); err != nil {
		return err
	}

	switch {
	case c.IsSet("rev") && (c.IsSet("since") || c.Int64("rev") <= 0):
		return exit.Failf(exit.BadArgs, "--rev must be positive, and cannot be combined with --since")
	case c.Int("limit") < 0:
		return exit.Failf(exit.BadArgs, "--limit must not be negative")
	case c.IsSet("until") && j.until.Before(j.since):
		return exit.Failf(exit.BadArgs, "--until is before --since")
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		j.Session = s
		j.cluster = &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}
		b, err := findBackups(s, cl)
		if b != nil {
			err = j.runWithBackups(b)
		} else if err == nil {
			err = suggestBackups(j.run())
		}
		if err != nil {
			return err
		}
		return j.finish()
	})
}

// finish prints the changes that --limit has held back.
func (j *historyJob) finish() error {
	if j.found == 0 {
		fmt.Fprintln(j.Stderr, "No changes found.")
	} else if n := len(j.newest); n > 0 && n < j.found {
		fmt.Fprintf(j.Stderr, "Showing the newest %d of %d changes.\n", n, j.found)
	}
	for _, e := range j.newest {
		if err := j.printEvent(e.at, e.event); err != nil {
			return err
		}
	}
	return nil
}

// runWithBackups prints from the backups what the cluster has compacted or never had, and the rest from the cluster.
func (j *historyJob) runWithBackups(b *backups) error {
	after := revert.Beginning
	upTo := segment.Target{Time: j.until}
	if rev := j.CLI.Int64("rev"); rev > 0 {
		after = segment.Target{Revision: max(rev-1, 1)} // revision 1 is the empty store
	} else if !j.since.IsZero() {
		after.Time = j.since
	}

	startInCluster, err := b.InCluster(j.CLI.Context, after)
	if err != nil {
		return err
	}
	endInCluster, err := b.InCluster(j.CLI.Context, upTo)
	if err != nil {
		return err
	}

	ctx, cancel := j.Timeout()
	defer cancel()
	retained, err := client.Timeline(j.cluster.Client)(ctx, &conclavepb.LookupRequest{})
	if err != nil {
		return err
	}

	compacted := retained.GetCompactRevision()
	inTimeline := func(t time.Time) bool {
		return retained.GetEarliestTime() != 0 && t.Unix() >= retained.GetEarliestTime()
	}
	uncompacted := compacted == 0 || j.CLI.Int64("rev") > compacted || inTimeline(j.since)
	if startInCluster && endInCluster && uncompacted {
		return j.run()
	}

	// If the cluster has the end of the period, read the backups only up to its compaction.
	last := int64(0) // the last revision to read from the cluster; 0: none
	if endInCluster && (j.until.IsZero() || inTimeline(j.until)) {
		upTo = segment.Target{Revision: max(compacted, 1)}
		if last, err = j.lastRevision(ctx); err != nil {
			return err
		}
	}

	var fork revert.Fork
	err = b.withTempDir(func() (err error) {
		fork, err = b.History(j.CLI.Context, j.keys, after, upTo, j.addEvent)
		return err
	})
	if errors.Is(err, revert.ErrNoChanges) && last > 0 {
		fmt.Fprintf(j.Stderr, "Warning: %v\n", err)
		if compacted > 0 && !inTimeline(j.since) {
			j.since = time.Time{}
		}
		return j.run()
	} else if err != nil || last == 0 {
		return err
	}
	return j.runAfter(fork, compacted, last)
}

// runAfter prints the changes of the cluster that it has neither compacted nor inherited.
func (j *historyJob) runAfter(fork revert.Fork, compacted, last int64) error {
	if !fork.ParentEnd.IsZero() {
		ctx, cancel := j.Timeout()
		defer cancel()
		found, err := client.Timeline(j.cluster.Client)(ctx, &conclavepb.LookupRequest{Time: fork.ParentEnd.Unix()})
		if err != nil {
			return err
		} else if found.GetRevision() > 0 {
			fork.Revision = min(fork.Revision, found.GetRevision())
		}
	}
	return j.cluster.History(j.CLI.Context, j.keys, max(compacted, fork.Revision)+1, last, j.printEvents)
}

// run prints the changes that the cluster has.
func (j *historyJob) run() error {
	first, last, err := j.revisions()
	if err != nil {
		return err
	}
	err = j.cluster.History(j.CLI.Context, j.keys, max(first, 1), last, j.printEvents)
	compacted, ok := errors.AsType[*revert.CompactedError](err)
	if !ok || first > 0 || j.found > 0 {
		return err
	}

	// No start was requested, and nothing was found yet: start again at the compaction.
	fmt.Fprintf(j.Stderr, "The history before revision %d has been compacted.\n", compacted.Revision)
	if j.keys.End == "" { // a compaction keeps the change that gave the key its value
		if err := j.printRetained(compacted.Revision); err != nil {
			return err
		}
	}
	return j.cluster.History(j.CLI.Context, j.keys, compacted.Revision, last, j.printEvents)
}

// revisions returns the range to show. first is 0 for all that is available.
func (j *historyJob) revisions() (first, last int64, err error) {
	ctx, cancel := j.Timeout()
	defer cancel()
	lookup := client.Timeline(j.cluster.Client)
	if last, err = j.lastRevision(ctx); err != nil {
		return 0, 0, err
	}

	if first = j.CLI.Int64("rev"); first > last {
		return 0, 0, fmt.Errorf("--rev %d is after the last revision, %d", first, last)
	}
	if j.since.IsZero() {
		return first, last, nil
	}

	first, err = j.RevisionAt(ctx, lookup, j.since)
	if errors.Is(err, timeline.ErrTooEarly) {
		if resp, err := lookup(ctx, &conclavepb.LookupRequest{}); err == nil && resp.GetCompactRevision() == 0 {
			return 1, last, nil // nothing is missing: the cluster or its record of times is younger
		}
	}
	return first + 1, last, err
}

// lastRevision returns the revision of --until, or else the current one.
func (j *historyJob) lastRevision(ctx context.Context) (int64, error) {
	current, err := j.cluster.Revision(ctx, j.keys)
	if err != nil || j.until.IsZero() {
		return current, err
	}
	return j.RevisionAt(ctx, client.Timeline(j.cluster.Client), j.until)
}

// printRetained prints the last change before a compaction.
func (j *historyJob) printRetained(compacted int64) error {
	ctx, cancel := j.Timeout()
	defer cancel()
	resp, err := j.cluster.Client.Get(ctx, j.keys.Key, clientv3.WithRev(compacted))
	if err != nil || len(resp.Kvs) == 0 || resp.Kvs[0].ModRevision == compacted {
		return err
	}
	return j.printEvents([]*mvccpb.Event{{Kv: resp.Kvs[0]}})
}

// printEvents prints events of the cluster.
func (j *historyJob) printEvents(events []*mvccpb.Event) error {
	var revisions []int64
	for _, e := range events {
		revisions = append(revisions, e.Kv.ModRevision)
	}
	revisions = slices.Compact(revisions)

	ctx, cancel := j.Timeout()
	defer cancel()
	times, err := client.Timeline(j.cluster.Client).Times(ctx, revisions)
	for i := 0; err == nil && i < len(events); i++ {
		index, _ := slices.BinarySearch(revisions, events[i].Kv.ModRevision)
		err = j.addEvent(times[index], events[i])
	}
	return err
}

// addEvent prints one change, or with --limit keeps it for finish.
func (j *historyJob) addEvent(at time.Time, e *mvccpb.Event) error {
	j.found++
	limit := j.CLI.Int("limit")
	if limit == 0 {
		return j.printEvent(at, e)
	}
	if len(j.newest) == limit {
		j.newest = j.newest[1:]
	}
	// The caller owns e, which may point into the database of a backup.
	j.newest = append(j.newest, timedEvent{at, proto.CloneOf(e)})
	return nil
}

// printEvent prints one change. at is zero if its time is unknown.
func (j *historyJob) printEvent(at time.Time, e *mvccpb.Event) error {
	change := revert.ChangeOf(e)
	verb := "changed"
	values := !j.CLI.Bool("keys-only")
	if change.After == nil {
		verb = "deleted"
	} else if e.Kv.Version == 1 {
		verb = "created"
	}

	fields := changeFields(verb, change, values)
	fields["revision"] = e.Kv.ModRevision
	if !at.IsZero() {
		fields["written_at"] = printing.Time(at)
	}

	text := func(w io.Writer, when string) error {
		if at.IsZero() {
			when = "unknown"
		}
		head := fmt.Sprintf("%s, revision %d, %s %s", when, e.Kv.ModRevision, verb, Readable(change.Key))
		if err := term.Fprint(w, term.Bold.Text(head), "\n"); err != nil || !values {
			return err
		}
		if change.Before == nil && verb != "created" {
			fmt.Fprintln(w, "    (the previous value has been compacted)")
		}
		return printDiff(j.CLI, w, change)
	}

	return j.Print.Report(printing.Report{
		Text:   func(w io.Writer) error { return text(w, printing.Time(at)) },
		Screen: func(w io.Writer) error { return text(w, timeline.Format(at.Local())) },
		Value:  fields,
	})
}
