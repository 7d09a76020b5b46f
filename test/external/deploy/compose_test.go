package deploy

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

// composeFile is read by the package that docker compose reads it with.
var composeFile = filepath.Join("..", "..", "..", "deploy", "containers", "compose.yaml")

// container is one service of the file, with its volumes mounted.
type container struct {
	k           *testbed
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
