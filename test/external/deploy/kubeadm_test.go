package deploy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

// kubeadm creates a cluster from the image, and joins a second node. A snapshot then migrates the data to etcd.
func TestKubeadmRoot_new(t *testing.T) {
	bed := newTestbed(t)
	repository, tag, _ := strings.Cut(bed.etcdImage().name, "/etcd:")
	first := bed.initNode(fmt.Sprintf("etcd: {local: {imageRepository: %s, imageTag: %s}}", repository, tag))
	if command := first.manifest("etcd").Containers[0].Command; !slices.Contains(command, "--feature-gates=InitialCorruptCheck=true") {
		t.Errorf("kubeadm treats the tag %s as an old etcd version: %q", tag, command)
	}

	first.create("one")
	second := first.join()
	for _, n := range []*node{first, second} {
		n.expectConclave(true)
	}
	if list := second.etcdctl("member", "list"); strings.Count(list, ", false\n") != 2 {
		t.Errorf("want two voters:\n%s", list)
	}

	before := first.objects()
	first.api.Kill()
	first.etcdctl("snapshot", "save", "/var/lib/etcd/snapshot.db")
	first.etcd.stop()
	second.etcd.stop()

	data := filepath.Join(first.root, "var/lib/etcd")
	peer := "https://" + first.addr + ":2380"
	bed.check(os.Rename(data, data+".old"))
	mustRun(t, testproc.Tool(t, "etcdutl"), "snapshot", "restore", data+".old/snapshot.db", "--data-dir="+data,
		"--name="+first.name, "--initial-cluster="+first.name+"="+peer, "--initial-advertise-peer-urls="+peer)

	first.setImage(upstreamImage)
	first.startEtcd()
	first.expectConclave(false)
	first.startAPIServer()
	first.expectObjects(before)
}

// Three members switch together. kubeadm gives each another --initial-cluster: the first knows only itself.
func TestKubeadmRoot_three(t *testing.T) {
	bed := newTestbed(t)
	first := bed.initNode("")
	nodes := []*node{first, first.join(), first.join()}
	first.create("one")
	before := first.objects()
	members := first.etcdctl("member", "list")

	// One member alone is refused, and continues with etcd.
	first.etcd.stop()
	first.setImage(bed.etcdImage().name)
	first.startEtcd()
	if code := first.etcd.AwaitExit(testTimeout); code == 0 || !strings.Contains(first.etcd.Output(), "The directory is unchanged") {
		t.Fatalf("beside two members of etcd, conclave has exited with %d", code)
	}
	first.setImage(upstreamImage)
	first.startEtcd()
	first.expectConclave(false)

	first.api.Kill()
	for _, n := range nodes {
		n.etcd.stop()
	}
	for _, n := range nodes {
		n.setImage(bed.etcdImage().name)
		n.startEtcd()
	}

	for _, n := range nodes {
		n.expectConclave(true)
		if list := n.etcdctl("member", "list"); list != members {
			t.Errorf("%s has the members\n%swant\n%s", n.name, list, members)
		}
	}

	first.startAPIServer()
	first.expectObjects(before)
	first.create("two")
}

// upstreamImage is an image of etcd itself.
const upstreamImage = "registry.k8s.io/etcd:3.6.5-0"

// node is a control plane host: a network namespace, and a root directory in which kubeadm works.
type node struct {
	*testbed
	name, netns, addr, root string
	etcd                    *runningContainer
	api                     *testproc.Program
}

// staticPod has the fields that a kubelet needs from kubeadm's manifests.
type staticPod struct {
	Containers [1]struct {
		Image         string
		Command, Args []string
		Ports         []struct {
			Name string
			Port int `yaml:"containerPort"`
		}
		Mounts []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
		Startup   staticProbe `yaml:"startupProbe"`
		Liveness  staticProbe `yaml:"livenessProbe"`
		Readiness staticProbe `yaml:"readinessProbe"`
	}
	Volumes []struct {
		Name string
		Host struct{ Path string } `yaml:"hostPath"`
	}
}

type staticProbe struct {
	Get struct{ Scheme, Host, Port, Path string } `yaml:"httpGet"`
}

// newNode writes kubeadm's configuration, in which NAME and ADDRESS stand for those of the node.
func (bed *testbed) newNode(config string) *node {
	bed.t.Helper()
	n := &node{testbed: bed, name: fmt.Sprint("node", bed.net.pods)}
	n.netns, n.addr = bed.net.join(bed.t, n.name)
	n.root = filepath.Join(bed.dir, n.name)
	bed.check(os.MkdirAll(filepath.Join(n.root, "etc/kubernetes/pki/etcd"), 0o755))
	bed.check(os.WriteFile(filepath.Join(n.root, "kubeadm.yaml"), []byte(strings.NewReplacer("NAME", n.name, "ADDRESS", n.addr).Replace(config)), 0o600))
	return n
}

// initNode runs the phases of kubeadm init for etcd and the API server, with a line of ClusterConfiguration.
func (bed *testbed) initNode(line string) *node {
	bed.t.Helper()
	n := bed.newNode(`apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: ADDRESS}
nodeRegistration: {name: NAME}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
controlPlaneEndpoint: ADDRESS:6443
encryptionAlgorithm: ECDSA-P256
` + line)

	for _, phase := range []string{"certs all", "kubeconfig admin", "kubeconfig super-admin", "etcd local", "control-plane apiserver"} {
		testproc.Run(bed.t, n.root, n.kubeadm("init phase "+phase)...)
	}

	n.startEtcd()
	n.awaitProbes()
	n.startAPIServer()

	for _, phase := range []string{"upload-config kubeadm", "bootstrap-token --skip-token-print"} {
		testproc.Run(bed.t, n.root, n.kubeadm("init phase "+phase)...)
	}
	n.kubectl("--namespace=kube-system", "create", "configmap", "kubelet-config",
		"--from-literal=kubelet=apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration")
	n.kubectl("--namespace=kube-system", "create", "serviceaccount", "default")
	n.kubectl("create", "--filename="+n.manifestFile("etcd")) // the mirror pod, by which kubeadm join finds the member
	return n
}

// join adds a node with kubeadm join, which adds a learner, writes the manifest, and promotes the learner.
func (n *node) join() *node {
	n.t.Helper()
	next := n.newNode(`apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: ADDRESS}}
nodeRegistration: {name: NAME}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
`)

	mustRun(n.t, "sh", "-c", `cd "$0/etc/kubernetes" && cp --parents admin.conf pki/ca.* pki/sa.* pki/front-proxy-ca.* pki/etcd/ca.* "$1/etc/kubernetes"`, n.root, next.root)
	testproc.Run(n.t, next.root, next.kubeadm("join phase control-plane-prepare certs")...)

	join := testproc.Launch(n.t, "join", next.root, next.kubeadm("join phase etcd-join")...)
	join.Await(testTimeout, "to write the manifest", func() error {
		if text, _ := os.ReadFile(next.manifestFile("etcd")); !bytes.HasSuffix(text, []byte("status: {}\n")) {
			return errors.New("it is not complete")
		}
		return nil
	})

	next.startEtcd()
	if join.AwaitExit(testTimeout) != 0 {
		n.t.Fatal("kubeadm join has failed")
	}
	next.awaitProbes()
	return next
}

func (n *node) program(name string, args ...string) []string {
	return append([]string{"ip", "netns", "exec", n.netns, filepath.Join(os.Getenv("KUBERNETES"), name)}, args...)
}

func (n *node) kubeadm(line string) []string {
	return n.program("kubeadm", append(strings.Fields(line), "--rootfs="+n.root, "--config=/kubeadm.yaml")...)
}

// kubectl runs a command until it succeeds.
func (n *node) kubectl(args ...string) (out string) {
	n.t.Helper()
	n.api.Await(testTimeout, fmt.Sprint("to serve ", args), func() (err error) {
		out, err = testproc.Try(n.root, "", n.program("kubectl", append(args, "--kubeconfig=etc/kubernetes/super-admin.conf", "--cache-dir=cache")...)...)
		return err
	})
	return out
}

func (n *node) etcdctl(args ...string) string {
	n.t.Helper()
	const pki = "/etc/kubernetes/pki/etcd/"
	return n.etcd.await(append([]string{
		"etcdctl", "--endpoints=https://127.0.0.1:2379", "--cacert=" + pki + "ca.crt", "--cert=" + pki + "server.crt", "--key=" + pki + "server.key",
	}, args...)...)
}

func (n *node) manifestFile(name string) string {
	return filepath.Join(n.root, "etc/kubernetes/manifests", name+".yaml")
}

func (n *node) manifest(name string) staticPod {
	n.t.Helper()
	text, err := os.ReadFile(n.manifestFile(name))
	n.check(err)
	var pod struct{ Spec staticPod }
	n.check(yaml.Unmarshal(text, &pod))
	return pod.Spec
}

// setImage changes one line of etcd's manifest.
func (n *node) setImage(name string) {
	n.t.Helper()
	text, err := os.ReadFile(n.manifestFile("etcd"))
	n.check(err)
	n.check(os.WriteFile(n.manifestFile("etcd"), regexp.MustCompile(`image: .*`).ReplaceAll(text, []byte("image: "+name)), 0o600))
}

// startEtcd runs the static pod. The manifest sets no user, so the image's must be able to read kubeadm's keys.
func (n *node) startEtcd() {
	n.t.Helper()
	pod := n.manifest("etcd")
	c := pod.Containers[0]
	i := n.etcdImage()
	if strings.HasPrefix(c.Image, "registry.k8s.io/etcd:") {
		i = n.realEtcd()
	} else if c.Image != i.name {
		n.t.Fatalf("the manifest has the image %s, and the release has %s", c.Image, i.name)
	}

	mounts := map[string]string{}
	for _, m := range c.Mounts {
		for _, v := range pod.Volumes {
			if v.Name == m.Name {
				mounts[m.Path] = filepath.Join(n.root, v.Host.Path)
				n.check(os.MkdirAll(mounts[m.Path], 0o755))
			}
		}
	}

	n.etcd = n.runc(i, containerOptions{netns: n.netns, entrypoint: c.Command, args: c.Args, mounts: mounts})
}

// get requests a URL from the node itself.
func (n *node) get(url string) (string, error) {
	client := http.Client{Timeout: testTimeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, kind, addr string) (net.Conn, error) {
		return (&network{hub: n.netns}).dial(ctx, kind, addr)
	}}}
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	var body bytes.Buffer
	if _, err = body.ReadFrom(resp.Body); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, &body)
	}
	return body.String(), err
}

func (n *node) awaitProbes() {
	n.t.Helper()
	c := n.manifest("etcd").Containers[0]
	for _, probe := range []staticProbe{c.Startup, c.Liveness, c.Readiness} {
		get := probe.Get
		for _, port := range c.Ports {
			if port.Name == get.Port {
				get.Port = fmt.Sprint(port.Port)
			}
		}
		n.etcd.Await(testTimeout, "to pass its probes", func() error {
			_, err := n.get(strings.ToLower(get.Scheme) + "://" + net.JoinHostPort(get.Host, get.Port) + get.Path)
			return err
		})
	}
}

// expectConclave waits for the probes, and checks which program has passed them.
func (n *node) expectConclave(want bool) {
	n.t.Helper()
	n.awaitProbes()
	metrics, err := n.get("http://127.0.0.1:2381/metrics")
	n.check(err)
	if got := strings.Contains(metrics, "\nconclave_"); got != want {
		n.t.Fatalf("%s runs conclave: %t, want %t", n.name, got, want)
	}
}

// startAPIServer runs the command of kubeadm's manifest, with the node's files.
func (n *node) startAPIServer() {
	n.t.Helper()
	line := strings.ReplaceAll(strings.Join(n.manifest("kube-apiserver").Containers[0].Command, "\n"), "=/etc/", "=etc/")
	argv := strings.Split(line, "\n")
	n.api = testproc.Launch(n.t, "kube-apiserver", n.root, n.program(argv[0], argv[1:]...)...)
	n.api.Await(testTimeout, "to listen", func() error {
		conn, err := n.net.dial(n.t.Context(), "tcp", n.addr+":6443")
		if err == nil {
			conn.Close()
		}
		return err
	})
	n.kubectl("get", "--raw=/readyz")
}

// create creates a Secret. The API server may have stored it although it reported an error.
func (n *node) create(name string) {
	n.t.Helper()
	n.check(os.WriteFile(filepath.Join(n.root, "secret.yaml"), fmt.Appendf(nil,
		"apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\nstringData: {key: %[1]s}\n", name), 0o600))
	n.kubectl("apply", "--server-side", "--filename=secret.yaml")
}

// objects lists objects of the test and of Kubernetes, with their identities, versions and data.
func (n *node) objects() string {
	n.t.Helper()
	return n.kubectl("get", "secrets,namespaces,clusterroles,pods", "--all-namespaces",
		"--output=custom-columns=NAME:.metadata.name,UID:.metadata.uid,VERSION:.metadata.resourceVersion,DATA:.data")
}

func (n *node) expectObjects(want string) {
	n.t.Helper()
	if got := n.objects(); got != want || !strings.Contains(got, "map[key:") {
		n.t.Fatalf("the API server has\n%s\nwant\n%s", got, want)
	}
}
