package deploy

import (
	"cmp"
	"encoding/pem"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// Mocks of an object store and of a credential agent listen on the loopback interface of each pod.
const (
	bucketAddr = "127.0.0.1:9000"
	agentAddr  = "127.0.0.1:9001"
	bucketURL  = "s3://backups/conclave?region=test&endpoint=https://" + bucketAddr
	agentURL   = "http://" + agentAddr + "/credentials"
)

// With every pair of values the members become ready, reach the object store, and all Jobs succeed.
func TestPodsRoot_pairs(t *testing.T) {
	for i, c := range pairs() {
		delete(c.values, "restore") // these pods have no backup to restore
		t.Run(fmt.Sprint(i), func(t *testing.T) { runCombination(t, c) })
	}
}

func runCombination(t *testing.T, c combination) {
	k, r := newKubelet(t), c.render(t)
	secret := filepath.Join(k.dir, "cluster.secret")
	must(t, k.binary, "cluster-secret", "new", "--out", secret)
	text, err := os.ReadFile(secret)
	k.check(err)
	k.secrets[cmp.Or(c.text("clusterSecret"), c.fullname())] = map[string][]byte{"cluster.secret": text}
	k.secrets[c.text("backup.credentialsSecret")] = map[string][]byte{"credentials": []byte("[default]\naws_access_key_id = static\naws_secret_access_key = secret\n")}
	if c.get("auth.enabled") == true {
		k.providePasswordMode(c, r)
	}
	k.dns.services, k.dns.domain = r.services, c.text("clusterDomain")

	var signed atomic.Bool
	key := "Credential=" + cmp.Or(c.text("backup.credentialsSource"), "static") + "/"
	var pods []*pod
	for i := range r.set.Spec.Replicas {
		p := &pod{name: fmt.Sprint(c.fullname(), "-", i)}
		p.space, p.addr = k.net.join(t, p.name)
		k.dns.mu.Lock()
		k.dns.pods[p.name] = p // start reuses its namespace
		k.dns.mu.Unlock()
		k.mock(p.space, agentAddr, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"AccessKeyId": "container", "SecretAccessKey": "secret", "Token": "token", "Expiration": "2100-01-01T00:00:00Z"}`)
		}).Start()
		store := k.mock(p.space, bucketAddr, func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.Header.Get("Authorization"), key) {
				signed.Store(true)
			}
			w.WriteHeader(http.StatusForbidden)
		})
		store.StartTLS()
		k.secrets["store-ca"] = map[string][]byte{"ca.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})}
		pods = append(pods, k.start(r, i))
	}
	k.await(r, pods...)

	client := map[string][]byte{"client.pem": k.inside(pods[0], issuance(t))}
	k.secrets[c.text("clientSecret")], k.secrets[c.text("backup.clientSecret")] = client, client
	for i, job := range slices.Concat(r.jobs, r.rollback, r.crons) {
		k.run(r, fmt.Sprint(i, "-", job.Metadata.Name), job.pod())
	}
	if c.text("backup.to") == bucketURL && c.get("extraVolumes") != nil {
		k.eventually("a signed request to the object store", func() error {
			if !signed.Load() {
				return fmt.Errorf("none with %s", key)
			}
			return nil
		})
	} else if signed.Load() {
		t.Error("a member trusts the object store without its CA")
	}
}

// providePasswordMode provides the Secrets that helm template refers to in password mode.
func (k *kubelet) providePasswordMode(c combination, r *release) {
	k.t.Helper()
	k.secrets[c.passwordSecret()] = map[string][]byte{"password": []byte("app's"), "root-password": []byte("root's")}
	for name, files := range secretsOf(k.t, r.all) {
		k.secrets[name] = files
	}
	key, cert := filepath.Join(k.dir, "key"), filepath.Join(k.dir, "cert")
	must(k.t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server", "-keyout", key, "-out", cert,
		"-addext", "subjectAltName=DNS:"+c.fullname()+".default.svc."+cmp.Or(c.text("clusterDomain"), "cluster.local"))
	files := map[string][]byte{}
	for name, file := range map[string]string{"tls.key": key, "tls.crt": cert, "ca.crt": cert} {
		text, err := os.ReadFile(file)
		k.check(err)
		files[name] = text
	}
	k.secrets[c.text("auth.tlsSecret")] = files
}

// mock returns an unstarted server that listens in a namespace.
func (k *kubelet) mock(space, addr string, handler http.HandlerFunc) *httptest.Server {
	server := &httptest.Server{Config: &http.Server{Handler: handler, ErrorLog: log.New(k.t.Output(), "", 0)}}
	k.check(within(space, func() (err error) {
		server.Listener, err = net.Listen("tcp", addr)
		return err
	}))
	k.t.Cleanup(server.Close)
	return server
}
