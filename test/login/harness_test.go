package login

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	kubernetesDir = flag.String("kubernetes", "", "the directory with kube-apiserver, kubectl and helm")
	nodeModules   = flag.String("node-modules", "", "the node_modules directory with oidc-provider")
)

var root = filepath.Join("..", "..")

func needPrograms(t *testing.T) {
	t.Helper()
	if *kubernetesDir == "" || *nodeModules == "" {
		testkit.SkipForSuite(t, "login", "needs real OIDC issuers")
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	testkit.Must(t, err)
	return string(text)
}

// write creates a file, and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	return filepath.Join(dir, name)
}

// codeBlocks returns the code in a section of a page in docs.
func codeBlocks(t *testing.T, page, heading string) []string {
	t.Helper()
	return testkit.ReadPage(t, root, "docs", page).Section(heading).Blocks("")
}

// adapt replaces pairs of texts. Each must occur, so that a changed page cannot send a test to an address in its examples.
func adapt(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("%q is not in:\n%s", pair[0], text)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// users is a users file with the users that the documented login rules refer to.
const users = `version: 1
authentication: on
users:
  - {name: root, certificate: true, roles: [root]}
  - {name: app, certificate: true, roles: [app]}
  - {name: deployer, certificate: true, roles: [app]}
  - {name: alice, certificate: true, roles: [app]}
roles:
  - {name: app, permissions: [{access: readwrite, prefix: /app/}]}
`

// shell is somebody's working directory, variables and contexts.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T, env ...string) *shell {
	t.Helper()
	dir := t.TempDir()
	path := strings.Join([]string{filepath.Dir(testproc.Binary(t)), *kubernetesDir, os.Getenv("PATH")}, ":")
	return &shell{t, dir, append([]string{"env", "PATH=" + path, "HOME=" + dir, "XDG_CONFIG_HOME=" + dir, "KUBECONFIG=" + os.DevNull}, env...)}
}

func (s *shell) command(script string) []string {
	return append(slices.Clone(s.env), "bash", "-eo", "pipefail", "-c", script)
}

func (s *shell) run(script string) string {
	s.t.Helper()
	return testproc.Run(s.t, s.dir, s.command(script)...)
}

// retry repeats a script until it succeeds.
func (s *shell) retry(script string) {
	s.t.Helper()
	testproc.Retry(s.t, s.dir, "", s.command(script)...)
}

// expectFailure runs a script that must fail, and print a text.
func (s *shell) expectFailure(want, script string) string {
	s.t.Helper()
	out, err := testproc.Try(s.dir, "", s.command(script)...)
	if err == nil || !strings.Contains(out, want) {
		s.t.Errorf("%s: got %v, want a failure with %q:\n%s", script, err, want, out)
	}
	return out
}

// cluster has members with the built-in CA and authentication, and root's shell, which has ca.pem.
type cluster struct {
	*testproc.Cluster
	root *shell
	url  string
}

func startCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	return launchCluster(t, testproc.NewCluster(t, 3), flags...)
}

// launchCluster connects root by the commands of docs/kubernetes.md.
func launchCluster(t *testing.T, members *testproc.Cluster, flags ...string) *cluster {
	t.Helper()
	c := &cluster{Cluster: members, root: newShell(t)}
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	c.root.run("conclave cluster-secret new --out " + c.Secret)
	c.Launch(flags...)
	c.AwaitReady()
	c.url = c.Members[0].ClientURL()

	c.root.run(adapt(t, codeBlocks(t, "kubernetes.md", "Connect")[0],
		"kubectl exec conclave-0 -- ", "", "kubectl port-forward conclave-0 2379 &", "", "https://localhost:2379", c.url,
		"cert issue root", "cert issue root --cluster-secret-file "+c.Secret+" --data-dir "+c.Members[0].DataDir))
	if ca := read(t, c.root.dir, "ca.pem"); ca != read(t, c.Certificate(), "ca.pem") {
		t.Fatal("the commands of docs/kubernetes.md do not extract exactly the CA")
	}

	write(t, c.root.dir, "users.yaml", users)
	c.root.retry("conclave apply -f users.yaml")
	return c
}

// caller returns the shell of somebody who has only ca.pem.
func (c *cluster) caller(env ...string) *shell {
	s := newShell(c.root.t, env...)
	write(s.t, s.dir, "ca.pem", read(s.t, c.root.dir, "ca.pem"))
	return s
}

// login returns the command that exchanges the token in a file, and writes the certificate to a directory.
func (c *cluster) login(file, out string) string {
	return "conclave cert request --endpoints " + c.url + " --cacert ca.pem --id-token-file " + file + " --out " + out
}

// expectRefused checks that a token is refused, and that only root learns the reason.
func (c *cluster) expectRefused(token, reason string) {
	t := c.root.t
	s := c.caller()
	t.Helper()
	file := write(t, s.dir, "token", token)
	if out := s.expectFailure("the cluster refused the token", c.login(file, "certs")); strings.Contains(out, reason) {
		t.Errorf("the caller learns the reason: %s", out)
	}
	c.root.expectFailure(reason, "conclave login-rule explain --id-token-file "+file)
}

// expectConfined checks that etcdctl, with a user's certificate in a directory, can use only the keys below /app/.
func (c *cluster) expectConfined(dir, user string) {
	t := c.root.t
	s := c.caller()
	t.Helper()
	etcdctl := testproc.Tool(t, "etcdctl") + " --endpoints " + c.url + " --cacert " + dir + "/ca.pem --cert " + dir + "/" + user + ".pem --key " + dir + "/" + user + "-key.pem "
	if out := s.run(etcdctl + "put /app/k " + dir + "; " + etcdctl + "get --print-value-only /app/k"); out != "OK\n"+dir+"\n" {
		t.Errorf("etcdctl printed %q", out)
	}
	s.expectFailure("etcdserver: permission denied", etcdctl+"put /other/k v")
	s.expectFailure("etcdserver: permission denied", etcdctl+"get /other/k")
}
