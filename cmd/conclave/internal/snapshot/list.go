package snapshot

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func snapshotListCommand() *cli.Command {
	return &cli.Command{
		Name:      "list",
		Usage:     "List the backups that members have taken",
		ArgsUsage: "<URL or directory>",
		Description: "Takes the value of the members' --backup-to, and marks the newest backup of each cluster and incarnation.\n" +
			"Standard error shows where each incarnation came from, which one a restore would use, and, with continuous backup,\n" +
			"the periods in which any second can be restored. To read a single backup, append its name to the location.",
		Flags:  session.StoreFlags(),
		Action: session.Args(1, "snapshot list requires exactly one argument: the value of the members' --backup-to", runSnapshotList),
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

// continuousWindows returns the windows of a branch that continuous backup has written.
func continuousWindows(b *branch.Branch) []segment.Window {
	return slices.DeleteFunc(b.Windows(), func(w segment.Window) bool { return w.First.Index == 0 })
}

// describeTree prints each branch with its restorable periods, and the branch that a restore would use.
func describeTree(out io.Writer, tree *branch.Tree) {
	for _, b := range tree.Branches {
		fmt.Fprintf(out, "Incarnation %s: %s\n", cmp.Or(tree.Selector(b), "unknown"), tree.Describe(b))
		windows := continuousWindows(b)
		for i, w := range windows {
			last := i == len(windows)-1
			if last || len(w.Segments) > 0 {
				fmt.Fprintf(out, "Restorable: any second from %s to %s, incarnation %s\n", w.First, w.Last, b.ID)
			}
			if last && w.Broken() {
				fmt.Fprintf(out, "Warning: the changes up to %s cannot be restored, because a segment or a snapshot before them is missing\n", w.Beyond)
			}
		}
	}

	if choice, err := tree.Choose(branch.Request{Manual: true}); err != nil {
		fmt.Fprintf(out, "Warning: a restore would stop with this error: %v\n", err)
	} else {
		fmt.Fprintf(out, "A restore uses incarnation %s.\n", choice.Selector)
	}
}

func runSnapshotList(c *cli.Context) error {
	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}

	from := source{path: c.Args().First()}
	if from.store, _, err = session.StoreAccess(c).Find(from.path); err != nil {
		return err
	}
	if err := from.list(c); err != nil {
		return err
	}

	list := from.snapshots()
	segment.Catalog{Snapshots: list}.Sort()
	slices.SortStableFunc(list, func(a, b backup.Stored) int { return cmp.Compare(a.Cluster, b.Cluster) })

	var windows []segment.Window
	newest := map[backup.Name]bool{}
	for _, b := range from.tree.Branches {
		if n := len(b.Snapshots); n > 0 {
			windows = append(windows, continuousWindows(b)...)
			newest[b.Snapshots[n-1].Name] = true
		}
	}

	out := make([]printing.Backup, 0, len(list))
	for _, b := range list {
		out = append(out, printing.Backup{
			Name: b.Name.String(), Time: b.Time, Revision: b.Revision, Size: b.Size, Encrypted: b.Encrypted, Incomplete: b.Incomplete,
			Cluster: fmt.Sprintf("%x", b.Cluster), Incarnation: b.Incarnation, Member: fmt.Sprintf("%x", b.Member),
			Newest: newest[b.Name], Window: windowOf(windows, b),
		})
		if b.Keys != "" {
			out[len(out)-1].Keys = new(segment.KeyList(b.Keys))
		}
	}

	if err := s.Print.Backups(out); err != nil {
		return err
	}

	if files := from.describeFiles(); files != "" {
		session.PrintMessage(c.App.ErrWriter, "Note: ", files)
	} else if len(list) == 0 {
		fmt.Fprintf(c.App.ErrWriter, "No backups found in %s.\n", from.path)
	}
	if len(list) > 0 {
		describeTree(c.App.ErrWriter, from.tree)
	}
	return nil
}
