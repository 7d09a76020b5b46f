package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func snapshotDiffCommand() *cli.Command {
	return &cli.Command{
		Name:      "diff",
		Usage:     "Compare a snapshot with another snapshot or with the cluster",
		ArgsUsage: "<filename> [filename]",
		Description: "Lists the keys that were added (+), removed (-) or changed (~) since the first snapshot, in key order. Without a second\n" +
			"file, it compares with the cluster's current keys. Revisions and leases are not compared. With -w json, each difference\n" +
			"is one line. The exit code is 0 if there are no differences, 1 if there are, and greater than 1 on error.",
		Flags: append(snapshotFlags(),
			skipHashFlag(),
			&cli.StringFlag{Name: "prefix", Usage: "compare only keys with this prefix"},
			&cli.BoolFlag{Name: "values", Usage: "also print the values"},
		),
		Action: func(c *cli.Context) error {
			err := runSnapshotDiff(c)
			if exit.Code(err) == exit.Failed && !errors.Is(err, errDiffers) {
				return exit.With(exit.Trouble, err)
			}
			return err
		},
	}
}

// errDiffers sets the exit code after differences were printed. It adds no message.
var errDiffers = exit.With(exit.Failed, exit.ErrSilent)

func runSnapshotDiff(c *cli.Context) error {
	if c.NArg() < 1 || c.NArg() > 2 {
		return exit.Failf(exit.BadArgs, "snapshot diff takes one or two file names, got %d", c.NArg())
	}
	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}

	before, done, err := scanFile(s, c.Args().First())
	if err != nil {
		return err
	}
	defer done()

	if c.NArg() == 2 {
		after, done, err := scanFile(s, c.Args().Get(1))
		if err != nil {
			return err
		}
		defer done()
		return printDiff(s, before, after)
	}

	s, err = session.New(c)
	if err != nil {
		return err
	}
	cl, err := s.ConnectReady(s.CLI.Context)
	if err != nil {
		return err
	}
	defer cl.Close() //nolint:errcheck // the process exits next
	cluster := &revert.Cluster{Client: cl, Timeout: s.CommandTimeout}
	return printDiff(s, before, cluster.Pages(c.Context, revert.Prefix(c.String("prefix")), 0))
}

func scanFile(s *session.Session, path string) (next revert.Scan, done func(), err error) {
	file, closeFile, err := openKeys(s.CLI, path, time.Time{}, true)
	if err != nil {
		return nil, nil, err
	}
	span := revert.Prefix(s.CLI.String("prefix"))
	scan, err := file.Scan([]byte(span.Key), []byte(span.End))
	if err != nil {
		closeFile()
		return nil, nil, err
	}
	return scan.Next, func() { scan.Close(); closeFile() }, nil
}

// difference is one key with its state on each side; nil means absent.
type difference struct {
	Change string           `json:"change"` // added, removed or changed
	Key    []byte           `json:"key"`
	Before *mvccpb.KeyValue `json:"before,omitempty"`
	After  *mvccpb.KeyValue `json:"after,omitempty"`
}

// compareKeys compares the next keys of both sides: their order, and whether they differ.
func compareKeys(a, b *mvccpb.KeyValue) (d difference, differs bool) {
	switch {
	case b == nil || (a != nil && bytes.Compare(a.Key, b.Key) < 0):
		return difference{"removed", a.Key, a, nil}, true
	case a == nil || bytes.Compare(a.Key, b.Key) > 0:
		return difference{"added", b.Key, nil, b}, true
	}
	return difference{"changed", a.Key, a, b}, !bytes.Equal(a.Value, b.Value)
}

// printDiff walks both sides in order and prints what differs.
func printDiff(s *session.Session, before, after revert.Scan) error {
	var result error
	a, errA := before()
	b, errB := after()
	bothEmpty := a == nil && b == nil && errors.Join(errA, errB) == nil
	if prefix := s.CLI.String("prefix"); prefix != "" && bothEmpty {
		return fmt.Errorf("nothing was compared: neither side has a key with the prefix %q", prefix)
	}

	for {
		if err := errors.Join(errA, errB, s.CLI.Context.Err()); err != nil {
			return err
		}
		if a == nil && b == nil {
			return result
		}

		d, differs := compareKeys(a, b)
		if differs {
			result = errDiffers
			if err := printDifference(s, d); err != nil {
				return err
			}
		}

		// Advance each side whose key was just compared.
		if d.Before != nil {
			a, errA = before()
		}
		if d.After != nil {
			b, errB = after()
		}
	}
}

func printDifference(s *session.Session, d difference) error {
	values := s.CLI.Bool("values")
	if !values {
		for _, kv := range []*mvccpb.KeyValue{d.Before, d.After} {
			if kv != nil {
				kv.Value = nil
			}
		}
	}

	return s.Print.Report(printing.Report{
		Text: func(w io.Writer) error {
			marks := map[string]string{"added": "+", "removed": "-", "changed": "~"}
			text := marks[d.Change] + " " + keys.Readable(d.Key) + "\n"
			if values && d.Before != nil {
				text += "\t- " + keys.Readable(d.Before.Value) + "\n"
			}
			if values && d.After != nil {
				text += "\t+ " + keys.Readable(d.After.Value) + "\n"
			}
			_, err := io.WriteString(w, text)
			return err
		},
		Value: d,
	})
}
