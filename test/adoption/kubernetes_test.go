package adoption

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var kubernetesDir = flag.String("kubernetes", "", "the directory with kubeadm, kube-apiserver and kubectl")

// kubeadmCertificates replaces the directory old. kubeadm refuses to advertise a loopback address, but
// the address only goes into the certificates, beside 127.0.0.1.
const kubeadmCertificates = `cat >kubeadm.yaml <<EOF
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: node, criSocket: "unix://$PWD/unused.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $("$KUBEADM" version -o short)
certificatesDir: $PWD/pki
apiServer: {certSANs: [127.0.0.1]}
EOF
"$KUBEADM" init phase certs all --config kubeadm.yaml
rm -r old
cp -r pki/etcd old
for kind in crt key; do
	cp old/healthcheck-client.$kind old/root.$kind
	cp pki/apiserver-etcd-client.$kind old/app.$kind
done`

// apiServer is a kube-apiserver, with a watch of its ConfigMaps.
type apiServer struct {
	cluster        *cluster
	port           string
	process, watch *testproc.Program
	created        []string
}

// start starts the API server with the application's current credentials.
func (a *apiServer) start() {
	c := a.cluster
	app := c.credentials("app")
	a.process = testproc.Launch(c.t, "kube-apiserver", c.dir, filepath.Join(*kubernetesDir, "kube-apiserver"),
		"--etcd-servers="+strings.Join(endpoints(app, c.hosts...), ","),
		"--etcd-cafile="+app.Cacert, "--etcd-certfile="+app.Cert, "--etcd-keyfile="+app.Key,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+a.port,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
		"--tls-cert-file=pki/apiserver.crt", "--tls-private-key-file=pki/apiserver.key", "--client-ca-file=pki/ca.crt",
		"--service-account-issuer=test", "--service-account-key-file=pki/sa.pub", "--service-account-signing-key-file=pki/sa.key")
	a.process.Await(testproc.RunTimeout, "to be ready", func() error {
		_, err := testproc.Try(c.dir, "", a.kubectl("get", "--raw=/readyz")...)
		return err
	})
	a.watch = testproc.Launch(c.t, "kubectl", c.dir, a.kubectl("get", "configmaps", "--watch", "--output=name")...)
}

func (a *apiServer) kubectl(args ...string) []string {
	return append([]string{
		filepath.Join(*kubernetesDir, "kubectl"), "--kubeconfig=/dev/null", "--cache-dir=cache",
		"--server=" + url("https", "127.0.0.1", a.port), "--certificate-authority=pki/ca.crt",
		"--client-certificate=pki/apiserver-kubelet-client.crt", "--client-key=pki/apiserver-kubelet-client.key",
	}, args...)
}

// check creates an object. The watch must have shown it, and all earlier ones.
func (a *apiServer) check() {
	a.cluster.t.Helper()
	name := fmt.Sprint("step-", len(a.created))
	a.created = append(a.created, name)
	a.cluster.retry("created", a.kubectl("create", "configmap", name))
	a.watch.AwaitOutput(timeout, a.created...)
}

func (a *apiServer) stop() { testproc.KillAll(a.watch.Process, a.process.Process) }

func TestEtcd_withKubernetes(t *testing.T) {
	skipUnlessInSuite(t)
	if *kubernetesDir == "" {
		testkit.SkipForSuite(t, "adoption", "needs -kubernetes")
	}
	if !isolated(t) {
		return
	}
	c := newCluster(t, ownCertificates, 3)
	testproc.Run(t, c.dir, c.shell(kubeadmCertificates, "KUBEADM="+filepath.Join(*kubernetesDir, "kubeadm"))...)
	api := apiServer{cluster: c, port: testkit.Ports(t, 1)[0]}
	c.startEtcd()
	api.start()
	api.check()
	api.stop()
	c.takeOver()
	api.start()
	api.check()

	c.adoptAndMove()
	api.check()
	c.restart(prepared, c.hosts...) // kubeadm's flags may stay, so new connections must work too
	api.check()

	api.stop()
	api.start()
	api.check()
	c.removeOldFlags()
	api.check()
	c.replaceHost(c.newHost(4), c.listHosts)
	api.check()
	c.checkWriteGaps()
}
