//go:build interop

package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/test/testproc"
)

// A cluster of the latest release stores compressed values, privileges, limits, tokens and keys. All of it
// survives a rolling upgrade, a rollback, `upgrade finish`, and a restore of the release's backup.
func TestReleased_keepsData(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	c := newReleasedCluster(t, old)
	c.populate()
	backups := c.takeBackup()
	c.want = c.state()
	c.verify("before the upgrade")

	c.restart(conclave, c.Members[0])
	c.verify("with one upgraded member")
	if out, err := c.Members[0].Ctl(conclave, "upgrade", "finish"); c.level() != released.Latest.Level {
		t.Fatalf("the feature level rose although members of the release remain: %v %s", err, out)
	} else if err == nil && released.Latest.Level < fsm.NewestLevel {
		t.Errorf("upgrade finish succeeded although members of the release remain: %s", out)
	}
	c.restart(conclave, c.Members[1:]...)
	c.verify("with all members upgraded")
	// What the current version records now must be readable after the rollback.
	c.issue(conclave, "carol")
	c.run(conclave, "cert", "revoke", "--user", "carol")
	c.valid, c.revoked = slices.DeleteFunc(c.valid, func(user string) bool { return user == "carol" }), append(c.revoked, "carol")
	c.redeem(conclave, "dave")

	c.restart(old, c.Members...)
	c.verify("after the rollback")

	c.restart(conclave, c.Members...)
	testkit.UntilNoError(t, serveTimeout, "the newest feature level", func() error {
		out, err := c.Members[0].Ctl(conclave, "upgrade", "finish")
		if level := c.level(); level != fsm.NewestLevel {
			return fmt.Errorf("level %d: %w %s", level, err, out)
		}
		return nil
	})
	c.redeem(conclave, "erin")
	stopAll(c.group)
	c.restart(conclave, c.Members...)
	c.verify("after upgrade finish")

	stopAll(c.group)
	for _, m := range c.Members {
		if err := os.RemoveAll(m.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	restoreAll(c.group, toolset{restore: []string{conclave, "snapshot", "restore"}}, backups, "--keep-cas", "--bump-revision", "0", "--decrypt-key-file", c.path("backup.key"))
	c.valid = []string{"alice"}
	c.revoked = []string{"bob"}
	c.token = "" // a restore deletes discovery tokens
	c.restart(conclave, c.Members...)
	awaitChecksums(c.Members...)
	c.verify("after restoring the release's backup")
}

// releasedCluster is a cluster that a released version created, and what must stay true of it.
type releasedCluster struct {
	*group
	old            string // the released binary
	discovery      string // port of --listen-discovery-urls
	token          string // the discovery token's size, as it is served
	want           string // result of state
	valid, revoked []string
	offline        int // certificates issued offline so far
}

func newReleasedCluster(t *testing.T, old string) *releasedCluster {
	c := &releasedCluster{group: newGroup(t, 3, false), old: old, discovery: freePort(t)}
	c.Secret = c.path("cluster.secret")
	c.Admin = c.path("admin")
	mustRun(t, c.Dir, old, "cluster-secret", "new", "--out", c.Secret)

	c.Program = old
	for _, m := range c.Members {
		m.Launch(c.flags(m)...)
	}
	testproc.Retry(t, c.Dir, "", old, "cert", "issue", "--profile", "client", "--cn", "admin",
		"--cluster-secret-file", c.Secret, "--data-dir", c.Members[0].DataDir, "--out", c.Admin)
	c.AwaitReady()

	testkit.UntilNoError(t, serveTimeout, "a key for each host", func() error {
		out, err := c.Members[0].Ctl(old, "cert", "ca", "status")
		if err == nil && strings.Count(out, "has a host key") != len(c.Members) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
	return c
}

func (c *releasedCluster) path(name ...string) string {
	return filepath.Join(c.Dir, filepath.Join(name...))
}

func (c *releasedCluster) flags(m *member) []string {
	return []string{
		"--compress-values", "--host-key-file", c.path(m.Name, "host.key"),
		"--enable-discovery", "--listen-discovery-urls", "http://" + m.IP + ":" + c.discovery,
	}
}

// restart replaces the binary of the members, one at a time while they are running.
func (c *releasedCluster) restart(program string, members ...*member) {
	c.T.Helper()
	c.Program = program
	for _, m := range members {
		rolling := m.Proc.Running()
		if rolling {
			m.Proc.Stop()
		}
		m.Launch(c.flags(m)...)
		if rolling {
			m.AwaitReady()
		}
	}
	c.AwaitReady()
}

// run runs a client command that must succeed.
func (c *releasedCluster) run(program string, args ...string) string {
	c.T.Helper()
	return c.Members[0].Run(program, args...)
}

func (c *releasedCluster) level() (level int) {
	c.T.Helper()
	out := c.run(c.old, "upgrade", "status")
	_, current, _ := strings.Cut(out, "Feature level ")
	if _, err := fmt.Sscan(current, &level); err != nil {
		c.T.Fatalf("upgrade status: %v\n%s", err, out)
	}
	return level
}

func (c *releasedCluster) issue(program, user string) {
	c.T.Helper()
	c.run(program, "cert", "issue", "--profile", "client", "--cn", user, "--out", c.path(user))
	c.valid = append(c.valid, user)
}

// redeem exchanges a join token of the release for a certificate.
func (c *releasedCluster) redeem(program, user string) {
	c.T.Helper()
	mustRun(c.T, c.Dir, program, "cert", "request", "--join-token-file", c.path(user+".token"), "--out", c.path(user))
	c.valid = append(c.valid, user)
}

// populate stores every kind of data, with the released binary as server and client.
func (c *releasedCluster) populate() {
	c.T.Helper()
	client := c.Members[0].Client()
	for i := range 300 {
		value := strings.Repeat(fmt.Sprintf(`{"containerPort":%d,"protocol":"TCP"}`, i), 300)
		if _, err := client.Put(c.T.Context(), fmt.Sprint("/pods/", i%200), value); err != nil {
			c.T.Fatal(err)
		}
	}

	grantLeases(c.group)
	c.discover(http.MethodPut, c.Members[0], "value=7")
	c.token = c.discover(http.MethodGet, c.Members[0], "")

	for _, line := range []string{
		"user add app --no-password", "role add backups", "user grant-role app backups", "role grant-right backups backup",
		"role grant-permission backups --prefix read /pods/", "limits set --user app --reads 123",
		"recovery-key new --out recovery.key", "join-token create --user dave", "join-token create --user erin",
		"snapshot save plain.db", "snapshot save --native native.db",
	} {
		c.run(c.old, strings.Fields(line)...)
	}

	plain, errPlain := os.Stat(c.path("plain.db"))
	native, errNative := os.Stat(c.path("native.db"))
	if errPlain != nil || errNative != nil || native.Size() > plain.Size()/3 {
		c.T.Fatalf("the values are not compressed: %v, %v, %v, %v", plain, native, errPlain, errNative)
	}

	c.issue(c.old, "bob")
	c.run(c.old, "cert", "revoke", c.path("bob", "bob.pem"))
	c.valid = nil
	c.revoked = []string{"bob"}
	c.issue(c.old, "alice")
}

// takeBackup lets a member of the release store an encrypted backup, and returns the directory.
func (c *releasedCluster) takeBackup() string {
	c.T.Helper()
	out := mustRun(c.T, c.Dir, c.old, "snapshot", "keygen", "--out", "backup.key")
	recipient := strings.Fields(out[strings.Index(out, "age1"):])[0]
	m := c.Members[0]
	dir := c.path("backups")
	m.Proc.Stop()
	m.Launch(append(c.flags(m), "--backup-to", dir, "--backup-encrypt-to", recipient)...)
	m.AwaitReady()
	testproc.Retry(c.T, c.Dir, "", c.old, "snapshot", "status", dir, "--decrypt-key-file", "backup.key")
	return dir
}

// discover reads or sets the size of a discovery token.
func (c *releasedCluster) discover(method string, m *member, form string) string {
	c.T.Helper()
	url := "http://" + m.IP + ":" + c.discovery + "/v2/keys/discovery/0123456789abcdef0123456789abcdef/_config/size"
	request, err := http.NewRequestWithContext(c.T.Context(), method, url, strings.NewReader(form))
	if err != nil {
		c.T.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		c.T.Fatal(err)
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= 300 {
		c.T.Fatalf("%s %s: %s %s %v", method, url, response.Status, body, err)
	}
	return string(body)
}

// state describes what populate stored, as the released client reads it.
func (c *releasedCluster) state() string {
	c.T.Helper()
	state := hashAt(c.group, 0) + "\n"
	for _, line := range []string{"get /pods/7", "user get app", "role get backups", "limits list", "lease list"} {
		state += strings.Join(slices.Sorted(strings.Lines(c.run(c.old, strings.Fields(line)...))), "")
	}
	return state
}

// verify checks the data, the certificates, and that each kind of key still decrypts the CA.
func (c *releasedCluster) verify(stage string) {
	c.T.Helper()
	if got := c.state(); got != c.want {
		c.T.Errorf("%s the state is\n%s\nwant\n%s", stage, got, c.want)
	}

	first := c.Members[0]
	for flag, file := range map[string]string{
		"--cluster-secret-file": c.Secret, "--host-key-file": c.path(first.Name, "host.key"), "--recovery-key-file": c.path("recovery.key"),
	} {
		c.offline++
		user := fmt.Sprint("offline", c.offline)
		mustRun(c.T, c.Dir, c.Program, "cert", "issue", "--profile", "client", "--cn", user, flag, file, "--data-dir", first.DataDir, "--out", c.path(user))
		c.valid = append(c.valid, user)
	}

	for i, user := range c.valid {
		m := c.Members[i%len(c.Members)]
		if err := c.readAs(user, m); err != nil {
			c.T.Errorf("%s %s rejects %s: %v", stage, m.Name, user, err)
		}
	}

	for _, m := range c.Members {
		if c.token != "" && c.discover(http.MethodGet, m, "") != c.token {
			c.T.Errorf("%s %s does not serve the discovery token %s", stage, m.Name, c.token)
		}
		for _, user := range c.revoked {
			if err := c.readAs(user, m); err == nil || !strings.Contains(err.Error(), "revoked") {
				c.T.Errorf("%s %s does not reject the revoked certificate of %s: %v", stage, m.Name, user, err)
			}
		}
	}
}

// readAs reads a key with the certificate of a user.
func (c *releasedCluster) readAs(user string, m *member) error {
	_, err := tryRun(c.Dir, "", c.old, "--endpoints", m.ClientURL(), "--cacert", c.path(user, "ca.pem"),
		"--cert", c.path(user, user+".pem"), "--key", c.path(user, user+"-key.pem"), "get", "nothing")
	return err
}
