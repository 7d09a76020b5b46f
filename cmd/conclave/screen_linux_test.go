package main

import (
	"io"
	"os/exec"
	"strings"
	"testing"
)

// Both streams are protected on a terminal, except under etcdctl's name.
func TestTerminal_controlCharacters(t *testing.T) {
	t.Parallel()
	const title = "\x1b]0;title\a"
	for _, c := range []struct {
		program string
		args    []string
		want    string
	}{
		{"conclave", []string{"host-key", "new", "--out", title}, `wrote \x1b]0;title\x07: `},
		{"conclave", []string{"snapshot", "status", title}, `\x1b]0;title\x07`},
		{"etcdctl", []string{"snapshot", "status", title}, title},
	} {
		if got := onTerminal(t, t.TempDir(), nil, c.program, c.args...); !strings.Contains(got, c.want) || (c.program == "conclave" && strings.Contains(got, title)) {
			t.Errorf("%s %q printed %q, want %q", c.program, c.args, got, c.want)
		}
	}
}

func TestTerminal_colors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	onTerminal(t, dir, nil, "conclave", "cert", "ca", "init", "--dir", ".")
	for variable, want := range map[string]bool{"TERM=xterm": true, "TERM=dumb": false, "NO_COLOR=1": false} {
		got := onTerminal(t, dir, []string{variable}, "conclave", "cert", "verify", "ca.pem", "--cacert", "ca.pem")
		if !strings.Contains(got, "STATUS") || strings.Contains(got, "\x1b[") != want {
			t.Errorf("with %s: %q", variable, got)
		}
	}
}

// onTerminal returns what a program prints to a terminal on both streams.
func onTerminal(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	screen, terminal := openTerminal(t)
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = childEnv(env...)
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = terminal.Close()
	text, _ := io.ReadAll(screen) // ends with EIO when the program exits
	_ = cmd.Wait()                // only the output matters
	return string(text)
}

func TestTerminal_grantInWords(t *testing.T) {
	c := startAccessCluster(t)
	c.run("role add a")
	for args, want := range map[string]string{
		"readwrite /app/ /config/": `can read and write all keys from "/app/" up to, but excluding, "/config/". That is one range`,
		"read /app/":               `can read only the single key "/app/". For the keys under it, add --prefix.`,
		"write /app/ --prefix":     `can write all keys that begin with "/app/".`,
		"read --from-key /app/":    `can read all keys from "/app/" on.`,
	} {
		screen := onTerminal(t, c.dir, nil, "conclave", strings.Fields("--endpoints "+c.endpoint+" role grant-permission a "+args)...)
		if got := strings.Join(strings.Fields(screen), " "); !strings.HasPrefix(got, "Role a updated") || !strings.Contains(got, want) {
			t.Errorf("%s: %s", args, screen)
		}
	}
}

func TestTerminal_userGet(t *testing.T) {
	c := startAccessCluster(t)
	c.run("role add team --read /shared/")
	c.run("user add web --readwrite /web/ --role team --cert-out DIR/web")
	const plain = "User: web Roles: team user:web"
	const access = plain + ` Permissions: read all keys that begin with "/shared/" (role team) ` +
		`read and write all keys that begin with "/web/" (role user:web) Rights: renew (role user:web) `

	userGet := func(program, flags string) string {
		screen := onTerminal(t, c.dir, nil, program, strings.Fields(flags+" user get web")...)
		return strings.Join(strings.Fields(screen), " ")
	}
	asRoot := "--endpoints " + c.endpoint
	asWeb := "--endpoints " + c.memberURL + " --cacert web/ca.pem --cert web/web.pem --key web/web-key.pem"

	if got := userGet("conclave", asRoot); !strings.HasPrefix(got, access+"Certificates, join tokens and login rules: client certificate ") {
		t.Errorf("as root: %s", got)
	}
	if got := userGet("conclave", asWeb); !strings.HasPrefix(got, access+"Certificates: not shown") {
		t.Errorf("as web: %s", got)
	}
	if got := userGet("etcdctl", asRoot); got != plain {
		t.Errorf("as etcdctl: %s", got)
	}
	if got := c.run("user get web"); got != "User: web\nRoles: team user:web\n" {
		t.Errorf("in a pipe: %q", got)
	}
}
