package readme

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

const production = "docs/production.md"

// followGuide starts a member, connects as root as the production guide does, and runs a page's commands.
func followGuide(t *testing.T, name string) terminals {
	t.Helper()
	c := testproc.NewCluster(t, 1)
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	testproc.Run(t, c.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", c.Secret)
	c.Launch("--audit-log", filepath.Join(c.Dir, "audit.log"))
	c.AwaitReady()
	m := c.Members[0]
	m.Retry("checksums active", testproc.Binary(t), "status")

	// Commands find their host's member only at the default port, so this host needs a context.
	onHost := "conclave cert issue root --save-context local --data-dir " + m.DataDir + " --cluster-secret-file " + c.Secret
	ts := terminals{t, t.TempDir()}
	ts.run(
		step{who: "root@m1", command: onHost, output: anyOutput},
		step{command: strings.Replace(blockWith(t, production, "--save-context prod"), "ssh m1 sudo", "XDG_CONFIG_HOME=$PWD/terminal-root@m1", 1), output: anyOutput},
	)

	// TestSystemd_productionGuide covers what needs root, systemd or GNU install.
	local := strings.NewReplacer(
		"https://m1.example.com:2379", m.ClientURL(),
		"install -D -o myapp -m 600 -t /etc/myapp/certs", `mkdir -p certs; sh -c 'cp "$@" certs' cp`,
		"/etc/myapp/certs", "certs",
		"conclave cert revoke --user web", "cp -RL certs leaked; conclave cert revoke --user web",
	)
	needsSystemd := func(s step) bool { return strings.HasPrefix(s.command, "systemctl ") }
	ts.run(slices.DeleteFunc(steps(local.Replace(readFile(t, name))), needsSystemd)...)
	return ts
}

// revoked is the output of a command whose certificate was revoked.
const revoked = anyOutput + "revoked" + anyOutput

func TestGuide_issueCertificates(t *testing.T) {
	t.Parallel()
	const get = "conclave get /app/color --cert leaked/web.pem --key leaked/web-key.pem"
	followGuide(t, "docs/issue-certificates.md").run(
		step{command: get, output: revoked, fails: true},
	)
}

func TestGuide_teamAccess(t *testing.T) {
	t.Parallel()
	followGuide(t, "docs/team-access.md").run(
		step{command: "conclave auth disable", output: anyOutput},
		step{who: "alice@laptop", command: "conclave get /shop/staging/banner", output: revoked, fails: true},
	)
}

// The README, the example inventory and the packaged file have the production guide's settings. In the packaged file, all but the
// paths must be comments: an upgrade replaces an unedited file, and must not change what its member does.
func TestGuide_oneRecipe(t *testing.T) {
	readme := readFile(t, "README.md")
	packaged := readFile(t, "deploy/systemd/conclave.yaml")
	inventory := readFile(t, "deploy/ansible/inventory.yaml")
	for line := range strings.Lines(testkit.ReadPage(t, root, production).BlockWith("discovery-srv:")) {
		setting := strings.TrimSpace(line)
		name, _, _ := strings.Cut(setting, ":")
		if name == "" || strings.HasPrefix(name, "backup-") {
			continue
		}

		if name == "data-dir" || name == "cluster-secret-file" {
			if !strings.Contains(packaged, "\n"+setting+"\n") {
				t.Errorf("conclave.yaml lacks %s", setting)
			}
			continue
		}

		if !strings.Contains(packaged, "\n#"+setting+"\n") {
			t.Errorf("conclave.yaml lacks #%s", setting)
		}
		if !strings.Contains(inventory, " "+setting+"\n") {
			t.Errorf("inventory.yaml lacks %s", setting)
		}
		if strings.HasPrefix(name, "audit-") { // the README only forms the cluster
			continue
		}
		flag := "--" + strings.NewReplacer(": true", "", ": ", " ").Replace(setting)
		if !strings.Contains(readme, flag) {
			t.Errorf("README.md lacks %s", flag)
		}
	}
}
