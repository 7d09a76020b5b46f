package snapshot

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/member/offline"
)

func snapshotGetCommand() *cli.Command {
	return &cli.Command{
		Name:        "get",
		Usage:       "Read keys from a snapshot without restoring it",
		ArgsUsage:   "<filename> <key> [range_end]",
		Description: "Prints what conclave get would have printed when the snapshot was saved. The file is not modified.",
		Flags:       slices.Concat(keys.SelectionFlags(), snapshotFlags(), []cli.Flag{skipHashFlag()}),
		Action:      runSnapshotGet,
	}
}

func skipHashFlag() cli.Flag {
	return &cli.BoolFlag{Name: "skip-hash-check", Usage: "read a file with a wrong checksum, whose keys and values may be wrong"}
}

func runSnapshotGet(c *cli.Context) error {
	if c.NArg() < 2 || c.NArg() > 3 {
		return exit.Failf(exit.BadArgs, "snapshot get takes a file name, a key, and an optional range_end")
	}
	req, err := keys.NewGetRequest(c, c.Args().Slice()[1:])
	if err != nil {
		return err
	}

	s, err := session.NewLocal(c)
	if err != nil {
		return err
	}
	file, done, err := openKeys(c, c.Args().First(), req.At, false)
	if err != nil {
		return err
	}
	defer done()

	if req, err = req.Resolve(c.Context, s, fileTimeline(file)); err != nil {
		return fmt.Errorf("%s: %w", c.Args().First(), err)
	}
	resp, err := clientv3.NewKVFromKVClient(fileKV{file: file}, nil).Get(c.Context, req.Key, req.Opts...)
	if err != nil {
		return fmt.Errorf("%s: %w", c.Args().First(), err)
	}
	return keys.PrintGet(s, resp)
}

// openKeys opens a snapshot for reading keys, at a time if that is not zero. The caller calls done afterwards.
// It applies the log to a member's database. If it cannot, that is an error with needsLog, and otherwise a warning.
func openKeys(c *cli.Context, path string, at time.Time, needsLog bool) (file *offline.SnapshotFile, done func(), err error) {
	plain, remove, err := snapshotAt(c, path, at)
	if err != nil {
		return nil, nil, err
	}

	if !c.Bool("skip-hash-check") { // only the checksum reveals a damaged value in etcd's format
		if err := offline.VerifyChecksum(plain); err != nil {
			remove()
			return nil, nil, err
		}
	}
	return openNewest(c, path, plain, remove, needsLog)
}

// openNewest is openKeys for the unencrypted file of the argument path. It calls remove as openPlain does.
func openNewest(c *cli.Context, path, plain string, remove func(), needsLog bool) (file *offline.SnapshotFile, done func(), err error) {
	file, closeFile, err := openPlain(plain, remove)
	if err != nil {
		return nil, nil, err
	}

	memberDir, err := datadir.LogAhead(plain)
	if memberDir != nil {
		var newer *offline.SnapshotFile
		if newer, done, err = openWithLog(memberDir); err == nil {
			closeFile() // its lock has kept the member from starting
			fmt.Fprintf(c.App.ErrWriter, "Including the newer entries of the log in %s. The last ones may never have been acknowledged.\n", memberDir.WAL)
			return newer, done, nil
		}
	}

	if err != nil {
		err = fmt.Errorf("cannot add the newest writes from the member's log to %s: %w", path, err)
		if needsLog {
			closeFile()
			return nil, nil, fmt.Errorf("%w\nTo read the file without them, copy it out of the data directory", err)
		}
		session.Warn(c, err.Error())
	}
	return file, closeFile, nil
}

// openWithLog opens a temporary copy of a stopped member's database, to which its log is applied.
func openWithLog(member *datadir.Dir) (file *offline.SnapshotFile, done func(), err error) {
	dir, remove, err := term.TempDir()
	if err != nil {
		return nil, nil, err
	}
	path := filepath.Join(dir, "db")
	if err := offline.CopyWithLog(path, member.StatePath(), member.WAL, zerolog.Nop()); err != nil {
		remove()
		return nil, nil, err
	}
	return openPlain(path, remove)
}

// openPlain opens an unencrypted file. It calls remove after an error, and from done.
func openPlain(path string, remove func()) (_ *offline.SnapshotFile, done func(), err error) {
	file, err := offline.OpenSnapshotFile(path)
	if err != nil {
		remove()
		return nil, nil, err
	}
	return file, func() {
		_ = file.Close() // read-only
		remove()
	}, nil
}

// fileKV serves etcd's client from a snapshot.
type fileKV struct {
	pb.KVClient
	file *offline.SnapshotFile
}

func (kv fileKV) Range(_ context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	return kv.file.Range(r)
}
