package kubelet

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
	"github.com/conclave-kv/conclave/test/testproc"
)

func TestMain(m *testing.M) { hosts.Main(m, downloadReleasedModules) }

const (
	// timeout limits each wait. It is long, because the machine may be busy.
	timeout = 6 * time.Minute

	testdata       = "/src/test/external/runtimes/kubelet/testdata/"
	podNetwork     = "10.244.0.0/16"
	serviceNetwork = "10.96.0.0/12"
)

var explore = flag.Duration("explore", 0, "keep the node of TestNode_explore for this long")

func TestNode_explore(t *testing.T) {
	if *explore == 0 {
		testkit.SkipManual(t, "starts a node for experiments, with -explore")
	}
	startCluster(t).Hold(*explore)
}

// A node is the only host of a Kubernetes cluster.
type node struct{ *hosts.Host }

// startCluster returns a node that is ready for the chart. Kubernetes stores its own data in conclave.
func startCluster(t *testing.T) node {
	t.Helper()
	n := startNode(t)
	placeholders := strings.NewReplacer("REGISTRY", "localhost/conclave", "VERSION", version.Conclave)
	n.initControlPlane(placeholders.Replace(hosts.Commands(t, "docs/replace-etcd.md", "imageRepository:")))
	n.awaitStore("conclave")
	// kubeadm sets this flag only if it takes the image's tag for a recent etcd.
	n.Run("grep -e --feature-gates=InitialCorruptCheck=true " + etcdManifest)

	n.Daemon("kube-proxy", `kube-proxy --kubeconfig /etc/kubernetes/admin.conf --proxy-mode nftables --oom-score-adj 0 \
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 \
		--cluster-cidr `+podNetwork)
	n.Run("cp " + testdata + "Corefile /etc")
	n.Daemon("coredns", "echo $$ >/run/coredns.pid; exec coredns -conf /etc/Corefile")
	n.Run(testdata + "volumes.sh 80")
	n.awaitServices()
	n.Route(podNetwork)
	n.Route(serviceNetwork)
	return n
}

// startNode returns a node with containerd and the release's images.
func startNode(t *testing.T) node {
	t.Helper()
	n := node{hosts.Start(t, hosts.Options{Name: "node"})}
	n.Run(testdata + "prepare.sh " + podNetwork)
	n.Daemon("containerd", "containerd --config "+testdata+"containerd.toml")
	n.Until(timeout, "ctr version")
	n.Run(testdata + "image.sh localhost/kubernetes/pause:local catatonit -P")
	n.Run(`for archive in /dist/*image.tar; do ctr -n k8s.io images import "$archive"; done`)
	n.Run("ctr -n k8s.io images tag {localhost,registry.example.com}/conclave:" + version.Conclave)
	return n
}

// importProgram builds an image from a program outside of the node.
func (n node) importProgram(t *testing.T, image, program string) {
	t.Helper()
	folder := strings.TrimSpace(n.Run("mktemp -d"))
	testproc.Run(t, "", "cp", program, n.Path(folder))
	n.Run(testdata + "image.sh " + image + " " + folder + "/*")
}

// initControlPlane runs kubeadm init, with the field etcd of its ClusterConfiguration.
func (n node) initControlPlane(etcd string) {
	kubernetes := strings.TrimSpace(n.Run(`kubeadm version -o short | grep -o '^v[0-9.]*'`))
	for _, program := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
		n.Run(fmt.Sprintf("%simage.sh localhost/kubernetes/%s:%s %[2]s", testdata, program, kubernetes))
	}

	placeholders := strings.NewReplacer("ADDRESS", n.Addr, "VERSION", kubernetes)
	n.WriteFile("kubeadm.yaml", placeholders.Replace(n.Run("cat "+testdata+"kubeadm.yaml"))+etcd)
	n.Daemon("kubelet", `test -e /var/lib/kubelet/config.yaml
		kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf`)
	n.Run("kubeadm init --config kubeadm.yaml --skip-token-print; install -D -m 600 /etc/kubernetes/admin.conf .kube/config")
	n.Until(timeout, "kubectl wait --for=condition=Ready node/node; kubectl get serviceaccount default")
}

// awaitServices waits until a Service can be reached by its name.
func (n node) awaitServices() {
	n.Until(timeout, "curl -fsS -m 10 --cacert /etc/kubernetes/pki/ca.crt https://kubernetes.default.svc.cluster.local/readyz")
}

// cacheDNS restarts CoreDNS with a cache of 30 seconds.
func (n node) cacheDNS() {
	n.Run(`sed -i 's/# cache/cache/' /etc/Corefile; kill "$(cat /run/coredns.pid)"`)
	n.Until(timeout, `getent hosts kubernetes.default.svc.cluster.local
		curl -fsS 127.0.0.1:9153/metrics | grep '^coredns_cache_hits_total.*success'`)
}
