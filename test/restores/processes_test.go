package restores_test

import (
	"bytes"
	"context"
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
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/backup/restore"
	"github.com/conclave-kv/conclave/internal/backup/segment"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var seaweed = flag.String("seaweedfs", "", "SeaweedFS' program weed; make soak T=restores passes it")

// deployment is three conclave processes with encrypted, continuous backup to SeaweedFS.
type deployment struct {
	t           *testing.T
	dir, binary string
	location    string
	publicKey   string
	outage      atomic.Bool
	peers, urls []string
	members     [3]*testproc.Process
	client      *clientv3.Client
}

func needSeaweedFS(t *testing.T) {
	if *seaweed == "" {
		t.Skip("needs SeaweedFS and takes minutes: run make soak T=restores")
	}
}

func deploy(t *testing.T) *deployment {
	needSeaweedFS(t)
	d := &deployment{t: t, dir: t.TempDir(), binary: os.Getenv("CONCLAVE_BINARY")}
	if d.binary == "" {
		d.binary = filepath.Join(d.dir, "conclave")
		if out, err := exec.Command("go", "build", "-o", d.binary, "../../cmd/conclave").CombinedOutput(); err != nil {
			t.Fatalf("build conclave: %v\n%s", err, out)
		}
	}
	d.location = "s3://backups/a?region=us-east-1&endpoint=http://" + d.forward(d.startS3())
	d.run("snapshot", "keygen", "--out", "backup.key")
	key, err := os.ReadFile(filepath.Join(d.dir, "backup.key"))
	must(t, err)
	d.publicKey = regexp.MustCompile(`age1\w+`).FindString(string(key))
	for range d.members {
		d.peers, d.urls = append(d.peers, "http://"+testkit.Addr(t)), append(d.urls, "http://"+testkit.Addr(t))
	}
	d.client, err = clientv3.New(clientv3.Config{Endpoints: d.urls, Logger: zap.NewNop()})
	must(t, err)
	t.Cleanup(func() { d.client.Close() })
	d.startAll()
	d.awaitBackup(1)
	return d
}

func (d *deployment) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = d.dir, []string{"TMPDIR=" + d.dir}
	if program == d.binary {
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test")
	}
	return cmd
}

func (d *deployment) spawn(name, program string, args ...string) *testproc.Process {
	p, err := testproc.Start(d.command(program, args...), filepath.Join(d.dir, fmt.Sprint(name, "-", time.Now().UnixNano(), ".log")))
	must(d.t, err)
	d.t.Cleanup(func() {
		if p.Kill(); d.t.Failed() {
			d.t.Logf("%s:\n%s", name, testproc.Tail(p.Output(), 10))
		}
	})
	return p
}

// startS3 starts a server on loopback with the bucket "backups", and returns its address.
func (d *deployment) startS3() (addr string) {
	dir, err := os.MkdirTemp("", "weed") // short enough for socket files
	must(d.t, err)
	d.t.Cleanup(func() { os.RemoveAll(dir) })
	users := filepath.Join(dir, "users.json")
	must(d.t, os.WriteFile(users, []byte(`{"identities": [{"name": "anonymous", "actions": ["Admin"]},
		{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "test", "secretKey": "test"}]}]}`), 0o600))
	args := []string{"server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-s3.config=" + users, "-s3.port.iceberg=0", "-volume.max=64",
		"-master.volumeSizeLimitMB=1024", "-filer.localSocket=" + dir + "/filer.sock", "-s3.localSocket=" + dir + "/s3.sock"}
	for _, port := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port"} {
		addr = testkit.Addr(d.t)
		args = append(args, "-"+port+"="+addr[strings.LastIndex(addr, ":")+1:])
	}
	d.spawn("weed", *seaweed, args...)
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

// forward returns an address that leads to another one, except during an outage.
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

// try runs a command, and returns its standard output and standard error.
func (d *deployment) try(args ...string) (stdout, stderr string, err error) {
	var out, errs bytes.Buffer
	cmd := d.command(d.binary, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err = cmd.Run(); err != nil {
		err = fmt.Errorf("conclave %s: %w: %s", strings.Join(args, " "), err, &errs)
	}
	return out.String(), errs.String(), err
}

func (d *deployment) run(args ...string) (stdout, stderr string) {
	d.t.Helper()
	stdout, stderr, err := d.try(args...)
	must(d.t, err)
	return stdout, stderr
}

func (d *deployment) start(i int, flags ...string) {
	name := fmt.Sprint("m", i)
	d.members[i] = d.spawn(name, d.binary, append(flags, "--name", name, "--initial-cluster", fmt.Sprintf("m0=%s,m1=%s,m2=%s", d.peers[0], d.peers[1], d.peers[2]),
		"--initial-advertise-peer-urls", d.peers[i], "--listen-peer-urls", d.peers[i], "--listen-client-urls", d.urls[i], "--advertise-client-urls", d.urls[i],
		"--auto-compaction-retention", "0", "--quota-backend-bytes", "8000000000",
		"--backup-to", d.location, "--backup-continuous", "--backup-encrypt-to", d.publicKey)...)
}

// startAll starts all members, and returns how long it takes until they serve.
func (d *deployment) startAll(flags ...string) time.Duration {
	begun := time.Now()
	for i := range d.members {
		d.start(i, flags...)
	}
	for i, url := range d.urls {
		testkit.UntilNoError(d.t, 30*time.Minute, "the members to serve", func() error {
			if !d.members[i].Running() {
				d.t.Fatalf("m%d has exited", i)
			}
			_, _, err := d.try("get", "none", "--endpoints", url)
			return err
		})
	}
	return time.Since(begun)
}

// destroy kills all members at once, and deletes their data.
func (d *deployment) destroy() {
	for _, m := range d.members {
		must(d.t, m.Cmd.Process.Kill())
	}
	for i, m := range d.members {
		<-m.Exited()
		must(d.t, os.RemoveAll(filepath.Join(d.dir, fmt.Sprint("m", i, ".conclave"))))
	}
}

func (d *deployment) restore() time.Duration {
	return d.startAll("--restore-from", d.location, "--restore-key-file", "backup.key")
}

func (d *deployment) leader() (leader int) {
	testkit.Until(d.t, "a leader", func() bool {
		for leader = range d.urls {
			ctx, cancel := context.WithTimeout(d.t.Context(), time.Second)
			status, err := d.client.Status(ctx, d.urls[leader])
			if cancel(); err == nil && status.Leader == status.Header.MemberId {
				return true
			}
		}
		return false
	})
	return leader
}

// awaitBackup waits until the store has a revision, and returns the newest window.
func (d *deployment) awaitBackup(revision int64) (w segment.Window) {
	keys := filepath.Join(d.dir, "credentials")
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
