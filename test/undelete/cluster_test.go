package undelete

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// timeout limits each wait for Kubernetes.
const timeout = 5 * time.Minute

const encryptEverything = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: ["*.*"]
  providers:
  - secretbox: {keys: [{name: test, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}]}
`

const kubeconfig = `current-context: c
clusters: [{name: c, cluster: {server: %q, certificate-authority: tls.crt}}]
users: [{name: c, user: {token: test}}]
contexts: [{name: c, context: {cluster: c, user: c}}]
`

// cluster is a store with a Kubernetes control plane.
type cluster struct {
	t         *testing.T
	dir       string
	store     testproc.URLs
	api       string
	client    *http.Client
	encrypted bool
}

func startCluster(t *testing.T, program string, encrypted bool) *cluster {
	urls, err := testproc.NewURLs("http")
	testkit.Must(t, err)
	c := &cluster{t: t, dir: t.TempDir(), store: urls, encrypted: encrypted}

	argv := append([]string{program, "--initial-cluster", "m=" + urls.PeerURL}, urls.Flags("m", "data")...)
	testproc.Launch(t, "store", c.dir, argv...).Await(timeout, "to be healthy", func() error {
		_, _, err := urls.Get("/health", time.Minute)
		return err
	})

	c.startAPIServer()
	c.write("kubeconfig", fmt.Sprintf(kubeconfig, c.api))
	testproc.Launch(t, "controllers", c.dir, filepath.Join(*kubernetesDir, "kube-controller-manager"),
		"--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500", "--kube-api-burst=500",
		"--controllers=garbagecollector,namespace,deployment,replicaset,serviceaccount,root-ca-cert-publisher,endpoint,endpointslice,pvc-protection")
	return c
}

func (c *cluster) startAPIServer() {
	testproc.Run(c.t, c.dir, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-keyout", "tls.key", "-out", "tls.crt", "-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1")
	pem, err := os.ReadFile(filepath.Join(c.dir, "tls.crt"))
	testkit.Must(c.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	c.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}

	port := testkit.Ports(c.t, 1)[0]
	c.api = "https://127.0.0.1:" + port
	c.write("tokens", "test,admin,1,system:masters\n")
	argv := []string{
		filepath.Join(*kubernetesDir, "kube-apiserver"), "--etcd-servers=" + c.store.ClientURL,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=" + port, "--endpoint-reconciler-type=none",
		"--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-key-file=tls.crt", "--service-account-signing-key-file=tls.key", "--service-account-issuer=" + c.api,
		"--disable-admission-plugins=ServiceAccount",
		"--etcd-compaction-interval=0", // the test compacts, and not between an interruption and its resumption
	}
	if c.encrypted {
		c.write("encryption.yaml", encryptEverything)
		argv = append(argv, "--encryption-provider-config=encryption.yaml")
	}

	testproc.Launch(c.t, "kube-apiserver", c.dir, argv...).Await(timeout, "to be ready", func() error {
		_, err := c.try("GET", "/readyz", "")
		return err
	})
}

func (c *cluster) write(name, content string) {
	testkit.Must(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(content), 0o600))
}

// try sends a request to the API server.
func (c *cluster) try(method, path, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(c.t.Context(), method, c.api+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer test")
	request.Header.Set("Content-Type", "application/json")

	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return text, err
}

func (c *cluster) do(method, path, body string) []byte {
	c.t.Helper()
	text, err := c.try(method, path, body)
	testkit.Must(c.t, err)
	return text
}

// await polls slowly, because a list of many objects is expensive.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	deadline := time.Now().Add(timeout)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(time.Second)
	}
}

// command returns the arguments that run conclave against an endpoint.
func (c *cluster) command(endpoint, args string) []string {
	return append([]string{testproc.Binary(c.t), "--endpoints", endpoint}, strings.Fields(args)...)
}

func (c *cluster) conclave(args string) (string, error) {
	return testproc.Try(c.dir, "", c.command(c.store.ClientURL, args)...)
}

func (c *cluster) run(args string) string {
	c.t.Helper()
	out, err := c.conclave(args)
	testkit.Must(c.t, err)
	return out
}

func (c *cluster) compact() {
	var response struct{ Header struct{ Revision int64 } }
	testkit.Must(c.t, json.Unmarshal([]byte(c.run("get absent -w json")), &response))
	c.run(fmt.Sprint("compaction ", response.Header.Revision))
}
