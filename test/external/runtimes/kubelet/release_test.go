package kubelet

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

const (
	chart = "deploy/kubernetes/chart"
	// waitFlags makes Helm wait for the pods and the Jobs.
	waitFlags = " --wait --wait-for-jobs --timeout=8m "
	// smallResourceFlags lets several releases fit on a node with two cores.
	smallResourceFlags = " --set resources.requests.cpu=50m,resources.requests.memory=64Mi "
)

// A release is an installation of the chart. Its scripts have their own folder and Kubernetes namespace.
type release struct {
	node
	t         *testing.T
	namespace string
	scheme    string // of the client URLs
	admin     string // the variables with an administrator's credentials
}

// newRelease creates a namespace that enforces the "restricted" Pod Security Standard. It installs nothing.
func (n node) newRelease(t *testing.T) *release {
	t.Helper()
	namespace := strings.ToLower(path.Base(t.Name()))
	profile := fmt.Sprintf(`export NAMESPACE=%s KUBECONFIG=/root/%[1]s/kubeconfig
		mkdir -p $NAMESPACE; cd $NAMESPACE`, namespace)
	r := &release{
		node: node{n.Session(t, profile)}, t: t, namespace: namespace, scheme: "https",
		admin: "CONCLAVE_CACERT=admin.pem CONCLAVE_CERT=admin.pem CONCLAVE_KEY=admin.pem",
	}

	r.Run(`ln -s /src/deploy .
		cp ~/.kube/config kubeconfig
		kubectl config set-context --current --namespace $NAMESPACE
		kubectl create namespace $NAMESPACE
		kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted`)

	t.Cleanup(func() {
		if t.Failed() {
			r.logPods()
		}
		// The other scenarios need the CPU. The volumes and the Secrets stay for -hold.
		r.Run("kubectl delete statefulsets,cronjobs,jobs --all --cascade=foreground")
	})
	return r
}

func (r *release) logPods() {
	out, _ := r.Try(`set +e
		kubectl get pods,jobs,pvc -o wide
		kubectl events --types=Warning | tail -n 15
		for pod in $(kubectl get pods -o name); do echo "$pod:"; kubectl logs --tail=20 "$pod" | cut -c -500; done`)
	r.t.Log(out)
}

// docBlock returns the block of the pages on Kubernetes that contains text, for the release's namespace.
func (r *release) docBlock(text string) string {
	r.t.Helper()
	pages := testkit.ReadPage(r.t, hosts.Repository(), "docs", "kubernetes.md")
	for _, name := range []string{"kubernetes-backup.md", "kubernetes-passwords.md", "kubernetes-argocd.md"} {
		pages.Text += testkit.ReadPage(r.t, hosts.Repository(), "docs", name).Text
	}

	return strings.ReplaceAll(pages.BlockWith(text), ".default.svc", "."+r.namespace+".svc")
}

// expect checks a script's output, without the surrounding space.
func (r *release) expect(script, want string) {
	r.t.Helper()
	if got := strings.TrimSpace(r.Run(script)); got != strings.TrimSpace(want) {
		r.t.Fatalf("%s printed %q, want %q", script, got, want)
	}
}

// expectFailure checks that a script fails with a message.
func (r *release) expectFailure(script, want string) {
	r.t.Helper()
	if out, err := r.Try(script); err == nil || !strings.Contains(err.Error(), want) {
		r.t.Fatalf("%s: got %v, want an error with %q\n%s", script, err, want, out)
	}
}

// install runs the documented installation with further flags, and writes the key k.
func (r *release) install(flags string) {
	r.t.Helper()
	r.Run(strings.Replace(r.docBlock("--set image.repository="), "\n", waitFlags+flags+"\n", 1))
	r.seed()
}

// seed issues the administrator's certificate, and writes the key k.
func (r *release) seed() {
	r.t.Helper()
	r.WriteFile("admin.pem", r.issue("root"))
	r.Until(timeout, r.client("put k v"))
}

// issue returns a user's new certificate with its key and the CAs.
func (r *release) issue(user string) string {
	r.t.Helper()
	return r.Until(timeout, "kubectl exec conclave-0 -- conclave cert issue --profile client --cn "+user+
		" --cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave/data --out -")
}

// createClientSecret gives the chart's Jobs a certificate, and returns the flag that makes them use it.
func (r *release) createClientSecret() string {
	r.t.Helper()
	r.Run("kubectl create secret generic conclave-client --from-file=client.pem=admin.pem")
	return " --set clientSecret=conclave-client "
}

// upgrade changes some values, and returns Helm's output once all pods have them.
func (r *release) upgrade(flags string) string {
	r.t.Helper()
	return r.Run("helm upgrade conclave " + chart + " --reuse-values" + waitFlags + flags)
}

// uninstall waits until the members have stopped.
func (r *release) uninstall(name string) {
	r.t.Helper()
	r.Run("helm uninstall " + name)
	r.Run("kubectl wait --for=delete pods -l app.kubernetes.io/name=conclave --timeout=5m")
}

func (r *release) url(host string) string {
	return fmt.Sprintf("%s://%s.%s.svc.cluster.local:2379", r.scheme, host, r.namespace)
}

// conclave begins a client command on the node.
const conclave = " conclave --dial-timeout=30s --command-timeout=30s "

// client returns a script that runs a command as the administrator, through the Service.
func (r *release) client(command string) string { return r.clientOf("conclave", command) }

func (r *release) clientOf(host, command string) string {
	return r.admin + conclave + "--endpoints " + r.url(host) + " " + command
}

var voterPattern = regexp.MustCompile(`(?m)^(\w+), started, (conclave-\d), .*, false$`)

// awaitMembers waits until there are exactly n pods, which are ready, are the only members, vote, and have the key k.
// It returns their member IDs by name.
func (r *release) awaitMembers(n int) map[string]string {
	r.t.Helper()
	list := r.Until(timeout, fmt.Sprintf(`
		kubectl wait statefulset/conclave --for=jsonpath={.status.replicas}=%d
		kubectl wait --for=condition=Ready pod/conclave-{0..%d}
		%s | tee members
		test "$(wc -l <members)" = %[1]d
		test "$(grep -c ', started, conclave-[0-%[2]d], .*, false$' members)" = %[1]d`, n, n-1, r.client("member list")))

	ids := map[string]string{}
	for _, match := range voterPattern.FindAllStringSubmatch(list, -1) {
		ids[match[2]] = match[1]
		r.expect(r.clientOf(match[2]+".conclave-peers", "get k"), "k\nv")
	}
	r.t.Logf("%d members are ready", n)
	return ids
}

// expectMembers is awaitMembers for members that must have kept their IDs.
func (r *release) expectMembers(want map[string]string) {
	r.t.Helper()
	if got := r.awaitMembers(len(want)); !maps.Equal(got, want) {
		r.t.Fatalf("the members are %v, want %v", got, want)
	}
}

// loseVolume replaces the volume of one of three pods. Only that pod must become a new member.
func (r *release) loseVolume(pod string) {
	r.t.Helper()
	before := r.awaitMembers(3)
	r.Run(strings.ReplaceAll(r.docBlock("pvc data-conclave-1 --wait=false"), "conclave-1", pod))
	for name, id := range r.awaitMembers(3) {
		if (id != before[name]) != (name == pod) {
			r.t.Errorf("%s has lost its volume, and the ID of %s went from %s to %s", pod, name, before[name], id)
		}
	}
}

// expectNoRestarts checks that no container of a member has exited.
func (r *release) expectNoRestarts() {
	r.t.Helper()
	r.expect(`kubectl get pods -l app.kubernetes.io/name=conclave -o json |
		jq -c '[.items[].status.containerStatuses[] | {restartCount} + .lastState] | unique'`, `[{"restartCount":0}]`)
}
