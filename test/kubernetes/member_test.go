package kubernetes

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/grpclog"
)

var etcd = flag.String("etcd", "", "path of an etcd binary to test instead of conclave")

func TestMain(m *testing.M) {
	// gRPC warns about each attempt to connect while a member starts.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, os.Stderr))
	m.Run()
}

// serverBinary returns the path of the server under test, and builds it if necessary.
func serverBinary(t *testing.T) string {
	t.Helper()
	if *etcd != "" {
		return *etcd
	}
	if path := os.Getenv("CONCLAVE_BINARY"); path != "" {
		return path
	}
	path := filepath.Join(t.TempDir(), "conclave")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", "../..", "-trimpath", "-o", path, "./cmd/conclave")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build conclave: %v\n%s", err, out)
	}
	return path
}

// member is a running one-member cluster.
type member struct {
	url string
	// admin sends the requests that do not come from the store under test, so they are not counted.
	admin *clientv3.Client
}

// startMember starts a member at revision 1. It is killed when the test ends.
func startMember(t *testing.T, binary string, flags ...string) *member {
	t.Helper()
	clientURL, peerURL := unusedURLs(t)
	var log bytes.Buffer
	cmd := exec.Command(binary, append([]string{
		"--name=kube", "--data-dir=" + filepath.Join(t.TempDir(), "data"),
		"--listen-client-urls=" + clientURL, "--advertise-client-urls=" + clientURL,
		"--listen-peer-urls=" + peerURL, "--initial-advertise-peer-urls=" + peerURL,
		"--initial-cluster=kube=" + peerURL, "--log-level=warn",
	}, flags...)...)
	cmd.Env = []string{"GORACE=" + os.Getenv("GORACE")} // both servers read settings from the environment
	cmd.Stdout = &log
	cmd.Stderr = &log
	// A test binary that times out runs no cleanups.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	running, exited := context.WithCancel(context.WithoutCancel(t.Context()))
	go func() {
		defer exited()
		cmd.Wait()
	}()
	t.Cleanup(func() {
		if running.Err() != nil {
			t.Errorf("the member exited during the test: %v", cmd.ProcessState)
		}
		cmd.Process.Kill()
		<-running.Done()
		if t.Failed() {
			t.Logf("log of the member at %s:\n%s", clientURL, &log)
		}
	})

	m := &member{url: clientURL}
	var err error
	if m.admin, err = clientv3.New(m.config()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.admin.Close() })

	ctx, cancel := context.WithTimeout(running, time.Minute)
	defer cancel()
	// The client retries a read until the member has a leader.
	if _, err := m.admin.Get(ctx, "ready"); err != nil {
		t.Fatalf("the member did not become ready: %v", err)
	}
	return m
}

// config returns the settings of a client that connects as soon as the member listens.
func (m *member) config() clientv3.Config {
	return clientv3.Config{
		Endpoints: []string{m.url},
		Logger:    zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.2, MaxDelay: time.Second},
			MinConnectTimeout: time.Minute,
		})},
	}
}

// unusedURLs returns two URLs on a loopback address that is derived from the process ID, so that
// no other test takes the ports before the member binds them.
func unusedURLs(t *testing.T) (client, peer string) {
	t.Helper()
	pid := os.Getpid()
	addr := fmt.Sprintf("127.%d.%d.%d:0", 128+pid>>16&63, pid>>8&255, pid&255)
	var urls [2]string
	for i := range urls {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		urls[i] = "http://" + ln.Addr().String()
	}
	return urls[0], urls[1]
}
