package embed_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func start(t *testing.T, cfg embed.Config) *embed.Cluster {
	t.Helper()
	c, err := embed.Start(testContext(t), cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

// A cluster continues with its data on new ports.
func TestStart_restart(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			var log bytes.Buffer
			ctx := testContext(t)
			cfg := embed.Config{Members: n, Dir: t.TempDir(), Log: &log}
			c := start(t, cfg)
			_, err := c.Client().Put(ctx, "k", "v")
			testkit.Must(t, errors.Join(err, c.Close()))
			if text := log.String(); !strings.Contains(text, fmt.Sprintf(`"log-of":"m%d"`, n)) || strings.Contains(text, `"level":"debug"`) {
				t.Errorf("the log is %s", text)
			}

			c = start(t, cfg)
			got, err := c.Client().Get(ctx, "k")
			if testkit.Must(t, err); len(got.Kvs) != 1 || len(c.Endpoints()) != n {
				t.Fatalf("%v from %q", got.Kvs, c.Endpoints())
			}

			testkit.UntilNoError(t, time.Minute, "the expected state", func() error {
				list, err := c.Client().MemberList(ctx)
				if err != nil {
					return err
				}
				for _, m := range list.Members {
					conn, err := net.Dial("tcp", strings.TrimPrefix(m.PeerURLs[0], "http://"))
					if err != nil {
						return err
					}
					if conn.Close(); !slices.Contains(c.Endpoints(), m.ClientURLs[0]) {
						return fmt.Errorf("%v is not among %q", m, c.Endpoints())
					}
				}
				return nil
			})
		})
	}
}

func TestStart_failureLeavesNothing(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer taken.Close()

	configureLast := func(edit func(*daemon.Config)) embed.Config {
		return embed.Config{Members: 2, Configure: func(i int, m *daemon.Config) {
			if i == 1 {
				edit(m)
			}
		}}
	}

	temporary := t.TempDir()
	before := runtime.NumGoroutine()
	t.Setenv("TMPDIR", temporary)

	for want, cfg := range map[string]embed.Config{
		"must not be negative":       {Members: -1},
		"member m2: --max-txn-ops 0": configureLast(func(m *daemon.Config) { m.MaxTxnOps = 0 }),
		"already in use":             configureLast(func(m *daemon.Config) { m.ListenClientURLs = daemon.MustParseURLs("http://" + taken.Addr().String()) }),
	} {
		if want == "already in use" && !testkit.Long() {
			continue // the members first wait two seconds for each other
		}
		if _, err := embed.Start(testContext(t), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := embed.Start(canceled, embed.Config{Members: 2}); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}

	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	awaitGoroutines(t, before)
}

// With a cluster secret, only root's certificate gives access to a new cluster.
func TestStart_closedWithClusterSecret(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := embed.Config{Dir: t.TempDir(), Configure: newSecret(t, dir)}
	c := start(t, cfg)

	secret, err := vault.LoadSecret(filepath.Join(dir, "secret"))
	testkit.Must(t, err)
	ca, err := pki.ClientAuthority(filepath.Join(cfg.Dir, "m1"), vault.Keychain{Secret: secret})
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())

	for user, want := range map[string]error{"root": nil, "app": rpctypes.ErrPermissionDenied} {
		cert := testcluster.IssueCert(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: user})
		config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{cert}}
		client, err := testcluster.NewClient(t, clientv3.Config{Endpoints: c.Endpoints(), TLS: config})
		testkit.Must(t, err)

		if _, err := client.Put(testContext(t), "k", "v"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", user, err, want)
		}
	}
}

// The host records of one cluster keep members with other data directories from forming a second one.
func TestStart_saysWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := embed.Config{Members: 2, Dir: t.TempDir(), Configure: newSecret(t, dir)}
	c := start(t, cfg)
	awaitFile(t, dir, "membership", "m1.json")
	awaitFile(t, dir, "membership", "m2.json")
	testkit.Must(t, c.Close())
	formerData := []string{filepath.Join(cfg.Dir, "m1"), filepath.Join(cfg.Dir, "m2")}

	var log testkit.Buffer
	cfg.Dir = t.TempDir()
	cfg.Log = &log
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := embed.Start(ctx, cfg)
		result <- err
	}()

	for _, path := range formerData {
		testkit.Until(t, "a log line about "+path, func() bool { return log.Has("waiting", path) })
	}
	cancel()
	err := <-result
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("Start returned %v", err)
	}
	for _, want := range append(formerData, "member m1 is waiting for ", "member m2 is waiting for ") {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}

func awaitGoroutines(t *testing.T, limit int) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, "the expected state", func() error {
		if n := runtime.NumGoroutine(); n > limit {
			return fmt.Errorf("%d goroutines, want at most %d", n, limit)
		}
		return nil
	})
}

func TestCluster_close(t *testing.T) {
	before := runtime.NumGoroutine()
	c := start(t, embed.Config{})
	_, err := c.Client().Put(testContext(t), "k", "v")
	testkit.Must(t, err)
	if n := runtime.NumGoroutine() - before; n > 150 {
		t.Errorf("an idle member and its client have %d goroutines", n)
	} else {
		t.Logf("%d goroutines", n)
	}

	select {
	case <-c.Done():
		t.Error("Done is closed while the member runs")
	default:
	}

	testkit.Must(t, c.Close())
	<-c.Done()
	awaitGoroutines(t, before)
}

// The test in docs/embed.md passes in another module. A workspace lets it use this module's
// compiled packages and downloaded dependencies.
func TestDocs_outsideModule(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "links a second program, which needs packages that were compiled without -race")

	root, err := filepath.Abs("..")
	testkit.Must(t, err)
	code := testkit.ReadPage(t, root, "docs", "embed.md").Blocks("go")[0]
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "store_test.go"), []byte(code), 0o600))

	run := func(dir string, args ...string) []byte {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
		return out
	}

	run(root, "mod", "graph") // a workspace needs the go.mod files of all dependencies
	t.Setenv("GOPROXY", "off")
	t.Setenv("GOWORK", "")
	run(dir, "mod", "init", "example.com/store")
	run(dir, "work", "init", ".", root)

	// The go command would download these modules only to check that they lack the packages of their nested modules.
	for _, unused := range []string{"google.golang.org/genproto", "github.com/grpc-ecosystem/grpc-gateway"} {
		empty := t.TempDir()
		run(empty, "mod", "init", unused)
		run(dir, "work", "edit", "-replace", unused+"="+empty)
	}

	if out := run(dir, "test", "-vet=off", "-v", "."); !bytes.Contains(out, []byte("--- PASS: TestGreeting")) {
		t.Errorf("the test did not run:\n%s", out)
	}
}
