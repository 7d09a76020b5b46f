package deploy

import (
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// application is the parent's template: what its application is told, by the helpers in docs/kubernetes.md.
const application = `{{- $etcd := .Subcharts.etcd }}
apiVersion: v1
kind: ConfigMap
metadata: {name: shop}
data:
  {{- range list "url" "user" "passwordSecret" "passwordKey" "tlsSecret" }}
  {{ . }}: {{ include (print "conclave." .) $etcd }}
  {{- end }}
`

// shop is a release of a parent chart, with conclave in password mode.
type shop struct {
	*control
	chart string
}

func newShop(t *testing.T) shop {
	t.Helper()
	s := shop{startControl(t), parentChart(t, chartDir, "etcd")}
	s.check(os.Mkdir(filepath.Join(s.chart, "templates"), 0o755))
	s.check(os.WriteFile(filepath.Join(s.chart, "templates", "application.yaml"), []byte(application), 0o644))
	s.write("shop.yaml", "etcd: {enabled: true, fullnameOverride: conclave, auth: {enabled: true, user: shop, prefix: /shop/}}")
	return s
}

// helm installs or upgrades the release, and waits for its pods and Jobs.
func (s shop) helm(verb string, args ...string) {
	s.t.Helper()
	s.use("helm", append([]string{verb, "shop", s.chart, "--values=shop.yaml", "--wait", "--wait-for-jobs", "--timeout=5m"}, args...)...)
}

func (s shop) refuses(want, verb string, args ...string) {
	s.t.Helper()
	if out, err := s.try("helm", append([]string{verb, "shop", s.chart, "--values=shop.yaml"}, args...)...); err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("helm %s %v: %v, want %q:\n%s", verb, args, err, want, out)
	}
}

func (s shop) remove() {
	s.t.Helper()
	s.use("helm", "uninstall", "shop")
	s.until("the deletion of the members' pods", func() error {
		for _, p := range s.runs { // that of a failed hook stays
			if p.subdomain != "" {
				return fmt.Errorf("%s is running", p.name)
			}
		}
		return nil
	})
}

func (c *control) object(path string) *object {
	c.t.Helper()
	var o object
	c.check(c.call(http.MethodGet, core+path, nil, &o))
	return &o
}

func (c *control) secret(name, key string) string {
	c.t.Helper()
	return string(secretsOf(c.t, []*object{c.object("secrets/" + name)})[name][key])
}

// versions returns the resource versions of Secrets, which change with any write.
func (c *control) versions(names ...string) map[string]string {
	c.t.Helper()
	versions := map[string]string{}
	for _, name := range names {
		versions[name] = c.object("secrets/" + name).Metadata.ResourceVersion
	}
	return versions
}

func (s shop) setPassword(key, password string) {
	s.t.Helper()
	s.check(s.call(http.MethodPatch, core+"secrets/conclave-passwords", values{"data": values{key: base64.StdEncoding.EncodeToString([]byte(password))}}, nil))
}

// as runs a client command outside the members' pods, with the URL and the CA that the application has.
func (s shop) as(user, password, command string) (string, error) {
	s.t.Helper()
	told, spec := s.object("configmaps/shop").Data, podSpec{Containers: []podContainer{{}}}
	root := s.lay("application", spec)
	cmd := s.exec(s.t.Context(), s.net.hub, root, spec.identity(), strings.Fields(command)...)
	cmd.Env = append(cmd.Env, "CONCLAVE_ENDPOINTS="+told["url"], "CONCLAVE_DIAL_TIMEOUT=20s", "CONCLAVE_COMMAND_TIMEOUT=20s")
	if strings.HasPrefix(told["url"], "https:") {
		s.check(os.WriteFile(filepath.Join(root, "ca.crt"), []byte(s.secret(told["tlsSecret"], "ca.crt")), 0o644))
		cmd.Env = append(cmd.Env, "CONCLAVE_CACERT=/ca.crt")
	}
	if user != "" {
		cmd.Env = append(cmd.Env, "CONCLAVE_USER="+user, "CONCLAVE_PASSWORD="+password)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s shop) denied(user, password, command, want string) {
	s.t.Helper()
	if out, err := s.as(user, password, command); err == nil || !strings.Contains(out, want) {
		s.t.Errorf("%s as %q: %v, want %q:\n%s", command, user, err, want, out)
	}
}

// serves waits for n voters. It checks that the application can write, and that nobody else can.
func (s shop) serves(n int) {
	s.t.Helper()
	s.until("the members", func() error {
		for i := range n {
			if p := s.dns.pods[fmt.Sprint("conclave-", i)]; p == nil || !p.ready.Load() {
				return fmt.Errorf("pod %d is not ready", i)
			}
		}
		if out, _ := s.as("root", s.secret("conclave-passwords", "root-password"), "member list"); strings.Count(out, ", started, ") != n || strings.Count(out, ", false\n") != n {
			return fmt.Errorf("want %d voters, have:\n%s", n, out)
		}
		return nil
	})
	told := s.object("configmaps/shop").Data
	password := s.secret(told["passwordSecret"], told["passwordKey"])
	if out, err := s.as(told["user"], password, "put /shop/a/k v"); err != nil {
		s.t.Fatalf("the application cannot write: %v\n%s", err, out)
	}
	s.denied(told["user"], password, "put /other v", "permission denied")
	s.denied(told["user"], "wrong", "put /shop/a/k v", "authentication failed")
	s.denied("", "", "put /shop/a/k v", "user name is empty")
	s.denied("", "", "get /shop/a/k", "user name is empty")
}

// A parent chart installs conclave in password mode, with no other preparation. Its Secrets stay as they are.
func TestKubernetesRoot_dependency(t *testing.T) {
	s := newShop(t)
	s.helm("install")
	s.serves(3)
	generated := s.versions("conclave", "conclave-server-cert")
	first, root := s.secret("conclave-passwords", "password"), s.secret("conclave-passwords", "root-password")
	if out, err := s.as("shop", first, "put /shop/first v"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.refuses("renames the StatefulSet", "upgrade", "--set=etcd.fullnameOverride=store")
	s.setPassword("root-password", "new")
	s.refuses("check-root-password", "upgrade")
	s.setPassword("root-password", root)

	s.setPassword("password", "second")
	s.helm("upgrade", "--set=etcd.extraArgs={--log-level=info},etcd.auth.prefix=/shop/a/,etcd.auth.prune=true")
	s.use("kubectl", "rollout", "status", "statefulset/conclave")
	s.serves(3)
	s.denied("shop", first, "get /shop/a/k", "authentication failed")
	s.denied("shop", "second", "get /shop/first", "permission denied")

	s.use("kubectl", "delete", "pvc", "data-conclave-1", "--wait=false")
	s.use("kubectl", "delete", "pod", "conclave-1")
	s.serves(3)

	s.use("helm", "rollback", "shop", "1", "--wait", "--wait-for-jobs", "--timeout=5m")
	s.use("kubectl", "rollout", "status", "statefulset/conclave")
	s.serves(3)
	s.remove()
	s.helm("install")
	s.serves(3)
	if out, err := s.as("shop", "second", "get /shop/first"); out != "/shop/first\nv\n" {
		t.Errorf("the first key: %v\n%s", err, out)
	}
	if now := s.versions("conclave", "conclave-server-cert"); !maps.Equal(now, generated) {
		t.Errorf("the Secrets had the versions %v, and have %v", generated, now)
	}
	s.remove()
	s.use("kubectl", "delete", "secret", "conclave")
	s.refuses("the Secret conclave is missing", "install")
}

// Password mode over the data of a cluster without authentication serves nobody, until the commands in
// docs/kubernetes.md have run. The cluster then scales over HTTP, and is restored. The user's Secrets
// stay as they are.
func TestKubernetesRoot_plaintext(t *testing.T) {
	s := newShop(t)
	must(t, s.binary, "cluster-secret", "new", "--out", filepath.Join(s.home, "cluster.secret"))
	s.use("kubectl", "create", "secret", "generic", "conclave", "--from-file=cluster.secret")
	s.use("kubectl", "create", "secret", "generic", "conclave-passwords", "--from-literal=password=app's", "--from-literal=root-password=root's")
	own := s.versions("conclave", "conclave-passwords")
	one, plain := "--set=etcd.replicas=1", "--set=etcd.auth.plaintext=true"
	s.helm("install", one, "--set=etcd.auth.enabled=false")
	s.refuses("cannot turn on password mode", "upgrade", one, plain)
	s.remove()
	s.helm("install", one, plain, "--wait-for-jobs=false")
	s.denied("", "", "put /shop/a/k v", "user name is empty")
	s.denied("", "", "user add intruder --no-password", "user name is empty")
	s.helm("upgrade", one, "--wait-for-jobs=false")
	s.use("kubectl", "rollout", "status", "statefulset/conclave")

	text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "kubernetes.md"))
	s.check(err)
	_, section, _ := strings.Cut(strings.ReplaceAll(string(text), "\\\n", ""), "\n## Password mode\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, found := range regexp.MustCompile(`(?m)^kubectl exec conclave-0 -- conclave (.*)`).FindAllStringSubmatch(section, -1) {
		s.inside(s.dns.pods["conclave-0"], found[1])
	}
	s.serves(1)
	s.write("backups.yaml", `etcd:
  backup: {to: /backups/conclave}
  extraVolumes: [{name: backups, emptyDir: {}}] # the stand-in kubelet keeps it
  extraVolumeMounts: [{name: backups, mountPath: /backups}]`)
	const backups = "--values=backups.yaml"
	s.helm("upgrade", one, plain, backups)
	s.use("kubectl", "rollout", "status", "statefulset/conclave")
	for _, n := range []int{3, 1} {
		s.helm("upgrade", plain, backups, fmt.Sprint("--set=etcd.replicas=", n))
		s.serves(n)
	}

	for _, command := range []string{"put /shop/saved v", "snapshot take"} {
		if out, err := s.as("root", "root's", command); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	s.remove()
	s.use("kubectl", "delete", "pvc", "--all")
	s.helm("install", one, plain, backups, "--set=etcd.restore.from=/backups/conclave,etcd.restore.cas=keep")
	s.serves(1)
	if out, err := s.as("shop", "app's", "get /shop/saved"); out != "/shop/saved\nv\n" {
		t.Errorf("the restored key: %v\n%s", err, out)
	}
	if now := s.versions("conclave", "conclave-passwords"); !maps.Equal(now, own) {
		t.Errorf("the Secrets had the versions %v, and have %v", own, now)
	}
}
