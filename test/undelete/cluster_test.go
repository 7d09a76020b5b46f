package undelete

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	kubernetesDir = flag.String("kubernetes", "", "the directory with kube-apiserver and kube-controller-manager")
	etcdPath      = flag.String("etcd", "", "the absolute path of etcd (default: the one in bin/interop)")
	revertBinary  = flag.String("revert-binary", "", "the absolute path of the conclave that runs revert (default: the one under test)")
)

var stores = []string{"conclave", "etcd"}

// timeout limits each wait for Kubernetes.
const timeout = 5 * time.Minute

const encryptionConfiguration = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [%q]
  providers:
  - secretbox: {keys: [%s]}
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

	apiServer, controllers *testproc.Program
}

// startStore starts conclave or etcd, and prepares the files of the control plane.
func startStore(t *testing.T, store string) *cluster {
	if *kubernetesDir == "" {
		testkit.SkipForSuite(t, "undelete", "needs -kubernetes")
	}
	urls, err := testproc.NewURLs("http")
	testkit.Must(t, err)
	c := &cluster{t: t, dir: t.TempDir(), store: urls, api: "https://127.0.0.1:" + testkit.Ports(t, 1)[0]}

	argv := append([]string{storeProgram(t, store), "--initial-cluster", "m=" + urls.PeerURL}, urls.Flags("m", "data")...)
	testproc.Launch(t, "store", c.dir, argv...).Await(timeout, "to be healthy", func() error {
		_, _, err := urls.Get("/health", time.Minute)
		return err
	})

	testproc.Run(t, c.dir, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-keyout", "tls.key", "-out", "tls.crt", "-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1")
	pem, err := os.ReadFile(filepath.Join(c.dir, "tls.crt"))
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	c.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}

	c.write("tokens", "test,admin,1,system:masters\n")
	c.write("kubeconfig", fmt.Sprintf(kubeconfig, c.api))
	return c
}

func storeProgram(t *testing.T, store string) string {
	switch {
	case store == "conclave":
		return testproc.Binary(t)
	case *etcdPath != "":
		return *etcdPath
	}
	return testproc.Tool(t, "etcd")
}

// in returns the cluster for use in a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	return &cluster{t: t, dir: c.dir, store: c.store, api: c.api, client: c.client, encrypted: c.encrypted}
}

// startAPIServer starts or restarts kube-apiserver.
func (c *cluster) startAPIServer(flags ...string) {
	if c.apiServer != nil {
		c.apiServer.Kill()
	}

	argv := []string{
		filepath.Join(*kubernetesDir, "kube-apiserver"), "--etcd-servers=" + c.store.ClientURL,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=" + strings.TrimPrefix(c.api, "https://127.0.0.1:"),
		"--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-key-file=tls.crt", "--service-account-signing-key-file=tls.key", "--service-account-issuer=" + c.api,
		"--endpoint-reconciler-type=none",
		"--etcd-compaction-interval=0", // the test compacts, and not between a preview and its use
	}
	c.apiServer = testproc.Launch(c.t, "kube-apiserver", c.dir, append(argv, flags...)...)
	c.apiServer.Await(timeout, "to be ready", func() error {
		_, err := c.try("GET", "/readyz", "")
		return err
	})
}

// encryption returns the flag with which the API server encrypts resources. It writes with the first key.
func (c *cluster) encryption(resources string, keyNames ...string) string {
	var keys []string
	for _, name := range keyNames {
		secret := sha256.Sum256([]byte(name))
		keys = append(keys, fmt.Sprintf("{name: %s, secret: %q}", name, base64.StdEncoding.EncodeToString(secret[:])))
	}
	c.write("encryption.yaml", fmt.Sprintf(encryptionConfiguration, resources, strings.Join(keys, ", ")))
	return "--encryption-provider-config=encryption.yaml"
}

// startControllers starts or restarts kube-controller-manager, and waits for its garbage collector.
// Widgets must be defined.
func (c *cluster) startControllers(names string) {
	if c.controllers != nil {
		c.controllers.Kill()
	}

	c.controllers = testproc.Launch(c.t, "controllers", c.dir, filepath.Join(*kubernetesDir, "kube-controller-manager"),
		"--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500", "--kube-api-burst=500",
		"--service-account-private-key-file=tls.key", "--root-ca-file=tls.crt", "--controllers="+names,
		"--flex-volume-plugin-dir=flex",   // it creates this directory
		"--node-monitor-grace-period=24h", // the nodes send no heartbeats
	)
	c.awaitCollector()
}

func (c *cluster) write(name, content string) {
	testkit.Must(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(content), 0o600))
}

// A statusError is a response of the API server that reports a failure.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

func hasStatus(err error, codes ...int) bool {
	var status *statusError
	return errors.As(err, &status) && slices.Contains(codes, status.code)
}

// open sends a request to the API server, and returns the body of a successful response.
func (c *cluster) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.api+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer test")
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}

	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode < http.StatusMultipleChoices {
		return response.Body, nil
	}

	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return nil, &statusError{response.StatusCode, fmt.Sprintf("%s %s: %s: %s", method, path, response.Status, text)}
}

// try returns the response to a request.
func (c *cluster) try(method, path, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	response, err := c.open(ctx, method, path, body)
	if err != nil {
		return nil, err
	}

	defer response.Close()
	return io.ReadAll(response)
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
	program := *revertBinary
	if program == "" {
		program = testproc.Binary(c.t)
	}
	return append([]string{program, "--endpoints", endpoint}, strings.Fields(args)...)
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

func (c *cluster) revision() int64 {
	var response struct{ Header struct{ Revision int64 } }
	testkit.Must(c.t, json.Unmarshal([]byte(c.run("get absent -w json")), &response))
	return response.Header.Revision
}

func (c *cluster) compact() {
	c.run(fmt.Sprint("compaction ", c.revision()))
}
