package deploy

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

// composeFile is read by the package that docker compose reads it with.
var composeFile = filepath.Join("..", "..", "..", "deploy", "containers", "compose.yaml")

// container is one service of the file, with its volumes mounted.
type container struct {
	k           *kubelet
	space, root string
	service     types.ServiceConfig
}

// mounted mounts directories before it runs a command, each given as mode, source and target. The
// command has its own mount namespace.
const mounted = `while [ "$1" != -- ]; do mount --bind -o "$1" "$2" "$3" || exit; shift 3; done; shift; exec "$@"`

func (c container) command(ctx context.Context, args ...string) *exec.Cmd {
	argv := []string{"netns", "exec", c.space, "sh", "-c", mounted, "sh"}
	for _, v := range c.service.Volumes {
		name := cmp.Or(v.Source, filepath.Base(c.root)) // an anonymous volume belongs to its container
		volume, at := filepath.Join(c.k.dir, "volume-"+name), filepath.Join(c.root, v.Target)
		c.k.check(os.MkdirAll(at, 0o755))
		if err := os.Mkdir(volume, 0o700); err == nil && v.Target == "/var/lib/conclave" {
			c.k.check(os.Chown(volume, 65532, 65532)) // as that directory of the image
		}
		argv = append(argv, map[bool]string{false: "rw", true: "ro"}[v.ReadOnly], volume, at)
	}
	argv = append(argv, "--", "chroot", "--userspec=65532:65532", c.root, "/usr/bin/conclave")
	cmd := exec.CommandContext(ctx, "ip", append(argv, args...)...)
	cmd.Env = []string{"PATH=/usr/bin:/usr/sbin:/bin:/sbin"}
	for name, value := range c.service.Environment {
		cmd.Env = append(cmd.Env, name+"="+*value)
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = time.Minute
	return cmd
}

func (c container) run(t *testing.T, args ...string) string {
	t.Helper()
	var problems bytes.Buffer
	cmd := c.command(t.Context(), args...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", c.service.Name, args, err, out, &problems)
	}
	return string(out)
}

// Three containers form a cluster, and the commands in the file give a client.
func TestComposeRoot_forms(t *testing.T) {
	k := newKubelet(t)
	options, err := cli.NewProjectOptions([]string{composeFile})
	k.check(err)
	project, err := options.LoadProject(t.Context())
	k.check(err)
	all, hosts := map[string]container{}, "127.0.0.1 localhost\n"
	for name, service := range project.Services {
		c := container{k: k, root: filepath.Join(k.dir, name), service: service}
		var addr string
		c.space, addr = k.net.join(t, name)
		hosts += addr + " " + name + "\n"
		all[name] = c
	}
	for _, c := range all {
		k.check(os.MkdirAll(filepath.Join(c.root, "usr/bin"), 0o755))
		k.check(os.MkdirAll(filepath.Join(c.root, "etc"), 0o755))
		k.check(linkOrCopy(k.binary, filepath.Join(c.root, "usr/bin/conclave")))
		k.check(os.WriteFile(filepath.Join(c.root, "etc/hosts"), []byte(hosts), 0o644))
	}
	for range 2 { // once for each `docker compose up`
		all["secret"].run(t, all["secret"].service.Command...)
	}
	for name, c := range all {
		if _, waits := c.service.DependsOn["secret"]; !waits {
			continue
		}
		ctx, stop := context.WithCancel(context.Background())
		cmd, log := c.command(ctx, c.service.Command...), new(bytes.Buffer)
		cmd.Stderr = log
		k.check(cmd.Start())
		t.Cleanup(func() {
			stop()
			if err := cmd.Wait(); t.Failed() {
				t.Logf("%s: %v\n%s", name, err, log)
			}
		})
	}
	text, err := os.ReadFile(composeFile)
	k.check(err)
	line := func(pattern string) []string {
		found := regexp.MustCompile(pattern).FindSubmatch(text)
		if found == nil {
			t.Fatalf("the file has no line %s", pattern)
		}
		return strings.Fields(string(found[1]))
	}
	issue, put := line(`exec m1 conclave (cert issue .*) >client.pem`), line(`conclave (--endpoints .*)`)
	m1 := all["m1"]
	deadline := time.Now().Add(patience)
	for {
		out, err := m1.command(t.Context(), issue...).Output()
		if err == nil {
			k.check(os.WriteFile(filepath.Join(m1.root, "client.pem"), out, 0o644))
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(fmt.Errorf("no certificate: %w", err))
		}
		time.Sleep(100 * time.Millisecond)
	}
	if out := m1.run(t, append([]string{"--command-timeout=1m"}, put...)...); out != "OK\n" {
		t.Errorf("put said %q", out)
	}
	if out := m1.run(t, append(put[:len(put)-3:len(put)-3], "member", "list")...); strings.Count(out, ", started, ") != 3 {
		t.Errorf("members:\n%s", out)
	}
}
