package keys

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/client/tree"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func treeCommand() *cli.Command {
	return &cli.Command{
		Name:      "tree",
		Usage:     "Show the number and size of keys by prefix, and the size of their history",
		ArgsUsage: "[key or prefix]",
		Description: "Levels are separated by slashes. A key's size is its name plus its current value, without compression or overhead.\n" +
			"As with get --prefix, /shop includes /shop-eu, and /shop/ does not.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "depth", Value: 1, Usage: "number of levels to show"},
			&cli.StringFlag{Name: "sort-by", Value: "name", Usage: "name, or size for the largest first"},
			&cli.IntFlag{Name: "limit", Value: 100, Usage: "show only this many of the largest entries, or 0 for all"},
		},
		Action: runTree,
	}
}

func runTree(c *cli.Context) error {
	prefix, err := selectionOf(c).Tree()
	if err != nil {
		return err
	}

	order := strings.ToLower(c.String("sort-by"))
	opts := tree.Options{Prefix: prefix, Depth: c.Int("depth"), Limit: cmp.Or(c.Int("limit"), math.MaxInt), BySize: order == "size"}
	switch {
	case opts.Depth < 1 || opts.Limit < 0:
		return exit.Failf(exit.BadArgs, "--depth must be positive, and --limit must not be negative")
	case order != "name" && order != "size":
		return exit.Failf(exit.BadArgs, "invalid --sort-by %q: use name or size", order)
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		opts.Progress = func(noun string, total int64) func(int64) {
			bar := term.NewProgress(s.Stderr, "Reading")
			bar.Unit = func(n int64) string { return printing.Count(n, noun) }
			return func(done int64) { bar.Update(done, total) }
		}

		t, err := tree.Measure(c.Context, &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}, opts)
		if term.IsTerminal(s.Stderr) {
			term.Redraw(s.Stderr, "")
		}
		if err != nil {
			return err
		}

		ctx, cancel := s.Timeout()
		defer cancel()
		db, _ := pb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &pb.StatusRequest{}) // optional: etcd allows only root
		if err := s.Print.Report(treeReport(t, db)); err != nil || session.WantsJSON(c) {
			return err
		}
		if s.OnTerminal() {
			return term.Fprint(c.App.Writer, "\n", treeSummary(t, db))
		}
		return term.Fprint(s.Stderr, treeSummary(t, db))
	})
}

func treeReport(t *tree.Tree, db *pb.StatusResponse) printing.Report {
	table := term.NewTable(term.Column{Name: "size", Right: true}, term.Column{Name: "keys", Right: true}, term.Column{Name: "name"})
	var lines strings.Builder
	var list func(entries []*tree.Entry, indent string)
	list = func(entries []*tree.Entry, indent string) {
		for _, e := range entries {
			table.Row(printing.BytesText(e.Bytes), e.Keys, indent+Readable(e.Name))
			fmt.Fprintf(&lines, "%d, %d, %s\n", e.Bytes, e.Keys, Readable(e.Name))
			list(e.Entries, indent+"  ")
		}
	}
	list(t.Entries, "")

	return printing.Report{
		Text: printing.Plain(lines.String()), Screen: printing.List(table, "No keys found."), Table: table.Cells(),
		Value: struct {
			*tree.Tree
			InUse int64 `json:"db_size_in_use,omitempty"`
			Quota int64 `json:"db_quota,omitempty"`
		}{t, db.GetDbSizeInUse(), db.GetDbSizeQuota()},
	}
}

// treeSummary keeps the database's size apart, because it is not comparable to that of the keys. db may be nil.
func treeSummary(t *tree.Tree, db *pb.StatusResponse) string {
	summary := fmt.Sprintf("Total:    %s in %s, at revision %d\nHistory:  %s in %s, %d%% of the data of these keys\n",
		printing.BytesText(t.Bytes), printing.Count(t.Keys, "key"), t.Revision,
		printing.BytesText(t.HistoryBytes), printing.Count(t.HistoryVersions, "old version"), 100*t.HistoryBytes/max(t.HistoryBytes+t.Bytes, 1))
	if t.Omitted > 0 {
		summary = fmt.Sprintf("... and %d more, none larger; --limit 0 lists all\n", t.Omitted) + summary
	}
	if db != nil {
		quota := "none"
		if db.DbSizeQuota > 0 {
			quota = printing.BytesText(db.DbSizeQuota)
		}
		summary += fmt.Sprintf("Database: %s in use for all keys, with overhead; quota: %s\n", printing.BytesText(db.DbSizeInUse), quota)
	}
	return summary
}
