package snapshot

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func runSnapshotSave(c *cli.Context) error {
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
	out := s.CLI.App.Writer
	errOut := s.CLI.App.ErrWriter
	file, err := openSnapshotFile(path, out, errOut)
	if err != nil {
		return err
	}
	if err := checkProtect(s.CLI, file); err != nil {
		return file.finish(err)
	}

	version, err := fetchSnapshot(s, file)
	if err == nil && file.tempPath != "" {
		err = protectEarlier(s.CLI, file)
	}
	if err = file.finish(err); err != nil {
		return err
	}
	if file.path != "" {
		releaseEarlier(s.CLI, file)
	}

	server := ""
	if version != "" {
		server = "Server version " + version + "\n"
	}
	if file.file == nil { // standard output has the snapshot, in every format
		fmt.Fprint(errOut, "Snapshot saved at standard output\n", server)
		return nil
	}
	return session.PrintTextOrJSON(s.CLI, "Snapshot saved at "+path+"\n"+server, session.Fields{"file": path, "server_version": version})
}

// fetchSnapshot writes one member's snapshot to w. It has no deadline unless --command-timeout is
// set.
func fetchSnapshot(s *session.Session, w io.Writer) (version string, err error) {
	ctx, stop := session.Interruptible(s.CLI)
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
