package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/test/testproc"
)

// etcdImage returns the release's image with etcd's layout.
func (bed *testbed) etcdImage() image {
	bed.t.Helper()
	i, err := etcdImage()
	bed.check(err)
	return i
}

// realEtcd returns an image of the same layout with etcd's own programs, and the libraries that they need.
func (bed *testbed) realEtcd() image {
	bed.t.Helper()
	i := bed.etcdImage()
	root := filepath.Join(bed.t.TempDir(), "rootfs")
	bed.check(i.copyInto(root))
	i.name = ""
	i.root = root

	bed.check(os.Remove(filepath.Join(root, "usr/local/bin/conclave")))
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		from := testproc.Tool(bed.t, name)
		to := filepath.Join(root, "usr/local/bin", name)
		bed.check(os.Remove(to))
		bed.check(linkOrCopy(from, to))
		mustRun(bed.t, "sh", "-c", `ldd "$0" | grep -o '/[^ ]*' | xargs -r cp --parents -t "$1"`, from, root)
	}
	return i
}

// containerOptions are what a static pod sets. The image provides the rest.
type containerOptions struct {
	netns            string // the network namespace
	entrypoint, args []string
	mounts           map[string]string // the host's directories, by their paths in the container
}

// runningContainer is a container under runc.
type runningContainer struct {
	*testproc.Program
	bed *testbed
	id  string
}

// runc starts a container.
func (bed *testbed) runc(i image, s containerOptions) *runningContainer {
	bed.t.Helper()
	bundle, err := os.MkdirTemp(bed.dir, "container")
	bed.check(err)
	bed.check(i.copyInto(filepath.Join(bundle, "rootfs")))
	bed.check(os.WriteFile(filepath.Join(bundle, "rootfs/etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644)) // as engines do

	text, err := os.ReadFile(i.spec)
	bed.check(err)
	var config map[string]any
	bed.check(json.Unmarshal(text, &config))

	process := config["process"].(map[string]any)
	process["terminal"] = false
	process["args"] = i.argv(s.entrypoint, s.args)
	process["env"] = i.Config.Env

	mounts := config["mounts"].([]any)
	for destination, source := range s.mounts {
		mounts = append(mounts, values{"type": "bind", "source": source, "destination": destination, "options": []string{"rbind"}})
	}
	config["mounts"] = mounts

	namespaces := config["linux"].(map[string]any)["namespaces"].([]any)
	network := slices.IndexFunc(namespaces, func(namespace any) bool { return namespace.(map[string]any)["type"] == "network" })
	namespaces[network] = values{"type": "network", "path": filepath.Join("/run/netns", s.netns)}

	text, err = json.Marshal(config)
	bed.check(err)
	bed.check(os.WriteFile(filepath.Join(bundle, "config.json"), text, 0o600))

	c := &runningContainer{bed: bed, id: bed.net.prefix + filepath.Base(bundle)}
	c.Program = testproc.Launch(bed.t, strings.TrimPrefix(s.netns, bed.net.prefix), bundle, "runc", "run", c.id)
	bed.t.Cleanup(func() { mustRun(bed.t, "runc", "delete", "--force", c.id) })
	return c
}

// await runs a command in the container until it succeeds, and returns its output.
func (c *runningContainer) await(argv ...string) (out string) {
	c.bed.t.Helper()
	c.Await(testTimeout, fmt.Sprint("to run ", argv), func() (err error) {
		out, err = testproc.Try("", "", append([]string{"runc", "exec", c.id}, argv...)...)
		return err
	})
	return out
}

// stop stops the container as an engine does.
func (c *runningContainer) stop() {
	c.bed.t.Helper()
	mustRun(c.bed.t, "runc", "kill", c.id, "TERM")
	if code := c.AwaitExit(testTimeout); code != 0 {
		c.bed.t.Errorf("%s has exited with %d", c.Name, code)
	}
}
