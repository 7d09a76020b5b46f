//go:build interop

package cluster_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// explainedRoles has a role for each user of the same name.
var explainedRoles = map[string]string{
	"nobody":      "permissions: []",
	"key-reader":  "permissions: [{access: read, key: /a}]",
	"key-writer":  "permissions: [{access: write, key: /a}]",
	"key-owner":   "permissions: [{access: readwrite, key: /a}]",
	"dir-reader":  "permissions: [{access: read, prefix: /a/}]",
	"dir-owner":   "permissions: [{access: readwrite, prefix: /a/}]",
	"wide-writer": "permissions: [{access: write, prefix: /a}]",
	"wide-owner":  "permissions: [{access: readwrite, prefix: /a}]",
	"all-owner":   `permissions: [{access: readwrite, prefix: ""}]`,
	"archiver":    "rights: [backup]",
	"renewer":     "rights: [renew]",
	"issuer":      `rights: ["issue client issuer max 9", "issue client nobody max 9", "issue server *.example.com max 9"]`,
}

// An explainedCluster has authentication enabled, and a certificate for each user in explainedRoles.
type explainedCluster struct {
	*member
	t *testing.T
}

func startExplained(t *testing.T) explainedCluster {
	m := start(t, 1, true).Members[0]
	users := "version: 1\nauthentication: on\nusers:\n  - {name: root, certificate: true, roles: [root]}\n"
	users += "  - {name: admin, certificate: true, roles: [root]}\n" // of Member.Run
	roles := "roles:\n"
	for name, role := range explainedRoles {
		users += "  - {name: " + name + ", certificate: true, roles: [" + name + "]}\n"
		roles += "  - {name: " + name + ", " + role + "}\n"
	}
	writeFile(t, filepath.Join(m.Cluster.Dir, "users.yaml"), users+roles)
	writeFile(t, filepath.Join(m.Cluster.Dir, "keys.json"), `{"new": "1"}`)

	m.Run(conclave, "apply", "-f", "users.yaml")
	for name := range explainedRoles {
		m.Run(conclave, "cert", "issue", name, "--out", name)
	}
	return explainedCluster{m, t}
}

// command returns a command line of a user. In line, two quotes are an empty argument, and @ is the user's name.
func (c explainedCluster) command(user, line string) []string {
	argv := []string{
		"env", "VISUAL=sed -i s/^/edited/", conclave, "--endpoints", c.ClientURL(),
		"--cacert", user + "/ca.pem", "--cert", user + "/" + user + ".pem", "--key", user + "/" + user + "-key.pem",
	}
	for _, word := range strings.Fields(strings.ReplaceAll(line, "@", user)) {
		argv = append(argv, strings.Trim(word, "'"))
	}
	return argv
}

// explain returns whether auth explain allows a user a command.
func (c explainedCluster) explain(user, line string) bool {
	c.t.Helper()
	out, err := testproc.Try(c.Cluster.Dir, "", c.command(user, "auth explain "+line)...)
	if err != nil && !strings.Contains(out, "denied: ") {
		c.t.Fatal(err)
	}
	return err == nil
}

// run returns whether the cluster allows a user a command. One that keeps running is stopped once it prints "served".
func (c explainedCluster) run(user, line string) bool {
	c.t.Helper()
	p := testproc.Launch(quietCleanup{c.t}, "command", c.Cluster.Dir, c.command(user, line)...)
	defer p.Kill()

	waits := strings.HasPrefix(line, "watch") || strings.HasPrefix(line, "elect")
	served := func() bool { return waits && strings.Contains(p.Output(), "served") }
	testkit.UntilNoError(c.t, serveTimeout, line, func() error {
		if p.Running() && !served() {
			return errors.New("it is still running")
		}
		return nil
	})
	if served() || p.Err == nil {
		return true
	}

	if out := p.Output(); !strings.Contains(out, "permission denied") && !strings.Contains(out, "lacks permission") {
		c.t.Errorf("%s as %s fails for another reason: %s", line, user, out)
	}
	return false
}

// quietCleanup keeps a failed test from printing the output of every command.
type quietCleanup struct{ testing.TB }

func (quietCleanup) Failed() bool { return false }

// compare asks auth explain about a command for each user, and then runs it. If the two lines differ, a vertical bar
// separates them. It returns the users who were allowed.
func (c explainedCluster) compare(line string, users []string, prepare func()) (allowed []string) {
	c.t.Helper()
	asked, command, differs := strings.Cut(line, " | ")
	if !differs {
		command = asked
	}

	for _, user := range users {
		prepare()
		explained := c.explain(user, asked)
		outcome := c.run(user, command)
		if explained != outcome {
			c.t.Errorf("%s: auth explain allows it to %s: %t, but the cluster: %t", line, user, explained, outcome)
		}
		if outcome {
			allowed = append(allowed, user)
		}
	}
	return allowed
}

func TestAuthExplain_agreesOnKeys(t *testing.T) {
	t.Parallel()
	c := startExplained(t)
	root := c.Client()
	users := []string{"key-reader", "key-writer", "key-owner", "dir-reader", "dir-owner", "wide-writer", "wide-owner", "all-owner"}

	for _, line := range []string{
		"get /a", "get /a /b", "get /a/ /a0", "get /a ''", "get --prefix /a", "get --prefix /a/", "get --prefix ''",
		"get --from-key /a", "get --from-key ''", "get -- -a",
		"put /a z", "put /a/x z", "put /a ''", "put --prev-kv /a z", "put /a -- -z", "put /a | put /a z", "put --prefix /a/ | put /a/any z",
		"del /a", "del /a /b | del /a /b --range", "del --prefix /a/", "del --from-key /a", "del --prev-kv /a", "del --prefix --in-parts /a",
		"watch /a | watch --rev 1 /a", "watch /a /b | watch --rev 1 /a /b", "watch --prefix /a/ | watch --rev 1 --prefix /a/",
		"watch --prefix '' | watch --rev 1 --prefix ''", "watch --prev-kv /a | watch --rev 1 --prev-kv /a",
		"watch /a -- env | watch --rev 1 /a -- env", "watch /a /b -- env -0 | watch --rev 1 /a /b -- env -0",
		"tree", "tree /a", "tree /a/", "history /a", "history --prefix /a/", "edit /a",
		"revert /a | revert /a --to-rev 1 --yes", "revert --prefix /a/ | revert --prefix /a/ --to-rev 1 --yes",
		"export /a -", "export /a/ -", "export '' -", "export /a | export /a -", "import /a keys.json | import /a keys.json --yes",
		"lock /a true", "lock /a echo a b", "lock /a | lock /a true", "elect /a served", "elect --listen /a", "elect -l /a",
		"register /a z true | register --replace /a z true", "register /a | register --replace /a z true",
	} {
		prepare := func() {
			_, err := root.Delete(t.Context(), "", clientv3.WithPrefix())
			testkit.Must(t, err)
			if strings.HasPrefix(line, "lock") || strings.HasSuffix(line, "served") {
				return // they would wait for the keys below
			}
			_, err = root.Txn(t.Context()).Then(clientv3.OpPut("/a", "served"), clientv3.OpPut("/a/x", "served")).Commit()
			testkit.Must(t, err)
		}
		if allowed := c.compare(line, users, prepare); len(allowed) == 0 || len(allowed) == len(users) {
			t.Errorf("%s does not tell the users apart: it is allowed to %q", line, allowed)
		}
	}
}

func TestAuthExplain_agreesOnRights(t *testing.T) {
	t.Parallel()
	c := startExplained(t)
	for line, want := range map[string]string{
		"backup | snapshot save @.db":                                                    "archiver",
		"snapshot save @.db":                                                             "archiver",
		"cert renew @/@.pem | cert renew @/@.pem --force":                                "issuer renewer",
		"cert issue nobody | cert issue nobody --out -":                                  "issuer",
		"issue client @ | cert issue @ --out -":                                          "issuer renewer",
		"issue client root | cert issue root --out -":                                    "",
		"issue server a.example.com | cert issue --profile server a.example.com --out -": "issuer",
		"issue server A.Example.com | cert issue --profile server A.Example.com --out -": "issuer",
		"issue server example.org | cert issue --profile server example.org --out -":     "",
		"user get @":      "archiver issuer renewer",
		"user get issuer": "issuer",
		"role get issuer": "issuer",
	} {
		if got := c.compare(line, []string{"archiver", "issuer", "renewer"}, func() {}); strings.Join(got, " ") != want {
			t.Errorf("%s is allowed to %q, want %q", line, got, want)
		}
	}
}

// The other commands that use a cluster are either for root or for everybody.
func TestAuthExplain_agreesOnOtherCommands(t *testing.T) {
	t.Parallel()
	c := startExplained(t)
	peer := "https://" + testkit.Addr(t)
	writeFile(t, filepath.Join(c.Cluster.Dir, "token"), "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiIxIn0.c2lnbmF0dXJl")

	for _, line := range []string{
		"lease grant 60", "compaction 1", "member list", "member add m2 | member add m2 --peer-urls " + peer,
		"member remove m1", "member update m1 | member update m1 --peer-urls " + peer, "member promote m1",
		"member apply m1=" + c.PeerURL() + ",m2=" + peer, "member resize 3", "member readmit m1", "member evict m1", "member accept-copy m1",
		"move-leader m1", "endpoint health", "endpoint status", "endpoint hashkv", "defrag", "alarm list",
		"downgrade validate 3.6", "downgrade enable 3.6", "downgrade cancel", "upgrade status", "upgrade finish", "snapshot take",
		"user add new:secret", "user delete issuer", "user list", "user grant-role @ issuer", "user revoke-role @ @",
		"role add new", "role delete issuer", "role list", "role grant-permission @ read /a", "role revoke-permission issuer /a",
		"role grant-right @ backup", "role revoke-right archiver backup",
		"auth enable", "auth disable", "auth status", "auth who-can read /a", "auth export", "apply | apply -f users.yaml",
		"limits list", "top", "status", "debug raft", "debug watches", "audit search",
		"cert ca status", "cert ca rotate", "cert ca retire", "cert verify @/@.pem", "cert list", "cert revoke @/@.pem", "cert crl",
		"join-token create | join-token create --user @", "join-token list", "login-rule list", "login-rule remove ci",
		"join-token revoke 5f3c9a1b2c3d4e5f", "login-rule explain | login-rule explain --id-token-file token",
		"login-rule set | login-rule set ci sub=1 --user @ --audience ci --issuer " + peer,
		"limits set | limits set --user @ --reads 100", "limits remove | limits remove --user @",
		"cluster-secret forget", "cluster-secret rotate | cluster-secret rotate --out new.secret",
		"recovery-key new | recovery-key new --out recovery.key", "cert ca adopt | cert ca adopt --cluster-secret-file " + c.Cluster.Secret,
	} {
		c.compare(line, []string{"nobody"}, func() {})
	}
}
