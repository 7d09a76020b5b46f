package login

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	// kubernetesIssuer is kubeadm's default, so many clusters have it. Nothing connects to it.
	kubernetesIssuer = "https://kubernetes.default.svc.cluster.local"
	inClusterKeys    = "https://kubernetes.default.svc/openid/v1/jwks"
)

// apiServer is a kube-apiserver with its own signing key and the default roles, and its administrator's shell.
type apiServer struct {
	*shell
	process  *testproc.Program
	keys, ca string // the URL of its key set, and the file that verifies it
}

func startAPIServer(t *testing.T, store *testproc.Member, name string) *apiServer {
	t.Helper()
	port := testkit.Ports(t, 1)[0]
	s := newShell(t)
	url := "https://127.0.0.1:" + port
	s.run(`openssl genrsa -out sa.key 2048
		conclave cert ca init --dir ca
		conclave cert issue --ca-dir ca --profile server --cn server --hosts 127.0.0.1 --out server`)
	a := &apiServer{shell: s, keys: url + "/openid/v1/jwks", ca: filepath.Join(s.dir, "ca", "ca.pem")}

	write(t, s.dir, "tokens.csv", "token,admin,1,system:masters\n")
	s.env = append(s.env, "KUBECONFIG="+write(t, s.dir, "config", fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: u, user: {token: token}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`, url, a.ca)))

	a.process = testproc.Launch(t, name, s.dir, filepath.Join(*kubernetesDir, "kube-apiserver"),
		"--etcd-servers="+store.ClientURL(), "--etcd-prefix=/"+name, "--service-cluster-ip-range=10.96.0.0/16",
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+port, "--endpoint-reconciler-type=none",
		"--tls-cert-file=server/server.pem", "--tls-private-key-file=server/server-key.pem", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
		"--service-account-issuer="+kubernetesIssuer, "--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key")
	a.process.Await(testproc.RunTimeout, "to be ready", func() error {
		_, err := testproc.Try(s.dir, "", "curl", "-sSf", "--noproxy", "*", "--cacert", a.ca, url+"/readyz")
		return err
	})

	s.retry("kubectl create namespace shop")
	// The controller manager would create these two.
	s.retry("kubectl create serviceaccount default")
	s.run("kubectl create configmap kube-root-ca.crt --from-file=ca.crt=" + a.ca)

	s.run("kubectl label namespace default shop pod-security.kubernetes.io/enforce=restricted")
	return a
}

// pod has the fields that a kubelet needs to provide a container's files and to run it.
type pod struct {
	Metadata struct{ Name, Namespace string }
	Spec     struct {
		ServiceAccountName         string
		InitContainers, Containers []container
		Volumes                    []struct {
			Name      string
			Projected struct{ Sources []projection }
		}
	}
}

type container struct {
	Args          []string
	RestartPolicy string
	StartupProbe  struct{ Exec struct{ Command []string } }
	VolumeMounts  []struct{ Name, MountPath string }
}

type projection struct {
	ConfigMap           *struct{ Name string }
	ServiceAccountToken *struct {
		Path, Audience    string
		ExpirationSeconds int
	}
}

// create submits a pod to strict validation, and returns it with the API server's defaults.
func (a *apiServer) create(manifest string) (p pod) {
	a.t.Helper()
	write(a.t, a.dir, "pod.yaml", manifest)
	testkit.Must(a.t, json.Unmarshal([]byte(a.run("kubectl create --validate=strict --warnings-as-errors -f pod.yaml -o json")), &p))
	return p
}

// mount provides a container's volumes below dir, with tokens that are bound to the pod. It returns pairs of a mount
// point and its directory.
func (a *apiServer) mount(p pod, c container, dir string) (paths []string) {
	a.t.Helper()
	kubectl := "kubectl -n " + p.Metadata.Namespace
	for _, m := range c.VolumeMounts {
		volumeDir := filepath.Join(dir, m.Name)
		testkit.Must(a.t, os.MkdirAll(volumeDir, 0o700))
		paths = append(paths, m.MountPath, volumeDir)

		for _, v := range p.Spec.Volumes {
			for _, source := range v.Projected.Sources {
				switch token := source.ServiceAccountToken; {
				case v.Name != m.Name || strings.HasPrefix(v.Name, "kube-api-access-"): // Kubernetes adds that one
				case token != nil:
					request := fmt.Sprintf("%s create token %s --duration %ds --bound-object-kind Pod --bound-object-name %s", kubectl, p.Spec.ServiceAccountName, token.ExpirationSeconds, p.Metadata.Name)
					if token.Audience != "" {
						request += " --audience " + token.Audience
					}
					write(a.t, volumeDir, token.Path, a.run(request))
				case source.ConfigMap != nil:
					var config struct{ Data map[string]string }
					testkit.Must(a.t, json.Unmarshal([]byte(a.run(kubectl+" get -o json configmap "+source.ConfigMap.Name)), &config))
					for name, text := range config.Data {
						write(a.t, volumeDir, name, text)
					}
				}
			}
		}
	}
	return paths
}

// memberFlags creates a member's pod from the chart, and returns its flags for logins.
func (a *apiServer) memberFlags() []string {
	a.t.Helper()
	chart, err := filepath.Abs(filepath.Join(root, "deploy", "kubernetes", "chart"))
	testkit.Must(a.t, err)
	p := a.create(a.run("helm template conclave " + chart + ` --set serviceAccountLogin=true --show-only templates/statefulset.yaml |
		kubectl create --dry-run=server --validate=strict -f - -o json |
		jq '.spec.template | .apiVersion = "v1" | .kind = "Pod" | .metadata.name = "conclave-0" | .spec.volumes += [{name: "data", emptyDir: {}}]'`))
	member := p.Spec.Containers[0]
	paths := a.mount(p, member, a.t.TempDir())
	flags := strings.Join(slices.DeleteFunc(member.Args, func(arg string) bool { return !strings.HasPrefix(arg, "--login-") }), " ")
	for pair := range slices.Chunk(paths, 2) {
		flags = strings.ReplaceAll(flags, "="+pair[0]+"/", "="+pair[1]+"/")
	}
	return strings.Fields(adapt(a.t, flags, inClusterKeys, a.keys))
}

// startPod runs the sidecar of the recipe until its startup probe succeeds, and returns the application's directory.
func (a *apiServer) startPod(manifest string, c *cluster) string {
	t := a.t
	dir := a.t.TempDir()
	t.Helper()
	p := a.create(manifest)
	sidecar := p.Spec.InitContainers[0]
	if sidecar.RestartPolicy != "Always" {
		t.Fatal("the application would wait for the sidecar to exit")
	}

	paths := strings.NewReplacer(a.mount(p, sidecar, dir)...)
	probe := paths.Replace(strings.Join(sidecar.StartupProbe.Exec.Command, " "))
	s := newShell(t)
	s.expectFailure("no such file", probe)

	args := adapt(t, paths.Replace(strings.Join(sidecar.Args, " ")), "https://conclave.default.svc:2379", c.url)
	daemon := testproc.Launch(t, "sidecar", s.dir, s.command("exec conclave "+args)...)
	daemon.Await(testproc.RunTimeout, "to pass its startup probe", func() error {
		_, err := testproc.Try(s.dir, "", s.command(probe)...)
		return err
	})
	t.Cleanup(daemon.Stop)

	return a.mount(p, p.Spec.Containers[0], dir)[1]
}

func TestKubernetes_podRecipe(t *testing.T) {
	needPrograms(t)
	store := testproc.NewCluster(t, 1).Members[0]
	store.Launch("--cluster-secret-file=")
	store.AwaitReady()
	homeAPI := startAPIServer(t, store, "own")
	foreignAPI := startAPIServer(t, store, "other")
	homeAPI.expectFailure("error: 403", "curl -sSf --noproxy '*' --cacert "+homeAPI.ca+" "+homeAPI.keys)

	c := startCluster(t, append(homeAPI.memberFlags(), "--audit-log=audit.log")...)
	c.root.env = append(c.root.env, "KUBECONFIG="+filepath.Join(homeAPI.dir, "config"))
	recipe := codeBlocks(t, "login.md", "A pod")
	c.root.run(adapt(t, recipe[0], inClusterKeys, homeAPI.keys))
	certs := homeAPI.startPod(recipe[1], c)
	c.expectConfined(certs, "app")
	if out := c.root.run("conclave cert list"); !strings.Contains(out, "login rule shop for pod app") {
		t.Errorf("the inventory does not name the pod:\n%s", out)
	}
	if out := c.root.run(codeBlocks(t, "login.md", "Find out why a login is refused")[0]); !strings.Contains(out, `Accepted by login rule "shop"`) {
		t.Errorf("login-rule explain printed:\n%s", out)
	}

	const request = "kubectl -n shop create token "
	homeAPI.run("kubectl -n shop create serviceaccount other")
	foreignAPI.run("kubectl -n shop create serviceaccount app")
	foreignToken := foreignAPI.run(request + "app --audience conclave.example.com")
	c.expectRefused(homeAPI.run(request+"app --audience vault.example.com"), "but must include")
	c.expectRefused(homeAPI.run(request+"app"), "but must include") // the token that every pod has for the API server
	c.expectRefused(homeAPI.run(request+"other --audience conclave.example.com"), `but must be "system:serviceaccount:shop:app"`)
	c.expectRefused(foreignToken, "no key of the issuer verifies the signature")
	c.Members[0].Proc.Await(testproc.RunTimeout, "to record the logins", func() error {
		_, err := testproc.Try(c.Members[0].Home, "", "jq", "-se", `map(select(.rpc == "conclave-join/1")) |
			(.[0] | .user == "app" and .proof == "id-token" and .rule == "shop" and .verified and .serial and any(.claims[]; . == "pod=\"app\"")) and
			(.[-1] | .decision == "denied" and .verified == false and (.error | contains("verifies the signature")))`, "audit.log")
		return err
	})

	// The other cluster can have its own rule. Members send it no token, so it must publish its keys.
	caller := c.caller()
	file := write(t, caller.dir, "token", foreignToken)
	c.root.run("conclave login-rule set other --user deployer --audience conclave.example.com --issuer " + kubernetesIssuer +
		" --key-url " + foreignAPI.keys + " --ca-file " + foreignAPI.ca + " sub=system:serviceaccount:shop:app")
	c.root.expectFailure("status 403", "conclave login-rule explain --id-token-file "+file) // a foreign token would get 401
	foreignAPI.run("kubectl create clusterrolebinding public --clusterrole system:service-account-issuer-discovery --group system:unauthenticated")
	caller.retry(c.login(file, "certs"))
	c.expectConfined(filepath.Join(caller.dir, "certs"), "deployer")
	if out := c.root.run("conclave login-rule explain --id-token-file token"); !strings.Contains(out, `as user "app"`) {
		t.Errorf("the first cluster's token became another user's:\n%s", out)
	}

	homeAPI.process.Kill()
	c.expectConfined(certs, "app")
}
