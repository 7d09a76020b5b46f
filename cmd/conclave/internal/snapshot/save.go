package snapshot

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func runSnapshotSave(c *cli.Context) error {
	if c.NArg() != 1 {
		return exit.Failf(exit.BadArgs, "snapshot save expects one argument <filename>")
	}
	s, err := session.New(c)
	if err != nil {
		return err
	}
	if _, err := s.Config(s.Endpoints); err != nil {
		return err
	}
	return exit.With(exit.Interrupted, saveSnapshot(s, c.Args().First()))
}

func saveSnapshot(s *session.Session, path string) error {
	out, errOut := s.CLI.App.Writer, s.CLI.App.ErrWriter
	file, err := openSnapshotFile(path, out, errOut)
	if err != nil {
		return err
	}
	version, err := fetchSnapshot(s, file)
	if err = file.finish(err); err != nil {
		return err
	}
	if file.file == nil {
		out, path = errOut, "standard output"
	}
	fmt.Fprintf(out, "Snapshot saved at %s\n", path)
	if version != "" {
		fmt.Fprintf(out, "Server version %s\n", version)
	}
	return nil
}

// fetchSnapshot writes one member's snapshot to w. It has no deadline unless --command-timeout is
// set.
func fetchSnapshot(s *session.Session, w io.Writer) (version string, err error) {
	ctx, stop := signal.NotifyContext(s.CLI.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	endpoint, err := s.HealthyEndpoint(ctx)
	if err != nil {
		return "", err
	}
	cl, err := s.ConnectTo([]string{endpoint})
	if err != nil {
		return "", err
	}
	defer cl.Close() //nolint:errcheck // the process exits next
	if err := s.AwaitConnection(s.CLI.Context, cl); err != nil {
		return "", err
	}
	if s.CLI.IsSet("command-timeout") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.CLI.Duration("command-timeout"))
		defer cancel()
	}
	if s.CLI.Bool("native") {
		ctx = metadata.AppendToOutgoingContext(ctx, conclavepb.SnapshotFormKey, conclavepb.SnapshotNative)
	}
	stream, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return "", err
	}
	p := term.NewProgress(s.CLI.App.ErrWriter, "saving")
	version, err = client.ReceiveSnapshot(w, stream, p.Update)
	p.Done()
	if err == nil && len(stream.Trailer().Get(conclavepb.SnapshotUnconfirmedKey)) > 0 {
		fmt.Fprintf(s.CLI.App.ErrWriter, "Warning: %s has no quorum, so the snapshot may lack the latest acknowledged writes\n", endpoint)
	}
	return version, err
}
