package deploy

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

// An API server accepts the chart with every pair of values. Its store is set up as deploy/kubernetes/kubeadm.yaml says.
func TestAPIServerRoot_validatesChart(t *testing.T) {
	c := startControlPlane(t)
	c.defineMonitoring()

	var manifests []string
	for _, combo := range pairs() {
		text, err := renderAs(t, combo.name, combo.values)
		c.check(err)
		manifests = append(manifests, text)
	}
	for _, example := range examples {
		text, err := render(t, example.values)
		c.check(err)
		manifests = append(manifests, text)
	}
	c.validate(strings.Join(manifests, "\n"))
}

// defineMonitoring defines the Prometheus Operator's kinds without their schemas, so only their metadata is validated.
func (c *controlPlane) defineMonitoring() {
	c.t.Helper()
	for _, kind := range kinds["/apis/monitoring.coreos.com/v1"] {
		c.create(fmt.Sprintf(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %ss.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {plural: %[1]ss, kind: %s}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`, strings.ToLower(kind), kind))
	}

	c.kubectl("wait", "--for=condition=Established", "crd", "--all")
}

func (c *controlPlane) create(manifests string) {
	c.t.Helper()
	c.write("created.yaml", manifests)
	c.kubectl("create", "--filename=created.yaml")
}

// controlPlane is a Kubernetes API server that stores its data in a conclave member.
type controlPlane struct {
	*testbed
	home string
	api  *http.Client
}

// token is the bearer token of the API server's administrator.
const token = "token"

// startControlPlane starts an API server and its store. KUBERNETES names the directory with the Kubernetes binaries.
func startControlPlane(t *testing.T) *controlPlane {
	t.Helper()
	bed := newTestbed(t)
	c := &controlPlane{testbed: bed, home: filepath.Join(bed.dir, "control")}
	bed.check(os.Mkdir(c.home, 0o755))

	mustRun(t, "sh", "-c", `cd "$0" && openssl genrsa -out sa.key 2048 && openssl rsa -in sa.key -pubout -out sa.pub`, c.home)
	c.write("tokens.csv", token+`,admin,1,"system:masters"`+"\n")
	c.write("config", `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: "`+token+`"}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`)

	etcd := c.startStore()
	c.serve("kube-apiserver", "--etcd-servers=https://127.0.0.1:2379", "--etcd-cafile="+etcd.CAFile, "--etcd-certfile="+etcd.CertFile, "--etcd-keyfile="+etcd.KeyFile,
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key",
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--cert-dir=certs",
		"--bind-address=127.0.0.1", "--advertise-address="+hubAddr)

	c.api = &http.Client{Transport: &http.Transport{DialContext: bed.net.dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(c.api.CloseIdleConnections)
	c.eventually("the API server", func() error { return c.get("/readyz", nil) })
	c.eventually("the default namespace", func() error { return c.get(strings.TrimSuffix(coreAPIPath, "/"), nil) })
	return c
}

// coreAPIPath is the path of the core resources in the namespace default.
const coreAPIPath = "/api/v1/namespaces/default/"

// get requests a path from the API server, and decodes the response unless that is nil.
func (c *controlPlane) get(path string, response any) error {
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "https://127.0.0.1:6443"+path, nil)
	c.check(err)
	req.Header.Set("Authorization", "Bearer "+token)

	resp, err := c.api.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %s", path, resp.Status, text)
	case response == nil:
		return nil
	}
	return json.Unmarshal(text, response)
}

// validate submits manifests to the API server's strict validation, and to the "restricted" Pod
// Security Standard. It stores nothing.
func (c *controlPlane) validate(manifests string) {
	c.t.Helper()
	c.write("manifests.yaml", manifests)
	c.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted")
	c.kubectl("create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=manifests.yaml")
}

func (c *controlPlane) write(name, text string) {
	c.t.Helper()
	c.check(os.WriteFile(filepath.Join(c.home, name), []byte(text), 0o600))
}

// externalEtcd holds kubeadm's settings for an external etcd.
type externalEtcd struct {
	CAFile   string `yaml:"caFile"`
	CertFile string `yaml:"certFile"`
	KeyFile  string `yaml:"keyFile"`
}

// startStore starts a member, and issues the API server's client certificate with the command
// in the kubeadm sample.
func (c *controlPlane) startStore() externalEtcd {
	c.t.Helper()
	sample := filepath.Join("..", "..", "..", "deploy", "kubernetes", "kubeadm.yaml")
	absolute, err := filepath.Abs(sample)
	c.check(err)
	mustRun(c.t, c.hubCommand("kubeadm", "config", "validate", "--config", absolute)...)

	text, err := os.ReadFile(sample)
	c.check(err)
	var config struct {
		Etcd struct{ External externalEtcd }
	}
	c.check(yaml.Unmarshal(text, &config))

	mustRun(c.t, c.binary, "cluster-secret", "new", "--out", filepath.Join(c.home, "store.secret"))
	c.serve(c.binary, "--name=m1", "--data-dir=store", "--cluster-secret-file=store.secret", "--initial-advertise-peer-urls=https://127.0.0.1:2380",
		"--advertise-client-urls=https://127.0.0.1:2379")

	found := regexp.MustCompile(`conclave (cert issue .*)`).FindSubmatch(text)
	if found == nil {
		c.t.Fatalf("%s has no command for the certificate", sample)
	}
	issue := strings.Fields(strings.NewReplacer("/etc/conclave/cluster.secret", "store.secret", "/var/lib/conclave", "store").Replace(string(found[1])))
	c.eventually("a certificate", func() error {
		_, err := testproc.Try(c.home, "", append([]string{c.binary}, issue...)...)
		return err
	})

	// The sample's comments say where each issued file is installed. Map those paths back to the issued files.
	e := config.Etcd.External
	issued := map[string]string{}
	for _, line := range regexp.MustCompile(`(?m)^#   (apiserver/\S+) +(/\S+)$`).FindAllSubmatch(text, -1) {
		issued[string(line[2])] = string(line[1])
	}
	return externalEtcd{issued[e.CAFile], issued[e.CertFile], issued[e.KeyFile]}
}

// hubCommand returns a command line that runs a program in the hub's isolated network namespace.
func (c *controlPlane) hubCommand(program string, args ...string) []string {
	if !filepath.IsAbs(program) {
		program = filepath.Join(os.Getenv("KUBERNETES"), program)
	}
	return append([]string{"ip", "netns", "exec", c.net.hub, program}, args...)
}

// serve runs a program until the test ends.
func (c *controlPlane) serve(program string, args ...string) *testproc.Program {
	c.t.Helper()
	return testproc.Launch(c.t, filepath.Base(program), c.home, c.hubCommand(program, args...)...)
}

func (c *controlPlane) kubectl(args ...string) {
	c.t.Helper()
	testproc.Run(c.t, c.home, c.hubCommand("kubectl", append(args, "--kubeconfig=config", "--cache-dir=cache")...)...)
}
