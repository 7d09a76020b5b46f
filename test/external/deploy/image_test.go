package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// The images of a release load under their names, run under an OCI runtime as they are, and answer to
// etcd's names.
func TestImageRoot(t *testing.T) {
	k := newKubelet(t)
	for n, i := range []image{k.image, k.etcdImage()} {
		dir := t.TempDir()
		// docs/install.md, with a directory in the place of a Docker engine.
		must(t, "skopeo", "copy", "oci-archive:"+i.file, "dir:"+filepath.Join(dir, "copied"))
		out := must(t, "podman", "--root="+filepath.Join(dir, "podman"), "--runroot="+filepath.Join(dir, "run"), "--storage-driver=vfs", "load", "-i", i.file)
		if !strings.Contains(out, ": "+i.name+"\n") {
			t.Errorf("podman has not loaded %s:\n%s", i.name, out)
		}
		space, _ := k.net.join(t, fmt.Sprint("image", n))
		c := k.runc(i, settings{space: space})
		c.await("etcdctl", "put", "k", "v")
		c.await("etcdutl", "version")
		c.await("conclave", "version")
		c.stop()
	}
}

// etcdImage returns the release's image with etcd's layout.
func (k *kubelet) etcdImage() image {
	k.t.Helper()
	i, err := etcdImage()
	k.check(err)
	return i
}

// realEtcd returns an image of the same layout with etcd's own programs, and the libraries that they need.
func (k *kubelet) realEtcd() image {
	k.t.Helper()
	i, root := k.etcdImage(), filepath.Join(k.t.TempDir(), "rootfs")
	k.check(i.lay(root, false))
	i.name, i.root = "", root
	k.check(os.Remove(filepath.Join(root, "usr/local/bin/conclave")))
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		from, to := testproc.Tool(k.t, name), filepath.Join(root, "usr/local/bin", name)
		k.check(os.Remove(to))
		k.check(linkOrCopy(from, to))
		must(k.t, "sh", "-c", `ldd "$0" | grep -o '/[^ ]*' | xargs -r cp --parents -t "$1"`, from, root)
	}
	return i
}

// settings are what a pod or a service sets. The image provides the rest.
type settings struct {
	space                 string
	entrypoint, args, env []string
	user                  *identity
	mounts                map[string]string // the host's directories, by their paths in the container
}

// running is a container under runc.
type running struct {
	*testproc.Program
	k  *kubelet
	id string
}

// runc starts a container.
func (k *kubelet) runc(i image, s settings) *running {
	k.t.Helper()
	bundle, err := os.MkdirTemp(k.dir, "container")
	k.check(err)
	k.check(i.lay(filepath.Join(bundle, "rootfs"), false))
	k.check(os.WriteFile(filepath.Join(bundle, "rootfs/etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644)) // as engines do
	text, err := os.ReadFile(i.spec)
	k.check(err)
	var config map[string]any
	k.check(json.Unmarshal(text, &config))
	process := config["process"].(map[string]any)
	process["terminal"], process["args"] = false, i.argv(s.entrypoint, s.args)
	process["env"] = slices.Concat(i.Config.Env, s.env)
	if s.user != nil {
		process["user"], process["capabilities"] = values{"uid": s.user.user, "gid": s.user.group}, values{}
	}
	// A volume that an engine makes has the image's directory in it, with its owner. umoci
	// would mount an empty one of root's.
	mounts := slices.DeleteFunc(config["mounts"].([]any), func(each any) bool {
		return each.(map[string]any)["destination"] == "/var/lib/conclave"
	})
	for at, from := range s.mounts {
		mounts = append(mounts, values{"type": "bind", "source": from, "destination": at, "options": []string{"rbind"}})
	}
	config["mounts"] = mounts
	namespaces := config["linux"].(map[string]any)["namespaces"].([]any)
	network := slices.IndexFunc(namespaces, func(each any) bool { return each.(map[string]any)["type"] == "network" })
	namespaces[network] = values{"type": "network", "path": filepath.Join("/run/netns", s.space)}
	text, err = json.Marshal(config)
	k.check(err)
	k.check(os.WriteFile(filepath.Join(bundle, "config.json"), text, 0o600))

	c := &running{k: k, id: k.net.prefix + filepath.Base(bundle)}
	c.Program = testproc.Launch(k.t, strings.TrimPrefix(s.space, k.net.prefix), bundle, "runc", "run", c.id)
	k.t.Cleanup(func() { must(k.t, "runc", "delete", "--force", c.id) })
	return c
}

// await runs a command in the container until it succeeds, and returns its output.
func (c *running) await(argv ...string) (out string) {
	c.k.t.Helper()
	c.Await(patience, fmt.Sprint("to run ", argv), func() (err error) {
		out, err = testproc.Try("", "", append([]string{"runc", "exec", c.id}, argv...)...)
		return err
	})
	return out
}

// stop stops the container as an engine does.
func (c *running) stop() {
	c.k.t.Helper()
	must(c.k.t, "runc", "kill", c.id, "TERM")
	if code := c.AwaitExit(patience); code != 0 {
		c.k.t.Errorf("%s has exited with %d", c.Name, code)
	}
}
