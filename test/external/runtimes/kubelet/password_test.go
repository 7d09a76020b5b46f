package kubelet

import (
	"encoding/json"
	"fmt"
	"strings"
)

func (r *release) secret(name, key string) string {
	r.t.Helper()
	return r.Run(fmt.Sprintf(`kubectl get secret %s -o json | jq -j '.data[%q] | @base64d'`, name, key))
}

func (r *release) setPassword(key, password string) {
	r.t.Helper()
	r.Run(fmt.Sprintf(`kubectl patch secret conclave-passwords -p '{"stringData": {%q: %q}}'`, key, password))
}

// secretVersions prints the resource versions of Secrets, which change with any write.
const secretVersions = "kubectl get secret -o jsonpath={..resourceVersion} "

// login returns the variables of a client that has no certificate. The user can be empty.
func (r *release) login(user, password string) (variables string) {
	if user != "" {
		variables = fmt.Sprintf("CONCLAVE_USER=%s CONCLAVE_PASSWORD=%q", user, password)
	}
	if r.scheme == "https" {
		variables += " CONCLAVE_CACERT=ca.crt"
	}
	return variables
}

// commandAs returns a script that runs a command through the Service, with a password.
func (r *release) commandAs(user, password, command string) string {
	return r.login(user, password) + conclave + "--endpoints " + r.url("conclave") + " " + command
}

// A shop is a release of the parent chart in docs/kubernetes-passwords.md.
type shop struct {
	*release
	appConfig struct{ URL, User, PasswordSecret, PasswordKey, TLSSecret string } // the application's connection settings; see testdata/application.yaml
}

func newShop(r *release) *shop {
	r.WriteFile("shop/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"+r.docBlock("The parent's Chart.yaml"))
	r.WriteFile("shop/values.yaml", r.docBlock("The parent's values.yaml")+
		"  fullnameOverride: conclave\n  resources: {requests: {cpu: 50m, memory: 64Mi}}\n")
	r.Run("install -D -t shop/templates " + testdata + "application.yaml; ln -s /src conclave; helm dependency build shop")
	return &shop{release: r}
}

// helm installs or upgrades the release, and configures the clients with what the application is told.
func (s *shop) helm(verb, flags string) {
	s.t.Helper()
	s.Run("helm " + verb + " shop ./shop" + waitFlags + flags)
	if err := json.Unmarshal([]byte(s.Run("kubectl get configmap shop -o jsonpath={.data}")), &s.appConfig); err != nil {
		s.t.Fatal(err)
	}
	s.scheme, _, _ = strings.Cut(s.appConfig.URL, ":")
	if s.appConfig.URL != s.url("conclave") {
		s.t.Fatalf("the application has the URL %s", s.appConfig.URL)
	}
	if s.scheme == "https" {
		s.WriteFile("ca.crt", s.secret(s.appConfig.TLSSecret, "ca.crt"))
	}
	s.admin = s.login("root", s.secret(s.appConfig.PasswordSecret, "root-password"))
}

// expectServing waits for n members. It checks that the application can write, and that nobody else can.
func (s *shop) expectServing(n int) {
	s.t.Helper()
	s.awaitMembers(n)
	password := s.secret(s.appConfig.PasswordSecret, s.appConfig.PasswordKey)
	s.Run(s.commandAs(s.appConfig.User, password, "put /shop/a/k v"))
	s.expectFailure(s.commandAs(s.appConfig.User, password, "put /other v"), "permission denied")
	s.expectFailure(s.commandAs(s.appConfig.User, "wrong", "put /shop/a/k v"), "authentication failed")
	s.expectFailure(s.commandAs("", "", "put /shop/a/k v"), "user name is empty")
	s.expectFailure(s.commandAs("", "", "get /shop/a/k"), "user name is empty")
}

// A parent chart installs conclave in password mode, with no other preparation. Its Secrets stay as they are.
func dependency(r *release) {
	s := newShop(r)
	s.helm("install", "")
	s.Run(s.client("put k v"))
	s.expectServing(3)

	const generated = secretVersions + "conclave conclave-server-cert"
	versions := s.Run(generated)
	firstPassword := s.secret("conclave-passwords", "password")
	rootPassword := s.secret("conclave-passwords", "root-password")
	s.Run(s.commandAs("shop", firstPassword, "put /shop/first v"))

	s.expectFailure("helm upgrade shop ./shop --set etcd.fullnameOverride=store", "renames the StatefulSet")
	s.setPassword("root-password", "new")
	s.expectFailure("helm upgrade shop ./shop", "check-root-password")
	s.setPassword("root-password", rootPassword)

	s.setPassword("password", "second")
	s.helm("upgrade", "--set etcd.extraArgs={--log-level=info},etcd.auth.prefix=/shop/a/,etcd.auth.prune=true")
	s.expectServing(3)
	s.expectFailure(s.commandAs("shop", firstPassword, "get /shop/a/k"), "authentication failed")
	s.expectFailure(s.commandAs("shop", "second", "get /shop/first"), "permission denied")
	s.loseVolume("conclave-1")

	s.helm("upgrade", "--reuse-values --set etcd.auth.prefix=/")
	s.Run(s.commandAs("shop", "second", "put /other v"))
	s.Run("helm rollback shop 1" + waitFlags)
	s.expectServing(3)

	s.uninstall("shop")
	s.helm("install", "")
	s.expectServing(3)
	s.expect(s.commandAs("shop", "second", "get /shop/first"), "/shop/first\nv")
	s.expect(generated, versions)
	s.uninstall("shop")
	s.expectFailure("kubectl delete secret conclave; helm install shop ./shop", "the Secret conclave is missing")
}

// Password mode over the data of a cluster without passwords serves nobody, until the documented commands have
// run. The cluster then scales over HTTP, and is restored. The user's Secrets stay as they are.
func plaintext(r *release) {
	s := newShop(r)
	s.Run(s.docBlock("cluster-secret new"))
	s.Run(`kubectl create secret generic conclave-passwords --from-literal="password=app's" --from-literal="root-password=root's"`)
	const own = secretVersions + "conclave conclave-passwords"
	versions := s.Run(own)

	const one, plain = " --set etcd.replicas=1", " --set etcd.auth.plaintext=true"
	s.Run("helm install shop ./shop --set etcd.auth.enabled=false" + one + waitFlags)
	s.seed()
	s.expectFailure("helm upgrade shop ./shop"+one+plain, "cannot turn on password mode")

	s.uninstall("shop")
	s.helm("install", one+plain+" --wait-for-jobs=false")
	s.expectFailure(s.commandAs("", "", "put /shop/a/k v"), "user name is empty")
	s.expectFailure(s.commandAs("", "", "user add intruder --no-password"), "user name is empty")
	s.helm("upgrade", one+" --wait-for-jobs=false")
	s.Run(s.docBlock("conclave apply -f"))
	s.expectServing(1)

	s.Run("kubectl create -f " + testdata + "backup-claim.yaml")
	s.WriteFile("backups.yaml", "etcd: "+backupsToClaim)
	for _, replicas := range []int{1, 3, 1} {
		s.helm("upgrade", fmt.Sprint(plain, " -f backups.yaml --set etcd.replicas=", replicas))
		s.expectServing(replicas)
	}

	s.Run(s.client("put /shop/saved v"))
	s.Run(s.client("snapshot take"))
	s.uninstall("shop")
	s.Run("kubectl delete pvc data-conclave-{0..2}")
	s.helm("install", one+plain+" -f backups.yaml --set etcd.restore.from=/backups/conclave,etcd.restore.cas=keep")
	s.expectServing(1)
	s.expect(s.commandAs("shop", "app's", "get /shop/saved"), "/shop/saved\nv")
	s.expect(own, versions)
}

// With helm template and kubectl apply, a commit widens the application's prefix, and its revert narrows it again.
func rendered(r *release) {
	r.Run(r.docBlock("cluster-secret new") + r.docBlock("cert ca init") + "cp ca/ca.pem ca.crt")
	r.admin = r.login("root", r.Run("cat root-password"))
	password := r.Run("cat password")

	apply := func(prefix string) {
		r.t.Helper()
		r.WriteFile("values.yaml", `
autopilot: true
resources: {requests: {cpu: 50m, memory: 64Mi}}
auth: {enabled: true, prefix: `+prefix+`}`)
		r.Run(r.docBlock("helm template"))
		r.awaitJobs()
	}

	apply("/app/")
	r.Run(r.client("put k v"))
	r.Run(r.client("user add operator --no-password"))
	members := r.awaitMembers(3)

	apply("/")
	r.Run(r.commandAs("app", password, "put /other v"))

	apply("/app/")
	r.Run(r.commandAs("app", password, "put /app/k v"))
	r.expectFailure(r.commandAs("app", password, "put /other v"), "permission denied")
	r.Run(r.client("user get operator"))
	r.expectMembers(members)
}
