package deploy

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/test/testproc"
)

// splitObjects has an object of each kind, and the override that must store it. "" is --etcd-servers.
var splitObjects = []struct{ override, path, keyPrefix, fields string }{
	{"", coreAPIPath + "configmaps", "/registry/configmaps/", `"data":{}`},
	{"/pods", coreAPIPath + "pods", "/registry/pods/", `"spec":{"containers":[{"name":"c","image":"i"}]}`},
	{"coordination.k8s.io/leases", "/apis/coordination.k8s.io/v1/namespaces/default/leases", "/registry/leases/", `"spec":{}`},
	{"/events", coreAPIPath + "events", "/registry/events/", `"involvedObject":{"namespace":"default"}`},
	{"/events", "/apis/events.k8s.io/v1/namespaces/default/events", "/registry/events/", `"regarding":{"namespace":"default"},"type":"Normal",` +
		`"eventTime":"2026-01-01T00:00:00.000000Z","reportingController":"example.com/c","reportingInstance":"i","action":"a","reason":"r"`},
}

// splitControlPlane is an API server whose resources are in several clusters of one member each.
type splitControlPlane struct {
	*controlPlane
	// servers has the client URLs of each cluster, by override.
	servers map[string][]string
	created int
}

// kube-apiserver runs with the --etcd-servers-overrides of docs/scaling.md, and behaves as that page says.
func TestSplit_resourcesOverClusters(t *testing.T) {
	s, flag := newSplitControlPlane(t)
	stop := map[string]func(){}
	for override := range s.servers {
		stop[override] = s.startMember(override)
	}

	s.startAPIServer(flag)
	for i := range splitObjects {
		s.createListAndWatch(i)
	}

	for override := range s.servers {
		s.eventually("the compaction of the cluster for "+cmp.Or(override, "other resources"), func() error {
			if out, _ := s.ctl(override, "get", "k", "--rev=2"); !strings.Contains(out, "required revision has been compacted") {
				return fmt.Errorf("revision 2: %q", out)
			}
			return nil
		})
	}

	stop["/events"]()
	for i, o := range splitObjects {
		if _, err := s.create(i, "?timeout=5s"); (err != nil) != (o.override == "/events") {
			t.Errorf("POST %s while the cluster for events is down: %v", o.path, err)
		}
	}
	for _, probe := range []string{"/readyz", "/livez"} {
		s.eventually("a failure of "+probe, func() error {
			err := s.get(probe, nil)
			if err == nil || !strings.Contains(err.Error(), "[-]etcd-override-0 failed") {
				return fmt.Errorf("got %w", err)
			}
			t.Log(regexp.MustCompile(`\[-\].*`).FindAllString(err.Error(), -1))
			return nil
		})
	}

	s.startMember("/events")
	s.eventually("the API server to recover", func() error { return s.get("/readyz", nil) })
	for i, o := range splitObjects {
		s.eventually("POST "+o.path, func() error {
			_, err := s.create(i, "?timeout=5s")
			return err
		})
	}
}

// newSplitControlPlane returns the flag in the documentation. It assigns the flag's addresses to the hub, and
// issues certificates from one CA.
func newSplitControlPlane(t *testing.T) (*splitControlPlane, string) {
	t.Helper()
	bed := newTestbed(t)
	s := &splitControlPlane{controlPlane: &controlPlane{testbed: bed, home: t.TempDir()}, servers: map[string][]string{"": {"https://127.0.0.1:2379"}}}

	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "scaling.md"))
	s.check(err)
	flag := regexp.MustCompile(`(?m)^--etcd-servers-overrides=(.+)$`).FindStringSubmatch(string(page))
	if flag == nil {
		t.Fatal("docs/scaling.md has no --etcd-servers-overrides")
	}

	hosts := []string{"127.0.0.1"}
	for entry := range strings.SplitSeq(flag[1], ",") {
		override, servers, _ := strings.Cut(entry, "#")
		s.servers[override] = strings.Split(servers, ";")
		for _, server := range s.servers[override] {
			u, err := url.Parse(server)
			s.check(err)
			hosts = append(hosts, u.Hostname())
			mustRun(t, "ip", "-n", s.net.hub, "addr", "add", u.Hostname()+"/32", "dev", "lo")
		}
	}

	mustRun(t, "sh", "-ec", `cd "$0"
		"$1" cert ca init --dir ca
		"$1" cert issue --ca-dir ca --profile server --cn member --hosts "$2" --out member
		"$1" cert issue apiserver --ca-dir ca --out apiserver
		openssl genrsa -out sa.key 2048`, s.home, s.binary, strings.Join(hosts, ","))
	return s, flag[0]
}

// startMember starts the member for an override. It listens on all addresses of its cluster.
func (s *splitControlPlane) startMember(override string) (stop func()) {
	s.t.Helper()
	urls := strings.Join(s.servers[override], ",")
	peer := strings.NewReplacer("https:", "http:", ":2379", ":2380").Replace(s.servers[override][0])
	member := s.serve(s.binary, "--data-dir=data"+strings.ReplaceAll(override, "/", "-"), "--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer,
		"--listen-client-urls="+urls, "--advertise-client-urls="+urls,
		"--cert-file=member/member.pem", "--key-file=member/member-key.pem", "--trusted-ca-file=ca/ca.pem", "--client-cert-auth")
	s.eventually("the member at "+urls, func() error {
		_, err := s.ctl(override, "get", "k")
		return err
	})
	return member.Kill
}

// ctl runs a client command against the cluster for an override.
func (s *splitControlPlane) ctl(override string, args ...string) (string, error) {
	argv := s.hubCommand(s.binary, "--endpoints="+s.servers[override][0], "--cacert=ca/ca.pem", "--cert=apiserver/apiserver.pem", "--key=apiserver/apiserver-key.pem")
	return testproc.Try(s.home, "", append(argv, args...)...)
}

func (s *splitControlPlane) startAPIServer(overrides string) {
	s.t.Helper()
	s.write("tokens.csv", token+`,admin,1,"system:masters"`+"\n")
	s.serve("kube-apiserver", "--etcd-servers="+s.servers[""][0], overrides, "--etcd-compaction-interval=5s",
		"--etcd-cafile=ca/ca.pem", "--etcd-certfile=apiserver/apiserver.pem", "--etcd-keyfile=apiserver/apiserver-key.pem",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key",
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file=tokens.csv", "--cert-dir=certs", "--bind-address=127.0.0.1", "--advertise-address="+hubAddr,
		"--disable-admission-plugins=ServiceAccount") // no controller creates the account of pods

	s.api = &http.Client{Transport: &http.Transport{DialContext: s.net.dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	s.t.Cleanup(s.api.CloseIdleConnections)
	s.eventually("the API server", func() error { return s.get("/readyz", nil) })
	s.eventually("the default namespace", func() error { return s.get(strings.TrimSuffix(coreAPIPath, "/"), nil) })
}

// open sends a request to the API server, and returns the body of a successful response.
func (s *splitControlPlane) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://127.0.0.1:6443"+path, strings.NewReader(body))
	s.check(err)
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")

	resp, err := s.api.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return resp.Body, nil
}

// create creates a copy of splitObjects[i] under a new name.
func (s *splitControlPlane) create(i int, query string) (name string, err error) {
	s.created++
	o := splitObjects[i]
	name = fmt.Sprint("split-", s.created)
	body, err := s.open(s.t.Context(), http.MethodPost, o.path+query, fmt.Sprintf(`{"metadata":{"name":%q},%s}`, name, o.fields))
	if err != nil {
		return "", err
	}
	return name, body.Close()
}

// createListAndWatch checks that a new object is listed, watched, and stored only in its own cluster.
func (s *splitControlPlane) createListAndWatch(i int) {
	s.t.Helper()
	o := splitObjects[i]
	var before object
	s.check(s.get(o.path, &before))

	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	watch, err := s.open(ctx, http.MethodGet, o.path+"?watch=true&resourceVersion="+before.Metadata.ResourceVersion, "")
	s.check(err)
	defer watch.Close()

	name, err := s.create(i, "")
	s.check(err)

	var event struct {
		Type   string
		Object json.RawMessage
	}
	s.check(json.NewDecoder(watch).Decode(&event))
	if event.Type != "ADDED" || !strings.Contains(string(event.Object), `"name":"`+name+`"`) {
		s.t.Errorf("watch %s: got %s %s, want ADDED %s", o.path, event.Type, event.Object, name)
	}

	var list struct{ Items []object }
	s.check(s.get(o.path+"?fieldSelector=metadata.name="+name, &list))
	if len(list.Items) != 1 {
		s.t.Errorf("list %s: got %d objects named %s", o.path, len(list.Items), name)
	}

	key := o.keyPrefix + "default/" + name
	for override := range s.servers {
		out, err := s.ctl(override, "get", "--keys-only", key)
		s.check(err)
		if stored := strings.Contains(out, key); stored != (override == o.override) {
			s.t.Errorf("%s is in the cluster for %q: %t; want it only in that for %q", key, override, stored, o.override)
		}
	}
}
