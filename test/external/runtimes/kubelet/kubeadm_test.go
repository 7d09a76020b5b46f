package kubelet

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	etcdManifest  = "/etc/kubernetes/manifests/etcd.yaml"
	upstreamImage = "localhost/kubernetes/etcd:" + version.EtcdServer + "-0"
	conclaveImage = "localhost/conclave/etcd:" + version.EtcdServer + "-conclave." + version.Conclave
)

// One line of the manifest replaces etcd while the API server writes. Then the node goes back to etcd and its data.
func TestKubeadm_replaceEtcd(t *testing.T) {
	n := startNode(t)
	n.importProgram(t, upstreamImage, testproc.Tool(t, "etcd"))
	n.initControlPlane("etcd: {local: {imageTag: " + version.EtcdServer + "-0}}")
	n.awaitStore("etcd")
	n.Run("cd /usr/local/bin\n" + hosts.Commands(t, "docs/replace-etcd.md", etcdManifest))

	load := testproc.StartLoad(200*time.Millisecond, n.createSecret)
	defer load.Stop()
	load.AwaitWrites(t, timeout, 10)
	before := load.Acknowledged()

	n.setEtcdImage(conclaveImage)
	n.awaitStore("conclave")
	load.AwaitWrites(t, timeout, 10)
	load.Stop()
	t.Logf("%d writes, %d failures", len(load.Acknowledged()), len(load.Failures()))
	n.expectSecrets(t, load.Acknowledged())

	// The controllers, the scheduler and the kubelet still receive events.
	n.Run(`kubectl create deployment after --image=localhost/kubernetes/pause:local
		kubectl rollout status deployment/after --timeout=5m`)

	// This is what kubeadm upgrade does if its configuration does not name the image.
	n.stopStaticPod("kube-apiserver")
	n.setEtcdImage(upstreamImage)
	n.Until(timeout, "grep 'wal: file not found' /var/log/pods/kube-system_etcd-*/etcd/*.log")
	n.setEtcdImage(conclaveImage)
	n.awaitStore("conclave")
	n.startStaticPod("kube-apiserver") // without a cache
	n.expectSecrets(t, load.Acknowledged())

	n.stopStaticPod("kube-apiserver")
	n.setEtcdImage(upstreamImage)
	n.stopStaticPod("etcd")
	n.Run("cd /var/lib/etcd; mv member member.conclave; mv member.etcd member")
	n.startStaticPod("etcd")
	n.awaitStore("etcd")
	n.startStaticPod("kube-apiserver")
	n.expectSecrets(t, before)
}

// setEtcdImage keeps its temporary file out of the manifests' folder, where the kubelet would run it.
func (n node) setEtcdImage(image string) {
	n.Run(fmt.Sprintf("sed 's|image: .*|image: %s|' %s >edited; mv edited %[2]s", image, etcdManifest))
}

func (n node) stopStaticPod(name string) {
	n.Run("mv /etc/kubernetes/manifests/" + name + ".yaml .")
	n.Until(timeout, "! pgrep -x "+name)
}

func (n node) startStaticPod(name string) { n.Run("mv " + name + ".yaml /etc/kubernetes/manifests") }

// awaitStore waits until the pod that stores Kubernetes' data is ready, and runs etcd or conclave.
func (n node) awaitStore(program string) {
	n.Until(timeout, `curl -fsS -m 10 127.0.0.1:2381/{readyz,livez,metrics} >metrics
		if grep -q ^conclave_ metrics; then echo conclave; else echo etcd; fi | grep `+program)
}

// createSecret is a testproc.Writer.
func (n node) createSecret(_ context.Context, key string) (revision int64, err error) {
	out, err := n.Try("kubectl create secret generic " + path.Base(key) + " --from-literal=key=" + key +
		" --request-timeout=10s -o jsonpath={.metadata.resourceVersion}")
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(out, 10, 64)
}

func (n node) expectSecrets(t *testing.T, writes testproc.Writes) {
	t.Helper()
	stored := n.Until(timeout, `kubectl get secrets -o json |
		jq -r '.items[] | "\(.data.key | @base64d) \(.metadata.resourceVersion)"'`)
	for _, w := range writes {
		if !strings.Contains(stored, fmt.Sprintln(w.Key, w.Revision)) {
			t.Fatalf("the Secret with %s and version %d is lost:\n%s", w.Key, w.Revision, stored)
		}
	}
}
