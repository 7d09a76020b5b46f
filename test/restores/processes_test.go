package restores_test

import (
	"bytes"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var seaweed = flag.String("seaweedfs", "", "SeaweedFS' program weed; make soak T=restores passes it")

// deployment is three conclave processes with encrypted, continuous backup to SeaweedFS.
type deployment struct {
	*testproc.Cluster
	t         *testing.T
	location  string
	publicKey string
	outage    atomic.Bool
	client    *clientv3.Client
}

func needSeaweedFS(t *testing.T) {
	if *seaweed == "" {
		testkit.SkipForSuite(t, "restores", "needs SeaweedFS, and takes minutes")
	}
}

func deploy(t *testing.T) *deployment {
	needSeaweedFS(t)
	d := &deployment{Cluster: testproc.NewCluster(t, 3), t: t}
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	t.Setenv("AWS_SESSION_TOKEN", "")
	d.location = "s3://backups/a?region=us-east-1&endpoint=http://" + d.forward(d.startS3())
	t.Setenv("TMPDIR", d.Dir)

	d.run("snapshot", "keygen", "--out", "backup.key")
	key, err := os.ReadFile(filepath.Join(d.Dir, "backup.key"))
	must(t, err)
	d.publicKey = regexp.MustCompile(`age1\w+`).FindString(string(key))

	d.client = d.Client()
	d.startAll()
	d.awaitBackup(1)
	return d
}

// startS3 starts a server on loopback with the bucket "backups", and returns its address.
func (d *deployment) startS3() (addr string) {
	dir, err := os.MkdirTemp("", "weed") // short enough for socket files
	must(d.t, err)
	d.t.Cleanup(func() { os.RemoveAll(dir) })
	users := filepath.Join(dir, "users.json")
	must(d.t, os.WriteFile(users, []byte(`{"identities": [{"name": "anonymous", "actions": ["Admin"]},
		{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "test", "secretKey": "test"}]}]}`), 0o600))

	args := []string{"env", "-i", "TMPDIR=" + d.Dir, *seaweed, "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-s3.config=" + users, "-s3.port.iceberg=0", "-volume.max=64",
		"-master.volumeSizeLimitMB=1024", "-filer.localSocket=" + dir + "/filer.sock", "-s3.localSocket=" + dir + "/s3.sock"}
	for _, port := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port"} {
		addr = testkit.Addr(d.t)
		args = append(args, "-"+port+"="+addr[strings.LastIndex(addr, ":")+1:])
	}

	testproc.Launch(d.t, "weed", d.Dir, args...)
	testkit.UntilNoError(d.t, 2*time.Minute, "the bucket", func() error {
		req, err := http.NewRequestWithContext(d.t.Context(), http.MethodPut, "http://"+addr+"/backups", nil)
		must(d.t, err)
		resp, err := new(http.Transport).RoundTrip(req)
		if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %s", resp.Status)
		}
		return err
	})
	return addr
}

// forward returns the address of a proxy to another address. The proxy fails during an outage.
func (d *deployment) forward(to string) string {
	ln, err := net.Listen("tcp", testkit.Addr(d.t))
	must(d.t, err)
	d.t.Cleanup(func() { ln.Close() })

	pump := func(to, from net.Conn) {
		defer to.Close()
		for buf := make([]byte, 256<<10); ; {
			n, err := from.Read(buf)
			if err != nil || d.outage.Load() {
				return
			}
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
	}

	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			if out, err := net.Dial("tcp", to); err != nil {
				in.Close()
			} else {
				go pump(in, out)
				go pump(out, in)
			}
		}
	}()
	return ln.Addr().String()
}

// run runs a command, and returns its standard output and standard error.
func (d *deployment) run(args ...string) (stdout, stderr string) {
	d.t.Helper()
	var out, errs bytes.Buffer
	cmd := exec.Command(testproc.Binary(d.t), args...)
	cmd.Dir = d.Dir
	cmd.Env = testproc.Environ()
	cmd.Stdout = &out
	cmd.Stderr = &errs
	if err := cmd.Run(); err != nil {
		d.t.Fatalf("conclave %s: %v: %s", strings.Join(args, " "), err, &errs)
	}
	return out.String(), errs.String()
}

func (d *deployment) flags(more ...string) []string {
	return append(more, "--auto-compaction-retention", "0", "--quota-backend-bytes", "8000000000",
		"--backup-to", d.location, "--backup-continuous", "--backup-encrypt-to", d.publicKey)
}

// startAll starts all members, and returns how long it takes until they serve.
func (d *deployment) startAll(flags ...string) time.Duration {
	begun := time.Now()
	d.Launch(d.flags(flags...)...)
	for _, m := range d.Members {
		m.Proc.Await(30*time.Minute, "to serve", func() error {
			_, err := m.Ctl(testproc.Binary(d.t), "get", "none")
			return err
		})
	}
	return time.Since(begun)
}

// destroy kills all members at once, and deletes their data.
func (d *deployment) destroy() {
	d.Kill()
	for _, m := range d.Members {
		must(d.t, os.RemoveAll(m.DataDir))
	}
}

func (d *deployment) restore() time.Duration {
	return d.startAll("--restore-from", d.location, "--restore-key-file", filepath.Join(d.Dir, "backup.key"))
}

// awaitBackup waits until the store has a revision, and returns the newest window.
func (d *deployment) awaitBackup(revision int64) (w segment.Window) {
	keys := filepath.Join(d.Dir, "credentials")
	must(d.t, os.WriteFile(keys, []byte("[default]\naws_access_key_id=test\naws_secret_access_key=test\n"), 0o600))
	from, err := config.RestoreSource(config.Config{RestoreFrom: d.location, BackupCredentialsFile: keys})
	must(d.t, err)

	testkit.UntilNoError(d.t, 10*time.Minute, "the backup", func() error {
		plan, err := restore.Choose(d.t.Context(), restore.Request{Stores: []branch.Store{{Store: from}}})
		if w = plan.Window; err == nil && (w.Last.Index == 0 || w.Last.Revision < revision) {
			err = fmt.Errorf("the backups end at %s", w.Last)
		}
		return err
	})
	return w
}
