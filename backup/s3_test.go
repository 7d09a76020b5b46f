package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var seaweed = flag.String("seaweedfs", "", "SeaweedFS' program weed, for tests against a real S3 server; make soak T=backups gives it")

// s3Server is a SeaweedFS server that the test has started.
type s3Server struct {
	addr  string
	admin *minio.Client
}

// Users of the server, by their keys; the secret is the key backwards.
const (
	s3Writer = "WRITER"
	s3Reader = "READER"
	s3Admin  = "ADMIN"
)

func secretOf(key string) string {
	var out []byte
	for i := range len(key) {
		out = append(out, key[len(key)-1-i])
	}
	return string(out)
}

// startS3 starts a server that listens only on loopback, with the bucket "backups".
func startS3(t *testing.T, dir string, args ...string) s3Server {
	t.Helper()
	if *seaweed == "" {
		testkit.SkipForSuite(t, "backups", "needs SeaweedFS as its S3 server")
	}

	type identity struct {
		Name        string              `json:"name"`
		Credentials []map[string]string `json:"credentials"`
		Actions     []string            `json:"actions"`
	}
	var users struct {
		Identities []identity `json:"identities"`
	}
	for key, actions := range map[string][]string{
		s3Admin: {"Admin"}, s3Writer: {"Read:backups", "Write:backups", "List:backups"}, s3Reader: {"Read:backups", "List:backups"},
	} {
		users.Identities = append(users.Identities, identity{key, []map[string]string{{"accessKey": key, "secretKey": secretOf(key)}}, actions})
	}

	config, err := json.Marshal(users)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "users.json")
	if err := os.WriteFile(file, config, 0o600); err != nil {
		t.Fatal(err)
	}

	command := []string{"server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-s3.config=" + file, "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=64"}
	var addr string
	// s3.port comes last, so that addr is the S3 address after the loop.
	for _, port := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port"} {
		addr = testkit.Addr(t)
		command = append(command, "-"+port+"="+addr[strings.LastIndex(addr, ":")+1:])
	}
	command = append(command, "-filer.localSocket="+filepath.Join(dir, "filer.sock"), "-s3.localSocket="+filepath.Join(dir, "s3.sock"))

	cmd := exec.Command(*seaweed, append(command, args...)...)
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.Dir = dir
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			text := output.String()
			t.Log(text[max(0, len(text)-4000):])
		}
	})

	admin, err := minio.New(addr, &minio.Options{Creds: credentials.NewStaticV4(s3Admin, secretOf(s3Admin), ""), Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		t.Fatal(err)
	}
	testkit.UntilNoError(t, 2*time.Minute, "the bucket", func() error { return admin.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) })

	// A new server accepts one upload, and then can block for 15 seconds while it creates volumes.
	for _, size := range []int64{1000, 1000, 2 * defaultPartSize} {
		testkit.UntilNoError(t, 2*time.Minute, "the volumes", func() error {
			_, err := admin.PutObject(t.Context(), "backups", "probe", bytes.NewReader(make([]byte, size)), size, minio.PutObjectOptions{})
			return errors.Join(err, admin.RemoveObject(t.Context(), "backups", "probe", minio.RemoveObjectOptions{}))
		})
	}
	return s3Server{addr, admin}
}

// openAs opens the store with a user's credentials, at the address of the server or of a proxy.
func (s s3Server) openAs(t *testing.T, key, secret, addr, bucket string) Store {
	t.Helper()
	file := filepath.Join(t.TempDir(), "credentials")
	text := fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key=%s\n", key, secret)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	store, own, err := OpenStore("s3://"+bucket+"/clusters/a?endpoint="+url.QueryEscape("http://"+addr), file)
	if err != nil || own {
		t.Fatal(own, err)
	}
	return store
}

// proxy forwards connections to a server. It closes a connection after cut bytes. After mute bytes it
// discards the rest, so that no response arrives. A limit of 0 is disabled.
type proxy struct {
	addr                   string
	closeAfter, stallAfter atomic.Int64
}

func startProxy(t *testing.T, to string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{addr: l.Addr().String()}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go p.serve(client, to)
		}
	}()
	return p
}

func (p *proxy) serve(client net.Conn, to string) {
	defer client.Close()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()

	go func() {
		_, _ = io.Copy(client, server)
		client.Close()
	}()

	buf := make([]byte, 64<<10)
	for sent := int64(0); ; {
		n, err := client.Read(buf)
		if err != nil {
			return
		}

		sent += int64(n)
		if cut := p.closeAfter.Load(); cut > 0 && sent > cut {
			return
		}
		if mute := p.stallAfter.Load(); mute > 0 && sent > mute {
			continue
		}
		if _, err := server.Write(buf[:n]); err != nil {
			return
		}
	}
}

// content returns the bytes of a test's backup.
func content(size int) []byte {
	data := make([]byte, size)
	random := rand.NewChaCha8([32]byte{byte(size)})
	_, _ = random.Read(data) // never fails
	return data
}

var sample = Name{Cluster: 1, Member: 2, Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Revision: 7}

func TestBucket_realServer(t *testing.T) {
	server := startS3(t, t.TempDir())
	faultProxy := startProxy(t, server.addr)
	store := server.openAs(t, s3Writer, secretOf(s3Writer), faultProxy.addr, "backups")
	expectStored := func(want ...Stored) {
		t.Helper()
		list, err := store.List(t.Context())
		sortBackups(list)
		if err != nil || fmt.Sprint(list) != fmt.Sprint(want) {
			t.Errorf("found %v, %v", list, err)
		}
	}

	large := content(40 << 20) // three parts
	put := func(ctx context.Context, store Store, name Name, data []byte) error {
		return store.Put(ctx, name, bytes.NewReader(data), int64(len(data)))
	}

	expectStored()
	faultProxy.closeAfter.Store(3 << 20)
	if err := put(t.Context(), store, sample, large); err == nil {
		t.Error("the connection was cut in each part, without an error")
	}
	expectStored()

	faultProxy.closeAfter.Store(0)
	faultProxy.stallAfter.Store(20 << 20)
	ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, errStalled)
	defer cancel()
	if err := put(ctx, store, sample, large); err == nil || ctx.Err() == nil {
		t.Errorf("a server that does not answer: %v", err)
	}
	faultProxy.stallAfter.Store(0)
	expectStored()

	faultProxy.closeAfter.Store(30 << 20) // the part that is cut is sent again

	// A member's next backup removes the unfinished uploads of its killed process, and keeps others'.
	other := sample
	other.Member++
	core := minio.Core{Client: server.admin}
	for _, name := range []Name{sample, other} {
		if _, err := core.NewMultipartUpload(t.Context(), "backups", "clusters/a/"+name.String(), minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	small := sample
	small.Revision++
	if err := errors.Join(put(t.Context(), store, sample, large), put(t.Context(), store, small, large[:1000])); err != nil {
		t.Fatal(err)
	}
	expectStored(Stored{sample, 40 << 20}, Stored{small, 1000})

	var unfinished []string
	for u := range core.Client.ListIncompleteUploads(t.Context(), "backups", "clusters/a/", true) {
		unfinished = append(unfinished, path.Base(u.Key))
	}
	if len(unfinished) != 1 || unfinished[0] != other.String() {
		t.Errorf("unfinished are %v", unfinished)
	}

	r, err := store.Open(t.Context(), sample)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, r); err != nil || r.Close() != nil || !bytes.Equal(sum.Sum(nil), sha256Of(large)) {
		t.Errorf("the content differs from what was stored: %v", err)
	}

	if err := store.Delete(t.Context(), sample); err != nil {
		t.Error(err)
	}
	expectStored(Stored{small, 1000})

	for want, other := range map[string]Store{
		"allow these credentials to":   server.openAs(t, s3Reader, secretOf(s3Reader), server.addr, "backups"),
		"does not know the access key": server.openAs(t, "NOBODY", "x", server.addr, "backups"),
		"check the secret key":         server.openAs(t, s3Writer, "wrong", server.addr, "backups"),
		"create the bucket":            server.openAs(t, s3Admin, secretOf(s3Admin), server.addr, "missing"),
	} {
		if err := put(t.Context(), other, sample, large[:1000]); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%v; it should say %q", err, want)
		}
	}
	expectStored(Stored{small, 1000})
}

func sha256Of(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// The server's disk is full. The test mounts a small file system, which requires root.
func TestBucketRoot_fullDisk(t *testing.T) {
	dir := t.TempDir()
	if os.Getuid() != 0 {
		testkit.SkipHost(t, "needs root, for a disk of its own")
	}

	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=48m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})

	server := startS3(t, dir, "-volume.minFreeSpace=1MiB")
	store := server.openAs(t, s3Writer, secretOf(s3Writer), server.addr, "backups")
	data := content(80 << 20)

	err := store.Put(t.Context(), sample, bytes.NewReader(data), int64(len(data)))
	list, listErr := store.List(t.Context())
	if err == nil || listErr != nil || len(list) > 0 {
		t.Errorf("listed %v, %v after the error %v", list, listErr, err)
	}
	t.Log(err)
}
