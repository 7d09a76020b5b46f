package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func runAt(t *testing.T, endpoint string, args ...string) (string, error) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "conclave", append([]string{"--endpoints", endpoint}, args...)...).CombinedOutput()
	return string(out), err
}

func TestSnapshotSave_warnsWithoutQuorum(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 2, testcluster.Options{})
	endpoint := c.Endpoints()[0]
	file := filepath.Join(t.TempDir(), "backup.db")
	if out, err := runAt(t, endpoint, "snapshot", "save", file); err != nil || strings.Contains(out, "Warning") {
		t.Errorf("with a quorum: %v %s", err, out)
	}
	c.Members[1].Stop()
	if out, err := runAt(t, endpoint, "snapshot", "save", file); err != nil || !strings.Contains(out, "may lack the latest acknowledged writes") {
		t.Errorf("without a quorum: %v %s", err, out)
	}
}

// failingPKI fails the requests that replace a key.
type failingPKI struct {
	pb.UnimplementedPKIServer
	err error
}

func (f failingPKI) SetRecoveryKey(context.Context, *pb.SetRecoveryKeyRequest) (*pb.TrustResponse, error) {
	return nil, f.err
}

func (f failingPKI) RotateSecret(context.Context, *pb.RotateSecretRequest) (*pb.RotateSecretResponse, error) {
	return nil, f.err
}

// A request that timed out may still be committed. The new recovery key is then the only valid one.
func TestKeyReplacement_unknownOutcome(t *testing.T) {
	t.Parallel()
	for code, unknown := range map[codes.Code]bool{codes.DeadlineExceeded: true, codes.PermissionDenied: false} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		pb.RegisterPKIServer(server, failingPKI{err: status.Error(code, "failed")})
		go server.Serve(ln) //nolint:errcheck // it ends with Stop
		t.Cleanup(server.Stop)

		file := filepath.Join(t.TempDir(), "recovery.key")
		out, err := runAt(t, ln.Addr().String(), "recovery-key", "new", "--replace", "--out", file)
		_, statErr := os.Stat(file)
		if err == nil || (statErr == nil) != unknown || strings.Contains(out, "may already use the key") != unknown {
			t.Errorf("recovery-key new after %v: %v, file: %v, output: %s", code, err, statErr, out)
		}

		out, err = runAt(t, ln.Addr().String(), "cluster-secret", "rotate", "--out", file+".secret")
		if err == nil || strings.Contains(out, "may have been replaced") != unknown {
			t.Errorf("cluster-secret rotate after %v: %v, output: %s", code, err, out)
		}
	}
}
