package deploy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// control is a real control plane of Kubernetes, whose store is a member of conclave, with
// this test in the place of the nodes.
type control struct {
	*kubelet
	home string
	api  *http.Client
	runs map[string]*pod
	// disks has the UID of the claim whose data a pod's directory contains, by the pod's name.
	disks map[string]string
	// unscheduled is the name of a pod for which there is no node.
	unscheduled string
}

// token is an administrator's of the API server.
const token = "token"

// startControl runs the programs in the directory that KUBERNETES names.
func startControl(t *testing.T) *control {
	t.Helper()
	needRoot(t)
	if os.Getenv("KUBERNETES") == "" {
		testkit.SkipForSuite(t, "deploy-test", "needs Kubernetes' programs in the directory $KUBERNETES")
	}
	k := newKubelet(t)
	c := &control{kubelet: k, home: filepath.Join(k.dir, "control"), runs: map[string]*pod{}, disks: map[string]string{}}
	k.check(os.Mkdir(c.home, 0o755))
	must(t, "sh", "-c", `cd "$0" && openssl genrsa -out sa.key 2048 && openssl rsa -in sa.key -pubout -out sa.pub`, c.home)
	c.write("tokens.csv", token+`,admin,1,"system:masters"`+"\n")
	c.write("config", `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: "`+token+`"}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`)
	etcd := c.store()
	c.serve("kube-apiserver", "--etcd-servers=https://127.0.0.1:2379", "--etcd-cafile="+etcd.CAFile, "--etcd-certfile="+etcd.CertFile, "--etcd-keyfile="+etcd.KeyFile,
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key",
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--cert-dir=certs",
		"--bind-address=127.0.0.1", "--advertise-address="+hubAddr)
	c.api = &http.Client{Transport: &http.Transport{DialContext: k.net.dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(c.api.CloseIdleConnections)
	c.eventually("the API server", func() error { return c.call(http.MethodGet, "/readyz", nil, nil) })
	c.serve("kube-controller-manager", "--kubeconfig=config", "--service-account-private-key-file=sa.key", "--leader-elect=false", "--cert-dir=certs", "--bind-address=127.0.0.1",
		"--controllers=statefulset-controller,job-controller,serviceaccount-controller,garbage-collector-controller,persistentvolumeclaim-protection-controller")
	c.eventually("the service account of pods", func() error {
		return c.call(http.MethodGet, core+"serviceaccounts/default", nil, nil)
	})
	return c
}

// core is the path of the core resources in the namespace default.
const core = "/api/v1/namespaces/default/"

var (
	errNotFound = errors.New("not found")
	errConflict = errors.New("conflict")
)

// call sends a request to the API server. A body is a merge patch.
func (c *control) call(method, path string, patch, response any) error {
	var body bytes.Buffer
	if patch != nil {
		c.check(json.NewEncoder(&body).Encode(patch))
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, "https://127.0.0.1:6443"+path, &body)
	c.check(err)
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/merge-patch+json")
	resp, err := c.api.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case resp.StatusCode == http.StatusConflict:
		return fmt.Errorf("%s: %w", path, errConflict)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %s", path, resp.Status, text)
	case response == nil:
		return nil
	}
	return json.Unmarshal(text, response)
}

// validate submits manifests to the API server's strict validation, and to the "restricted" Pod
// Security Standard. It stores nothing.
func (c *control) validate(manifests string) {
	c.t.Helper()
	c.write("manifests.yaml", manifests)
	c.use("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted")
	c.use("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=manifests.yaml")
}

func (c *control) write(name, text string) {
	c.t.Helper()
	c.check(os.WriteFile(filepath.Join(c.home, name), []byte(text), 0o600))
}

// external has kubeadm's settings for an etcd that it does not run.
type external struct {
	CAFile   string `yaml:"caFile"`
	CertFile string `yaml:"certFile"`
	KeyFile  string `yaml:"keyFile"`
}

// store runs a member, and makes the certificates that the sample for kubeadm wants, by
// the commands in it.
func (c *control) store() external {
	c.t.Helper()
	sample := filepath.Join("..", "..", "..", "deploy", "kubernetes", "kubeadm.yaml")
	absolute, err := filepath.Abs(sample)
	c.check(err)
	must(c.t, c.here("kubeadm", "config", "validate", "--config", absolute)...)
	text, err := os.ReadFile(sample)
	c.check(err)
	var config struct {
		Etcd struct{ External external }
	}
	c.check(yaml.Unmarshal(text, &config))
	must(c.t, c.binary, "cluster-secret", "new", "--out", filepath.Join(c.home, "store.secret"))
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
	e, issued := config.Etcd.External, map[string]string{}
	for _, line := range regexp.MustCompile(`(?m)^#   (apiserver/\S+) +(/\S+)$`).FindAllSubmatch(text, -1) {
		issued[string(line[2])] = string(line[1])
	}
	return external{issued[e.CAFile], issued[e.CertFile], issued[e.KeyFile]}
}

// here is a command line in the hub's namespace, from which nothing else can be reached.
func (c *control) here(program string, args ...string) []string {
	if !filepath.IsAbs(program) {
		program = filepath.Join(os.Getenv("KUBERNETES"), program)
	}
	return append([]string{"ip", "netns", "exec", c.net.hub, program}, args...)
}

// serve runs a program until the test ends.
func (c *control) serve(program string, args ...string) *testproc.Program {
	c.t.Helper()
	return testproc.Launch(c.t, filepath.Base(program), c.home, c.here(program, args...)...)
}

// use runs a client of Kubernetes, and pods meanwhile.
func (c *control) use(program string, args ...string) {
	c.t.Helper()
	if out, err := c.try(program, args...); err != nil {
		c.t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
}

// try is use for a command that may fail.
func (c *control) try(program string, args ...string) (string, error) {
	c.t.Helper()
	began := time.Now()
	defer func() { c.t.Logf("%s %v took %s", program, args, time.Since(began).Round(time.Second)) }()
	argv := c.here(program, args...)
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = c.home, append(os.Environ(), "KUBECONFIG="+filepath.Join(c.home, "config"), "HOME="+c.home)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	c.check(cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			return out.String(), err
		case <-time.After(200 * time.Millisecond):
			c.sync()
		}
	}
}

// sync does what nodes do: it runs the pods that are there, ends those that are not, and
// tells how they are.
func (c *control) sync() {
	c.t.Helper()
	var list struct{ Items []*object }
	c.check(c.call(http.MethodGet, core+"pods", nil, &list))
	there := map[string]bool{}
	for _, o := range list.Items {
		there[o.Metadata.UID] = true
	}
	for uid, p := range c.runs {
		if !there[uid] {
			p.delete()
			delete(c.runs, uid)
			must(c.t, "ip", "-n", p.space, "link", "set", "eth0", "down") // its successor gets another address
			c.dns.mu.Lock()
			delete(c.dns.pods, p.name)
			c.dns.mu.Unlock()
		}
	}
	for _, o := range list.Items {
		if c.runs[o.Metadata.UID] == nil && (o.Metadata.Name == c.unscheduled || !c.begin(o)) {
			continue
		}
		p, phase, ready := c.runs[o.Metadata.UID], "Running", "False"
		if o.Spec.Containers[0].ReadinessProbe == nil {
			select {
			case <-p.ended:
				if phase = "Succeeded"; p.result != nil {
					phase = "Failed"
				}
			default:
			}
		} else if p.look(o.Spec.Containers[0]) == nil {
			ready = "True"
		}
		if o.Status.Phase == phase && len(o.Status.Conditions) > 0 && o.Status.Conditions[0].Status == ready {
			continue
		}
		err := c.call(http.MethodPatch, core+"pods/"+o.Metadata.Name+"/status", values{
			"metadata": values{"resourceVersion": o.Metadata.ResourceVersion},
			"status":   values{"phase": phase, "podIP": p.addr, "conditions": []values{{"type": "Ready", "status": ready}}},
		}, nil)
		if !errors.Is(err, errNotFound) && !errors.Is(err, errConflict) {
			c.check(err)
		}
	}
}

// until is eventually, and runs pods meanwhile.
func (c *control) until(what string, condition func() error) {
	c.t.Helper()
	var last error
	began := time.Now()
	c.eventually(what, func() error {
		c.sync()
		err := condition()
		last = cmp.Or(err, last)
		return err
	})
	if last != nil {
		c.t.Logf("waited %s for %s: %v", time.Since(began).Round(time.Second), what, last)
	}
}

// attach reports whether the claim for a pod's data exists. A new claim is an empty volume.
func (c *control) attach(pod, name string) bool {
	c.t.Helper()
	var claim object
	err := c.call(http.MethodGet, core+"persistentvolumeclaims/"+name, nil, &claim)
	if errors.Is(err, errNotFound) || claim.Metadata.DeletionTimestamp != "" {
		return false
	}
	c.check(err)
	if c.disks[pod] != claim.Metadata.UID {
		c.disks[pod] = claim.Metadata.UID
		c.check(os.RemoveAll(filepath.Join(c.dir, pod, "var/lib/conclave")))
	}
	return true
}

// begin runs a pod, if its Secrets, its volume and the ConfigMap are there.
func (c *control) begin(o *object) bool {
	c.t.Helper()
	for _, v := range o.Spec.Volumes {
		if v.Name == "data" && !c.attach(o.Metadata.Name, v.PersistentVolumeClaim.ClaimName) {
			return false
		}
		if v.Secret == nil {
			continue
		}
		var secret object
		err := c.call(http.MethodGet, core+"secrets/"+v.Secret.SecretName, nil, &secret)
		if !errors.Is(err, errNotFound) {
			c.check(err)
		} else if !v.Secret.Optional {
			return false
		}
		files := map[string][]byte{}
		for key, text := range secret.Data {
			files[key], err = base64.StdEncoding.DecodeString(text)
			c.check(err)
		}
		c.secrets[secret.Metadata.Name] = files
	}
	var config object
	var services struct{ Items []*object }
	err := c.call(http.MethodGet, core+"configmaps/conclave", nil, &config)
	if errors.Is(err, errNotFound) {
		return false
	}
	c.check(err)
	c.check(c.call(http.MethodGet, core+"services?labelSelector=app.kubernetes.io/name=conclave", nil, &services))
	c.dns.mu.Lock()
	c.dns.services = services.Items
	c.dns.mu.Unlock()
	c.runs[o.Metadata.UID] = c.launch(&pod{name: o.Metadata.Name, subdomain: o.Spec.Subdomain, labels: o.Metadata.Labels}, o.Spec.podSpec, &config)
	return true
}
