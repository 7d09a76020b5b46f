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
const mounted = `while [ "$1" != -- ]; do /bin/mount --bind -o "$1" "$2" "$3" || exit; shift 3; done; shift; exec "$@"`

// command returns the container's process, from the release's image.
func (c container) command(ctx context.Context, args ...string) *exec.Cmd {
	return c.commandIn(ctx, "", args)
}

func (c container) commandIn(ctx context.Context, dir string, args []string) *exec.Cmd {
	i, err := ownImage()
	c.k.check(err)
	c.k.check(i.lay(c.root, c.service.ReadOnly))
	enter := []string{"ip", "netns", "exec", c.space, "/bin/sh", "-c", mounted, "sh"}
	for _, v := range c.service.Volumes {
		name := cmp.Or(v.Source, filepath.Base(c.root)) // an anonymous volume belongs to its container
		volume, at := filepath.Join(c.k.dir, "volume-"+name), filepath.Join(c.root, v.Target)
		c.k.check(os.MkdirAll(at, 0o755))
		if err := os.Mkdir(volume, 0o700); err == nil { // a new volume gets its owner from the image
			must(c.k.t, "chown", "--reference="+at, volume)
		}
		enter = append(enter, map[bool]string{false: "rw", true: "ro"}[v.ReadOnly], volume, at)
	}
	i.Config.WorkingDir = cmp.Or(dir, i.Config.WorkingDir)
	cmd := i.chrooted(ctx, append(enter, "--"), c.root, i.user(), i.argv(c.service.Entrypoint, args))
	for name, value := range c.service.Environment {
		cmd.Env = append(cmd.Env, name+"="+*value)
	}
	return cmd
}

// run runs a command that exits. It does so in the root directory, where tests put the user's files.
func (c container) run(t *testing.T, args ...string) string {
	t.Helper()
	var problems bytes.Buffer
	cmd := c.commandIn(t.Context(), "/", args)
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
		k.check(k.image.lay(c.root, false))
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
