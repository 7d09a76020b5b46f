package diagnosis

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/member"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A source describes where a host has the settings of its member.
type source struct {
	yaml, env string // the service's files; "": missing
	variable  string // of the shell
	flags     string

	dataDir string // that all commands use; "": they find no member
	says    string // the first line of reset and recover
}

// unreadable as source.env makes that file unreadable, even for root.
const unreadable = "unreadable"

var sources = map[string]source{
	"nothing":           {},
	"only a shell":      {variable: "CONCLAVE_MAX_REQUEST_BYTES=100000"},
	"package":           {yaml: "data-dir: in-yaml", env: "CONCLAVE_CONFIG_FILE=conclave.yaml", dataDir: "in-yaml", says: "Using conclave.yaml."},
	"no env file":       {yaml: "data-dir: in-yaml", dataDir: "in-yaml", says: "Using conclave.yaml."},
	"backup's variable": {yaml: "data-dir: in-yaml", env: "CONCLAVE_CONFIG_FILE=conclave.yaml\nCONCLAVE_DATA_DIR=in-env", dataDir: "in-yaml", says: "Using conclave.yaml."},
	"env file":          {yaml: "data-dir: in-yaml", env: "CONCLAVE_DATA_DIR=in-env", dataDir: "in-env", says: "Using conclave.env."},
	"only the env file": {env: "ETCD_DATA_DIR=in-env", dataDir: "in-env", says: "Using conclave.env."},
	"another file":      {yaml: "data-dir: in-yaml", env: "CONCLAVE_CONFIG_FILE=other.yaml", dataDir: "in-other", says: "Using other.yaml."},
	"appended file":     {yaml: "data-dir: in-yaml", env: "CONCLAVE_CONFIG_FILE=conclave.yaml\nCONCLAVE_CONFIG_FILE=other.yaml", dataDir: "in-other", says: "Using other.yaml."},
	"client's variable": {yaml: "data-dir: in-yaml", variable: "CONCLAVE_DISCOVERY_SRV=example.com", dataDir: "in-yaml", says: "Using conclave.yaml."},
	"server's variable": {yaml: "data-dir: in-yaml", variable: "CONCLAVE_DATA_DIR=in-shell", dataDir: "in-shell", says: "Using the server variables"},
	"variable for file": {yaml: "data-dir: in-yaml", variable: "CONCLAVE_CONFIG_FILE=other.yaml", dataDir: "in-other", says: "Using other.yaml."},
	"flag":              {yaml: "data-dir: in-yaml", env: unreadable, flags: "--data-dir in-flag", dataDir: "in-flag"},
}

// install creates the source in a new working directory.
func (s source) install(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())

	yaml, env := session.PackagedSettings, session.PackagedEnvironment
	t.Cleanup(func() { session.PackagedSettings, session.PackagedEnvironment = yaml, env })
	session.PackagedSettings, session.PackagedEnvironment = "conclave.yaml", "conclave.env"

	for path, text := range map[string]string{"conclave.yaml": s.yaml, "conclave.env": s.env, "other.yaml": "data-dir: in-other"} {
		switch text {
		case "":
		case unreadable:
			testkit.Must(t, os.Mkdir(path, 0o700))
		default:
			testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
	for _, dir := range []string{"in-yaml", "in-env", "in-other", "in-shell", "in-flag"} {
		testkit.Must(t, os.MkdirAll(filepath.Join(dir, "member"), 0o700))
	}

	if name, value, ok := strings.Cut(s.variable, "="); ok {
		t.Setenv(name, value)
	}
}

// output runs a command, and returns what it prints and its error. The doctor only prints its data directory.
func output(line string) string {
	doctor := doctorCommand()
	doctor.Action = func(c *cli.Context) error {
		server, err := serverSettings(c, false)
		if server != nil {
			fmt.Fprint(c.App.Writer, server.Config.DataDir)
		}
		return err
	}

	var out strings.Builder
	app := cmdline.NewApp(cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out}, append(member.Commands(), doctor))
	if err := app.Run(strings.Fields("conclave " + line)); err != nil {
		fmt.Fprint(&out, "Error: ", err)
	}
	return out.String()
}

func TestCommands_findTheSameMember(t *testing.T) {
	withoutMember := map[string]string{"reset": "Error: specify the member", "recover": "Error: --data-dir is required"}

	for name, s := range sources {
		t.Run(name, func(t *testing.T) {
			s.install(t)

			if got := output("doctor " + s.flags); got != s.dataDir {
				t.Errorf("doctor examines %q, want %q", got, s.dataDir)
			}

			for command, refusal := range withoutMember {
				first := s.says
				if s.dataDir == "" {
					first = refusal
				}
				if got := output(command + " " + s.flags); !strings.HasPrefix(got, first) || !strings.Contains(got, s.dataDir) {
					t.Errorf("%s: want %q and the directory %q, got:\n%s", command, first, s.dataDir, got)
				}
			}
		})
	}
}

func TestCommands_unreadableEnvironmentFile(t *testing.T) {
	source{yaml: "data-dir: in-yaml", env: unreadable}.install(t)

	if got := output("doctor"); got != "in-yaml" {
		t.Errorf("doctor: %s", got)
	}
	if got := output("reset"); !strings.Contains(got, "run the command as root") || !strings.Contains(got, "in-yaml") {
		t.Errorf("reset must warn and continue: %s", got)
	}
	if got := output("recover"); !strings.HasPrefix(got, "Error: cannot read the service's settings") {
		t.Errorf("recover must refuse: %s", got)
	}
}

// An unset variable in a script must not select the service's member, and recover's other flags must.
func TestRecover_flagsAndTheService(t *testing.T) {
	source{yaml: "data-dir: in-yaml"}.install(t)

	if got := output("recover --data-dir="); !strings.HasPrefix(got, "Error: --data-dir is empty") {
		t.Errorf("with an empty --data-dir: %s", got)
	}
	if got := output("recover --wal-dir wal"); !strings.HasPrefix(got, "Using conclave.yaml.") || !strings.Contains(got, "in-yaml") {
		t.Errorf("with --wal-dir: %s", got)
	}
}

// A credential of systemd exists only while the service runs, and these commands need it to be stopped.
func TestCommands_credentialOfTheService(t *testing.T) {
	source{yaml: "data-dir: in-yaml\nkey-passphrase-file: /run/credentials/conclave.service/missing"}.install(t)
	testkit.Must(t, os.WriteFile("copy", []byte("passphrase"), 0o600))

	for _, command := range []string{"reset", "restore backups"} {
		if got := output(command); !strings.Contains(got, "only while the service runs") {
			t.Errorf("%s must name the cause: %s", command, got)
		}

		got := output("--key-passphrase-file copy " + command)
		if !strings.HasPrefix(got, "Using conclave.yaml.") || strings.Contains(got, "/run/credentials") {
			t.Errorf("%s must use the copy: %s", command, got)
		}
	}
}
