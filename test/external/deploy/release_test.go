package deploy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// buildRelease returns the directory with the release under test: CONCLAVE_RELEASE, or else a build
// of this checkout.
var buildRelease = sync.OnceValues(func() (string, error) {
	if dir := os.Getenv("CONCLAVE_RELEASE"); dir != "" {
		return filepath.Abs(dir)
	}
	dir := filepath.Join(scratch, "dist")
	build := exec.Command("go", "run", ".", "-targets=linux/"+runtime.GOARCH, "-out="+dir)
	build.Dir = filepath.Join("..", "..", "..", "deploy", "release")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("release: %w\n%s", err, out)
	}
	return dir, nil
})

// releaseFile returns the one file of the release that matches a pattern.
func releaseFile(pattern string) (string, error) {
	dir, err := buildRelease()
	if err != nil {
		return "", err
	}
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if len(found) != 1 {
		return "", errors.Join(err, fmt.Errorf("want one %s in %s, have %q", pattern, dir, found))
	}
	return found[0], nil
}

// image is an unpacked image.
type image struct {
	file, name string // the archive, and the name with the tag that it gets in a container engine
	root, spec string // the directory with its files, and the runtime configuration that umoci has derived
	Config     struct {
		Entrypoint, Cmd, Env []string
	}
}

var etcdImage = sync.OnceValues(func() (image, error) { return unpack("conclave_*_etcd-image.tar") })

func unpack(pattern string) (i image, err error) {
	if i.file, err = releaseFile(pattern); err != nil {
		return i, err
	}

	dir := filepath.Join(scratch, filepath.Base(i.file))
	i.root = filepath.Join(dir, "bundle/rootfs")
	i.spec = filepath.Join(dir, "bundle/config.json")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return i, err
	}

	text, err := testproc.Try(dir, "", "sh", "-c", `tar -xf "$0" && cat index.json`, i.file)
	var index struct {
		Manifests [1]struct{ Annotations map[string]string }
	}
	if err := cmp.Or(err, json.Unmarshal([]byte(text), &index)); err != nil {
		return i, err
	}

	names := index.Manifests[0].Annotations
	i.name = names["io.containerd.image.name"]
	text, err = testproc.Try(dir, "", "sh", "-c", `umoci unpack --image "$0" bundle && chmod 755 bundle && skopeo inspect --config "oci:$0"`,
		dir+":"+names["org.opencontainers.image.ref.name"])
	err = cmp.Or(err, json.Unmarshal([]byte(text), &i))
	return i, err
}

// copyInto adds the image's files to a root directory, with their owners and modes. Files that are there stay.
func (i image) copyInto(root string) error {
	return filepath.Walk(i.root, func(from string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		to := filepath.Join(root, strings.TrimPrefix(from, i.root))
		if _, err := os.Lstat(to); err == nil {
			return nil
		}
		if !info.IsDir() {
			return linkOrCopy(from, to)
		}
		mode := info.Mode()
		owner := info.Sys().(*syscall.Stat_t)
		return errors.Join(os.Mkdir(to, 0o700), os.Chown(to, int(owner.Uid), int(owner.Gid)), os.Chmod(to, mode))
	})
}

// argv returns the command line of a container. Kubernetes calls the entrypoint "command".
func (i image) argv(entrypoint, args []string) []string {
	switch {
	case len(entrypoint) > 0:
		return slices.Concat(entrypoint, args)
	case len(args) > 0:
		return slices.Concat(i.Config.Entrypoint, args)
	}
	return slices.Concat(i.Config.Entrypoint, i.Config.Cmd)
}
