package main

import (
	"archive/tar"
	"compress/gzip"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Every user of the image finds the fully trusted public CAs in the first file that Go reads on Linux.
func TestImage_publicRoots(t *testing.T) {
	src, b := fakeBinary()
	image, err := newImage(src, ownImage(src), b)
	if err != nil {
		t.Fatal(err)
	}

	files := mutate.Extract(image)
	defer files.Close()
	archive := tar.NewReader(files)
	for {
		h, err := archive.Next()
		if err != nil {
			t.Fatalf("no root certificates in the image: %v", err)
		}
		if h.Name == "etc/ssl/certs/ca-certificates.crt" && h.Mode&0o004 != 0 {
			break
		}
	}
	text, err := io.ReadAll(archive)
	if err != nil {
		t.Fatal(err)
	}

	names := map[string]bool{}
	present := map[string]bool{}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		names[cert.Subject.CommonName] = true
		present[string(cert.Raw)] = true
	}

	for _, name := range []string{"Amazon Root CA 1", "GTS Root R1", "ISRG Root X1"} {
		if !names[name] {
			t.Errorf("%s is missing", name)
		}
	}
	for r := range bundle.Roots() {
		if r.Constraint != nil && present[string(r.Certificate)] {
			t.Error("the image fully trusts a partly distrusted CA")
		}
	}
}

// Each image keeps its user, its paths and its command. Those of the second are in etcd's Dockerfile
// and in its base, gcr.io/distroless/static-debian12.
func TestImage_layouts(t *testing.T) {
	src, b := fakeBinary()
	for _, c := range []struct {
		variant variant
		name    string
		config  v1.Config
		files   []string
	}{
		{ownImage(src), "localhost/conclave:1.2.3", v1.Config{
			User: "65532:65532", Entrypoint: []string{"/usr/bin/conclave"}, Env: []string{"PATH=/usr/bin"},
			WorkingDir: "/var/lib/conclave", Volumes: map[string]struct{}{"/var/lib/conclave": {}},
		}, []string{"usr/bin/conclave -rwxr-xr-x 0", "usr/bin/etcd Lrwxrwxrwx 0 conclave", "var/lib/conclave drwx------ 65532"}},
		{etcdImage(src), "localhost/conclave/etcd:3.8.9-conclave.1.2.3", v1.Config{
			User: "0", Cmd: []string{"/usr/local/bin/etcd"}, WorkingDir: "/var/lib/etcd/",
			Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt"},
		}, []string{
			"usr/local/bin/conclave -rwxr-xr-x 0", "usr/local/bin/etcd -rwxr-xr-x 0 usr/local/bin/conclave",
			"usr/local/bin/etcdctl -rwxr-xr-x 0 usr/local/bin/conclave", "usr/local/bin/etcdutl -rwxr-xr-x 0 usr/local/bin/conclave",
			"var/etcd drwxr-xr-x 0", "var/lib/etcd drwxr-xr-x 0", "bitnami/etcd/data drwx------ 1001",
		}},
	} {
		if name := c.variant.name + ":" + c.variant.tag; name != c.name {
			t.Errorf("the name is %s, want %s", name, c.name)
		}

		image, err := newImage(src, c.variant, b)
		if err != nil {
			t.Fatal(err)
		}
		file, err := image.ConfigFile()
		if err != nil {
			t.Fatal(err)
		}

		c.config.ExposedPorts = map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}}
		c.config.Labels = file.Config.Labels
		if !reflect.DeepEqual(file.Config, c.config) {
			t.Errorf("%s has %+v, want %+v", c.name, file.Config, c.config)
		}

		files := listTar(t, mutate.Extract(image))
		for _, want := range append(c.files, "tmp dtrwxrwxrwx 0", "etc/ssl/certs/ca-certificates.crt -rw-r--r-- 0",
			"usr/share/doc/conclave/copyright -rw-r--r-- 0", "usr/share/doc/conclave/THIRD-PARTY-LICENSES -rw-r--r-- 0") {
			if !slices.Contains(files, want) {
				t.Errorf("%s lacks %q: %q", c.name, want, files)
			}
		}
	}
}

// kubespray copies etcd-vVERSION-linux-ARCH/etcd, and others extract one program alone.
func TestEtcdArchive_layout(t *testing.T) {
	src, b := fakeBinary()
	out := t.TempDir()
	if err := writeEtcdArchive(src, b, out); err != nil {
		t.Fatal(err)
	}

	f, err := os.Open(filepath.Join(out, "conclave_1.2.3_etcd-v3.8.9-linux-arm64.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}

	const dir = "etcd-v3.8.9-linux-arm64"
	want := []string{
		dir + " drwxr-xr-x 0", dir + "/LICENSE -rw-r--r-- 0", dir + "/THIRD-PARTY-LICENSES -rw-r--r-- 0",
		dir + "/etcd -rwxr-xr-x 0", dir + "/etcdctl -rwxr-xr-x 0", dir + "/etcdutl -rwxr-xr-x 0",
	}
	for _, name := range src.manual() {
		want = append(want, dir+"/"+name+" -rw-r--r-- 0")
	}
	slices.Sort(want)
	if files := listTar(t, z); !slices.Equal(slices.Sorted(slices.Values(files)), want) {
		t.Errorf("files: %q", files)
	}
}

// fakeBinary returns a release whose program is a small file.
func fakeBinary() (source, binary) {
	root := filepath.Join("..", "..")
	file := filepath.Join(root, "LICENSE")
	return source{root: root, version: "1.2.3", etcd: "3.8.9"}, binary{os: "linux", arch: "arm64", path: file, notices: file}
}

// listTar returns the name, the mode, the owner and any link target of each file of a tar.
func listTar(t *testing.T, r io.ReadCloser) (files []string) {
	t.Helper()
	defer r.Close()
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		line := fmt.Sprintf("%s %s %d", filepath.Clean(h.Name), h.FileInfo().Mode(), h.Uid)
		if h.Linkname != "" {
			line += " " + h.Linkname
		}
		files = append(files, line)
	}
}
