package main

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// publishFixture is a built release, a registry on loopback that requires a login, and a gh that records its input.
type publishFixture struct {
	root, out, registry, tag string
	gh                       string
	writes                   atomic.Int64
	denyReads                atomic.Bool
}

func newPublishFixture(t *testing.T) *publishFixture {
	r := &publishFixture{root: newTestRepo(t), out: t.TempDir(), tag: "v1.2.3"}
	run(t, r.root, "git", "tag", r.tag)

	store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if _, password, _ := request.BasicAuth(); password != "token" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if r.denyReads.Load() && request.Method == http.MethodHead {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if request.Method == http.MethodPut {
			r.writes.Add(1)
		}
		store.ServeHTTP(w, request)
	}))
	t.Cleanup(server.Close)
	host := server.Listener.Addr().String()
	r.registry = host + "/owner"

	dir := t.TempDir()
	t.Setenv("DOCKER_CONFIG", dir)
	writeText(t, filepath.Join(dir, "config.json"), `{"auths": {"`+host+`": {"username": "ci", "password": "token"}}}`)

	r.gh = filepath.Join(dir, "gh")
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	writeText(t, r.gh, "#!/bin/sh\nprintf '%s\\n' \"$@\" >\"$0.args\"\ncat >\"$0.notes\"\n")
	must(t, os.Chmod(r.gh, 0o755))

	key, _ := newKey(t)
	must(t, release(r.root, r.out, []string{"linux/amd64"}, key, r.registry))
	return r
}

func (r *publishFixture) publish(step string) error {
	return publish(step, r.root, r.out, r.registry, r.tag)
}

func (r *publishFixture) reference(t *testing.T, path string) name.Tag {
	tag, err := name.NewTag(r.registry + "/" + path)
	must(t, err)
	return tag
}

func TestPublish_images(t *testing.T) {
	r := newPublishFixture(t)
	must(t, r.publish("images"))
	must(t, r.publish("images")) // as in a repeated run

	var digests string
	for _, path := range []string{"conclave:1.2.3", "conclave/etcd:3.8.9-conclave.1.2.3", "charts/conclave:1.2.3"} {
		tag := r.reference(t, path)
		pushed, err := remote.Get(tag, withLogin)
		must(t, err)
		digests += pushed.Digest.Hex + "  " + tag.Repository.Name() + "\n"

		if !strings.HasPrefix(path, "charts/") {
			index, err := pushed.ImageIndex()
			must(t, err)
			must(t, validate.Index(index))
		}
	}
	if got := read(t, filepath.Join(r.out, digestsName)); got != digests {
		t.Errorf("digests to attest:\n%swant:\n%s", got, digests)
	}
}

func TestPublish_helmRendersChart(t *testing.T) {
	helm, err := exec.LookPath("helm")
	if err != nil {
		t.Skip("[host] helm is not installed; run make release-test")
	}
	r := newPublishFixture(t)
	must(t, r.publish("images"))

	t.Setenv("HELM_CACHE_HOME", t.TempDir())
	t.Setenv("HELM_CONFIG_HOME", t.TempDir())
	rendered, err := exec.Command(helm, "template", "conclave", "oci://"+r.registry+"/charts/conclave",
		"--version", "1.2.3", "--plain-http", "--username", "ci", "--password", "token").Output()
	must(t, withStderr(err))

	want := `image: "` + r.registry + `/conclave:1.2.3"`
	if !strings.Contains(string(rendered), want) || strings.Contains(string(rendered), "localhost/conclave") {
		t.Errorf("want only %s in:\n%s", want, rendered)
	}
}

func TestPublish_files(t *testing.T) {
	r := newPublishFixture(t)
	want := []string{"release", "create", "v1.2.3", "--verify-tag", "--title", "conclave 1.2.3", "--notes-file", "-"}
	for _, file := range names(t, r.out) {
		want = append(want, filepath.Join(r.out, file))
	}
	writeText(t, filepath.Join(r.out, "release.key"), "not part of the release")

	must(t, r.publish("images"))
	must(t, r.publish("files"))

	if got := read(t, r.gh+".args"); got != strings.Join(want, "\n")+"\n" {
		t.Errorf("arguments of gh:\n%swant %q", got, want)
	}
	if got := read(t, r.gh+".notes"); got != "See [this]("+repository+"/blob/v1.2.3/docs/a.md#b)." {
		t.Errorf("notes: %q", got)
	}
}

func TestPublish_refusals(t *testing.T) {
	commit := func(t *testing.T, r *publishFixture) {
		writeText(t, filepath.Join(r.root, "CHANGELOG.md"), "# Changelog\n\n## Unreleased\n\nNew.\n")
		run(t, r.root, "git", "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "-qam", "later")
	}
	for _, c := range []struct {
		step, want string
		mistake    func(*testing.T, *publishFixture)
	}{
		{"check", "publishing needs", func(_ *testing.T, r *publishFixture) { r.registry = "" }},
		{"check", "invalid RELEASE_REGISTRY", func(_ *testing.T, r *publishFixture) { r.registry += "/" }},
		{"check", "says 1.2.3", func(_ *testing.T, r *publishFixture) { r.tag += "-rc.1" }},
		{"check", "does not have the tag", commit},
		{"check", "no release notes", func(t *testing.T, r *publishFixture) {
			commit(t, r)
			run(t, r.root, "git", "tag", "--force", r.tag)
		}},
		{"images", "work tree differs", func(t *testing.T, r *publishFixture) {
			writeText(t, filepath.Join(r.root, chartDir, "my-values.yaml"), "")
		}},
		{"images", "not signed", func(t *testing.T, r *publishFixture) {
			must(t, os.Remove(filepath.Join(r.out, sumsName+".sig")))
		}},
		{"images", "does not match its checksum", func(t *testing.T, r *publishFixture) {
			writeText(t, filepath.Join(r.out, "conclave_1.2.3_amd64.deb"), "")
		}},
		{"images", "was not built from", func(_ *testing.T, r *publishFixture) { r.registry += "/other" }},
		{"images", "check whether", func(_ *testing.T, r *publishFixture) { r.denyReads.Store(true) }},
		{"images", "already published", func(t *testing.T, r *publishFixture) {
			must(t, remote.Write(r.reference(t, "charts/conclave:1.2.3"), empty.Image, withLogin))
		}},
		{"files", "run make publish-images", func(*testing.T, *publishFixture) {}},
	} {
		t.Run(c.want, func(t *testing.T) {
			r := newPublishFixture(t)
			c.mistake(t, r)
			r.writes.Store(0)

			if err := r.publish(c.step); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v", err)
			}
			if _, err := os.Stat(r.gh + ".args"); err == nil || r.writes.Load() > 0 {
				t.Error("something was published")
			}
		})
	}
}

// A file with a new extension must not be left out silently.
func TestChart_hasEveryFile(t *testing.T) {
	src := source{root: filepath.Join("..", "..")}
	tracked, err := exec.Command("git", "-C", src.root, "ls-files", chartDir).Output()
	must(t, withStderr(err))

	packaged := src.manual()
	for file := range strings.FieldsSeq(string(tracked)) {
		if !slices.Contains(packaged, file) {
			t.Errorf("%s is not packaged; see isExample", file)
		}
	}
}

func writeText(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.WriteFile(file, []byte(text), 0o644))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
