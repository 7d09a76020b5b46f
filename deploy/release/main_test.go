package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A commit produces identical files in any directory, and they can be verified with openssl and sha256sum.
func TestRelease_sameFilesTwiceAndVerifiable(t *testing.T) {
	first := newTestRepo(t)
	second := filepath.Join(t.TempDir(), "elsewhere")
	run(t, "", "git", "clone", "-q", first, second)
	key, public := newKey(t)
	targets := []string{"linux/amd64", "linux/arm64"}

	var outs []string
	for _, root := range []string{first, second} {
		out := filepath.Join(t.TempDir(), "dist")
		if err := release(root, out, targets, key, projectRegistry); err != nil {
			t.Fatal(err)
		}
		outs = append(outs, out)
	}

	files := names(t, outs[0])
	want := []string{
		"SHA256SUMS", "SHA256SUMS.sig", "conclave-1.2.3.tgz", "conclave-etcd-compat_1.2.3_all.deb", "conclave-etcd-compat_1.2.3_all.rpm",
		"conclave_1.2.3_amd64.deb", "conclave_1.2.3_amd64.rpm", "conclave_1.2.3_arm64.deb", "conclave_1.2.3_arm64.rpm",
		"conclave_1.2.3_etcd-image.tar", "conclave_1.2.3_etcd-v3.8.9-linux-amd64.tar.gz", "conclave_1.2.3_etcd-v3.8.9-linux-arm64.tar.gz",
		"conclave_1.2.3_image.tar", "conclave_1.2.3_linux_amd64.cdx.json", "conclave_1.2.3_linux_amd64.tar.gz",
		"conclave_1.2.3_linux_arm64.cdx.json", "conclave_1.2.3_linux_arm64.tar.gz",
	}
	if !slices.Equal(files, want) {
		t.Errorf("files: %q", files)
	}

	for _, name := range files {
		if read(t, filepath.Join(outs[0], name)) != read(t, filepath.Join(outs[1], name)) {
			t.Errorf("%s differs", name)
		}
		if !strings.HasPrefix(name, sumsName) && !strings.Contains(read(t, filepath.Join(outs[0], sumsName)), "  "+name+"\n") {
			t.Errorf("%s has no checksum", name)
		}
	}

	run(t, outs[0], "openssl", "dgst", "-sha256", "-verify", public, "-signature", "SHA256SUMS.sig", "SHA256SUMS")
	run(t, outs[0], "sha256sum", "--check", "--strict", "SHA256SUMS")

	// An earlier release in the output directory is replaced, and unrelated files are kept.
	unrelated := filepath.Join(outs[0], "notes.txt")
	if err := os.WriteFile(unrelated, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := release(first, outs[0], []string{"linux/amd64"}, "", projectRegistry); err != nil {
		t.Fatal(err)
	}
	if files := names(t, outs[0]); slices.Contains(files, "SHA256SUMS.sig") || slices.Contains(files, "conclave_1.2.3_arm64.deb") || !slices.Contains(files, "notes.txt") {
		t.Errorf("files of the next release: %q", files)
	}
}

func TestBuild_givenBinary(t *testing.T) {
	src := source{root: newTestRepo(t)}
	compiled, err := build(src, t.TempDir(), "linux/amd64")
	if err != nil {
		t.Fatal(err)
	}
	prebuilt, err := build(src, t.TempDir(), "linux/amd64="+compiled.path)
	if err != nil || prebuilt.path != compiled.path || prebuilt.arch != "amd64" {
		t.Errorf("got %s for %s, %v; want %s for amd64", prebuilt.path, prebuilt.arch, err, compiled.path)
	}
}

func TestRelease_refusals(t *testing.T) {
	root := newTestRepo(t)
	out := filepath.Join(t.TempDir(), "dist")
	if err := release(root, out, nil, filepath.Join(root, "LICENSE"), projectRegistry); err == nil || !strings.Contains(err.Error(), "contains no PEM-encoded ECDSA key; generate one with: openssl") {
		t.Errorf("invalid key: %v", err)
	}
	run(t, root, "git", "tag", "v1.3.0")
	if err := release(root, out, []string{"linux/amd64"}, "", projectRegistry); err == nil || !strings.Contains(err.Error(), "the tag v1.3.0, but internal/base/version says 1.2.3") {
		t.Errorf("a tag of another version: %v", err)
	}
}

// Each program's name has scripts of its own, where the shells of the system look for them.
func TestCompletions_forEachName(t *testing.T) {
	src := source{root: filepath.Join("..", "..")}
	for format, want := range map[string][]string{
		"deb": {"/usr/share/bash-completion/completions/etcdctl", "/usr/share/zsh/vendor-completions/_etcdctl", "/usr/share/fish/vendor_completions.d/etcdctl.fish"},
		"rpm": {"/usr/share/bash-completion/completions/etcdctl", "/usr/share/zsh/site-functions/_etcdctl", "/usr/share/fish/vendor_completions.d/etcdctl.fish"},
	} {
		contents, err := completionsFor(src, "etcdctl", format, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, c := range contents {
			got = append(got, c.Destination)
			if text := read(t, c.Source); strings.Contains(text, "conclave") || !strings.Contains(text, "command etcdctl __complete") {
				t.Errorf("%s is not for etcdctl: %s", c.Destination, text)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s has %q", format, got)
		}
	}
}

// newTestRepo creates a repository with the inputs of a release, and a trivial main package.
func newTestRepo(t *testing.T) string {
	t.Helper()
	root := filepath.Join(t.TempDir(), "tree")
	for name, text := range map[string]string{
		"go.mod":                       "module github.com/conclave-kv/conclave\n\ngo 1.26\n",
		"cmd/conclave/main.go":         "package main\n\nfunc main() {}\n",
		"internal/base/version/doc.go": "package version\n\nconst Conclave = \"1.2.3\"\n\nconst (\n\tEtcdServer = \"3.8.9\"\n)\n",
		"CHANGELOG.md":                 "# Changelog\n\n## 1.2.3\n\nSee [this](docs/a.md#b).\n\n## 1.2.2\n\nOlder.\n",
		"LICENSE":                      "as you like\n",
		"docs/reference/conclave.1":    ".TH CONCLAVE 1\n",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.CopyFS(filepath.Join(root, "deploy", "systemd"), os.DirFS(filepath.Join("..", "systemd"))); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(root, "deploy", "release", "scripts"), os.DirFS("scripts")); err != nil {
		t.Fatal(err)
	}
	scripts := filepath.Join("cmd", "conclave", "commands", "completion")
	if err := os.CopyFS(filepath.Join(root, scripts), os.DirFS(filepath.Join("..", "..", scripts))); err != nil {
		t.Fatal(err)
	}
	run(t, "", "cp", "-RL", filepath.Join("..", "kubernetes"), filepath.Join(root, "deploy"))

	run(t, root, "git", "init", "-q")
	run(t, root, "git", "add", ".")
	run(t, root, "git", "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "-q", "-m", "all of it")
	return root
}

// newKey generates a key pair, and returns the paths of both files.
func newKey(t *testing.T) (private, public string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	private, public = filepath.Join(dir, "key.pem"), filepath.Join(dir, "public.pem")
	privateDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	publicDER, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		t.Fatal(err)
	}

	for path, block := range map[string]*pem.Block{private: {Type: "PRIVATE KEY", Bytes: privateDER}, public: {Type: "PUBLIC KEY", Bytes: publicDER}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return private, public
}

func names(t *testing.T, dir string) []string {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, f := range list {
		out = append(out, f.Name())
	}
	return out
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func run(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
}
