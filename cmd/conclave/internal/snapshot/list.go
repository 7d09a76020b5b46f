package snapshot

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/segment"
)

func snapshotListCommand() *cli.Command {
	return &cli.Command{
		Name:      "list",
		Usage:     "List the backups that members have taken",
		ArgsUsage: "<URL or directory>",
		Description: "Takes the value of the members' --backup-to, and marks the newest backup of each cluster and incarnation.\n" +
			"If only one is marked, snapshot restore uses it for the same URL. To choose a backup, append its name.\n" +
			"With continuous backup, the periods in which any second can be restored are printed to standard error.",
		Flags:  session.StoreFlags(),
		Action: runSnapshotList,
	}
}

// windowOf returns the window of continuous backup that a snapshot is in, or nil.
func windowOf(windows []segment.Window, b backup.Stored) *printing.BackupWindow {
	for _, w := range windows {
		if slices.Contains(w.Bases, b) {
			return &printing.BackupWindow{FirstAt: w.First.Time, FirstRevision: w.First.Revision, LastAt: w.Last.Time, LastRevision: w.Last.Revision}
		}
	}
	return nil
}

// describeWindows prints the windows that are more than an old snapshot.
func describeWindows(out io.Writer, windows []segment.Window) {
	for i, w := range windows {
		last := i == len(windows)-1 || windows[i+1].Incarnation != w.Incarnation
		if last || len(w.Segments) > 0 {
			fmt.Fprintf(out, "Restorable: any second from %s to %s, incarnation %s\n", w.First, w.Last, w.Incarnation)
		}
		if last && w.Broken() {
			fmt.Fprintf(out, "Warning: the changes up to %s cannot be restored, because a segment or a snapshot before them is missing\n", w.Beyond)
		}
	}
}

func runSnapshotList(c *cli.Context) error {
	if c.NArg() != 1 {
		return exit.Failf(exit.BadArgs, "snapshot list requires exactly one argument: the value of the members' --backup-to")
	}
	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	store, _, err := session.StoreAccess(c).Find(c.Args().First())
	if err != nil {
		return err
	}
	objects, ok := store.(segment.Store)
	if !ok {
		return backup.ErrNoList
	}
	catalog, err := segment.List(ctx, objects)
	if err != nil {
		return err
	}
	list := slices.Clone(catalog.Snapshots)
	slices.SortStableFunc(list, func(a, b backup.Stored) int { return cmp.Compare(a.Cluster, b.Cluster) })
	histories := backup.Histories(list)
	windows := slices.DeleteFunc(catalog.Windows(), func(w segment.Window) bool { return w.First.Index == 0 })
	out := make([]printing.Backup, 0, len(list))
	for _, b := range list {
		out = append(out, printing.Backup{
			Name: b.Name.String(), Time: b.Time, Revision: b.Revision, Size: b.Size, Encrypted: b.Encrypted, Incomplete: b.Incomplete,
			Cluster: fmt.Sprintf("%x", b.Cluster), Incarnation: b.Incarnation, Member: fmt.Sprintf("%x", b.Member),
			Newest: slices.ContainsFunc(histories, func(h backup.History) bool { return h.Newest() == b }),
			Window: windowOf(windows, b),
		})
		if b.Keys != "" {
			out[len(out)-1].Keys = new(segment.KeyList(b.Keys))
		}
	}
	if err := s.Print.Backups(out); err != nil {
		return err
	}
	describeWindows(c.App.ErrWriter, windows)
	switch {
	case len(histories) == 0:
		fmt.Fprintln(c.App.ErrWriter, "No backups found.")
	case len(histories) > 1:
		fmt.Fprintf(c.App.ErrWriter, "Warning: %s\n", describeHistories(histories))
	}
	return nil
}
