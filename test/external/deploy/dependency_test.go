package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/pki/vault"
)

// parentChart returns a chart named shop that depends on a chart once for each alias.
func parentChart(t *testing.T, chart string, aliases ...string) string {
	t.Helper()
	dir := t.TempDir()
	text := "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies:\n"
	for _, alias := range aliases {
		text += fmt.Sprintf("- {name: conclave, version: '*', alias: %s, condition: %[1]s.enabled}\n", alias)
	}
	if err := os.CopyFS(filepath.Join(dir, "charts", "conclave"), os.DirFS(chart)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "Chart.yaml"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// objectsOf renders a chart as the release shop. The verb is template, which has no API server, or
// install or upgrade, for which these objects exist.
func objectsOf(t *testing.T, verb, chart string, v values, live ...*object) ([]*object, error) {
	t.Helper()
	args := []string{"template", "shop", chart}
	url := ""
	if verb != "template" {
		server := httptest.NewServer(fakeAPIServer(live))
		defer server.Close()
		args = append(args, fmt.Sprint("--is-upgrade=", verb == "upgrade"), "--dry-run=server", "--disable-openapi-validation")
		url = server.URL
	}
	text, err := helm(t, url, v, args...)
	if err != nil {
		return nil, err
	}
	return parseObjects(text)
}

func mustRender(t *testing.T, verb, chart string, v values, live ...*object) []*object {
	t.Helper()
	all, err := objectsOf(t, verb, chart, v, live...)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// secretsOf returns the files of the Secrets, by name.
func secretsOf(t *testing.T, all []*object) map[string]map[string][]byte {
	t.Helper()
	secrets := map[string]map[string][]byte{}
	for _, o := range all {
		if o.Kind != "Secret" {
			continue
		}
		secrets[o.Metadata.Name] = map[string][]byte{}
		for key, encoded := range o.Data {
			text, err := base64.StdEncoding.DecodeString(encoded)
			if err != nil {
				t.Fatal(err)
			}
			secrets[o.Metadata.Name][key] = text
		}
	}
	return secrets
}

// liveObject returns an object of the release shop, as the API server has it.
func liveObject(kind, name string, fields values) *object {
	raw := values{"apiVersion": "v1", "kind": kind, "metadata": values{"name": name, "annotations": values{"meta.helm.sh/release-name": "shop"}}}
	merge(raw, fields)
	return &object{Kind: kind, Metadata: metadata{Name: name}, raw: raw}
}

func liveStatefulSet(name string) *object {
	return liveObject("StatefulSet", name, values{"apiVersion": "apps/v1", "spec": values{
		"replicas": 3, "selector": values{"matchLabels": values{"app.kubernetes.io/name": "conclave"}},
	}})
}

func selects(service *object, labels map[string]string) bool {
	for key, value := range service.Spec.Selector {
		if labels[key] != value {
			return false
		}
	}
	return true
}

// Instances in one parent share no name and no pod. An alias alone changes no name.
func TestChart_dependencies(t *testing.T) {
	t.Parallel()
	parent := parentChart(t, chartDir, "a", "b", "c", "d")
	all := mustRender(t, "upgrade", parent, values{
		"global": values{"team": "shop"}, "a": values{"enabled": true}, "b": values{"nameOverride": "etcd"}, "c": values{"fullnameOverride": "store"}, "d": values{"enabled": false},
	}, liveStatefulSet("shop-etcd")) // the other two are new

	seen := map[string]bool{}
	sets := []string{}
	for _, o := range all {
		if seen[o.Kind+o.Metadata.Name] {
			t.Errorf("there are two of %s %s", o.Kind, o.Metadata.Name)
		}
		if seen[o.Kind+o.Metadata.Name] = true; o.Kind != "StatefulSet" {
			continue
		}
		sets = append(sets, o.Metadata.Name)

		for _, s := range all {
			labels := o.template().Metadata.Labels
			if s.Kind == "Service" && selects(s, labels) != (strings.TrimSuffix(s.Metadata.Name, "-peers") == o.Metadata.Name) {
				t.Errorf("the Service %s has the selector %v, and the pods of %s have %v", s.Metadata.Name, s.Spec.Selector, o.Metadata.Name, labels)
			}
		}
	}

	if slices.Sort(sets); !slices.Equal(sets, []string{"shop", "shop-etcd", "store"}) {
		t.Errorf("the StatefulSets are %v", sets)
	}
}

// An installation generates Secrets that the binary accepts, and that no later revision contains.
func TestChart_generatesSecrets(t *testing.T) {
	t.Parallel()
	v := values{"auth": values{"enabled": true}}
	first := mustRender(t, "install", chartDir, v)
	secrets := secretsOf(t, first)

	if _, err := vault.ParseSecret(secrets["shop"]["cluster.secret"]); err != nil {
		t.Error(err)
	}
	if p := secrets["shop-passwords"]; len(p["password"]) != 32 || len(p["root-password"]) != 32 || slices.Equal(p["password"], p["root-password"]) {
		t.Errorf("the passwords are %q", p)
	}

	files, roots := secrets["shop-server-cert"], x509.NewCertPool()
	roots.AppendCertsFromPEM(files["ca.crt"])
	pair, err := tls.X509KeyPair(files["tls.crt"], files["tls.key"])
	if err != nil {
		t.Fatal(err)
	}

	const peers = "shop-peers.default.svc.cluster.local"
	for _, name := range []string{"shop.default.svc", "localhost", peers, "shop-0." + peers, "shop-8." + peers} {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err != nil {
			t.Error(err)
		}
	}

	for verb, live := range map[string][]*object{"template": nil, "upgrade": first} {
		if got := slices.Collect(maps.Keys(secretsOf(t, mustRender(t, verb, chartDir, v, live...)))); !slices.Equal(got, []string{"shop-users"}) {
			t.Errorf("helm %s renders the Secrets %v", verb, got)
		}
	}
}

// These cases run with deploy-test, not with chart-test.
func TestGuards_chart(t *testing.T) {
	t.Parallel()
	secret := liveObject("Secret", "shop", nil)
	claim := liveObject("PersistentVolumeClaim", "data-shop-4", nil)
	etcdClaim := liveObject("PersistentVolumeClaim", "data-shop-0", values{"metadata": values{"labels": values{"app.kubernetes.io/name": "etcd"}}})

	auth := func(overrides values) values {
		v := values{"auth": values{"enabled": true}}
		merge(v, values{"auth": overrides})
		return v
	}
	restore := func(v, overrides values) values {
		merge(v, values{"restore": values{"from": "/backups"}})
		merge(v, values{"restore": overrides})
		return v
	}

	installed := mustRender(t, "install", chartDir, auth(nil))
	twoInstances := parentChart(t, chartDir, "a", "b")
	for name, c := range map[string]struct {
		chart  string
		values values
		now    []*object
		want   string // in the error, or else the generated Secrets
	}{
		"a new name":                  {chartDir, values{"nameOverride": "etcd"}, []*object{liveStatefulSet("shop")}, "renames the StatefulSet shop to shop-etcd"},
		"a name that is unset":        {chartDir, nil, []*object{liveStatefulSet("store")}, "set fullnameOverride=store"},
		"a new alias and name":        {twoInstances, values{"a": values{"nameOverride": "a"}, "b": values{"enabled": false}}, []*object{liveStatefulSet("shop")}, "renames"},
		"a second instance, first":    {twoInstances, values{"a": values{"nameOverride": "a"}}, []*object{liveStatefulSet("shop"), secret}, "[shop-a]"},
		"a second instance, last":     {twoInstances, values{"b": values{"nameOverride": "b"}}, []*object{liveStatefulSet("shop"), secret}, "[shop-b]"},
		"two instances with one name": {twoInstances, nil, nil, "both have the name shop"},
		"disabled without effect":     {chartDir, values{"enabled": false}, nil, "condition: conclave.enabled"},
		"volumes without a secret":    {chartDir, nil, []*object{claim}, "the Secret shop is missing"},
		"volumes of another name":     {chartDir, nil, []*object{liveObject("PersistentVolumeClaim", "data-shop-etcd-0", nil)}, "[shop]"},
		"volumes without passwords":   {chartDir, auth(nil), []*object{claim, secret}, "the Secret shop-passwords is missing"},
		"Secrets that come later":     {chartDir, values{"clusterSecret": "s", "auth": values{"enabled": true, "passwordSecret": "p", "tlsSecret": "t"}}, nil, "[]"},
		"the user's own CA":           {chartDir, values{"extraArgs": []any{"--cluster-secret-file="}}, nil, "[]"},
		"a restore":                   {chartDir, restore(values{}, nil), nil, "a restore needs the previous"},
		"a restore by flag":           {chartDir, values{"extraArgs": []any{"--restore-from=/backups"}}, nil, "a restore needs the previous"},
		"a restore with new CAs":      {chartDir, restore(values{}, values{"cas": "new"}), nil, "[shop]"},
		"a copy":                      {chartDir, restore(values{}, values{"copy": true}), nil, "[shop]"},
		"a copy with the same CAs":    {chartDir, restore(values{}, values{"copy": true, "cas": "keep"}), nil, "a restore needs the previous"},
		"a restore without passwords": {chartDir, restore(auth(nil), nil), []*object{secret}, "brings back the previous passwords"},
		"password mode, later":        {chartDir, auth(values{"plaintext": true}), []*object{liveStatefulSet("shop"), secret}, "cannot turn on password mode"},
		"password mode, forgotten":    {chartDir, values{}, installed, "cannot turn off password mode"},
		"etcd's StatefulSet":          {chartDir, auth(nil), []*object{liveObject("StatefulSet", "shop", values{"apiVersion": "apps/v1"})}, "StatefulSet shop belongs to another"},
		"etcd's volume":               {chartDir, values{}, []*object{etcdClaim}, "claim data-shop-0 belongs to another"},
		"a long password":             {chartDir, auth(nil), []*object{liveObject("Secret", "shop-passwords", values{"data": values{"root-password": strings.Repeat("cHBw", 25)}})}, "at most 72"},
		"a prefix for root":           {chartDir, auth(values{"user": "root", "prefix": "/a/"}), nil, "root can access all keys"},
		"a password as a value":       {chartDir, auth(values{"password": "p"}), nil, "'password' not allowed"},
		"a password with a newline":   {chartDir, auth(nil), []*object{liveObject("Secret", "shop-passwords", values{"data": values{"root-password": "cAo="}})}, "has a line ending"},
		"an empty Secret":             {chartDir, auth(nil), []*object{liveObject("Secret", "shop-passwords", values{})}, "the key root-password of"},
		"an empty password":           {chartDir, auth(nil), []*object{liveObject("Secret", "shop-passwords", values{"data": values{"root-password": "cHBw", "password": ""}})}, "the key password of"},
		"only a newline":              {chartDir, auth(nil), []*object{liveObject("Secret", "shop-passwords", values{"data": values{"root-password": "Cg=="}})}, "the key root-password of"},
		"a certificate without TLS": {chartDir, values{
			"auth": values{"enabled": true, "plaintext": true}, "backup": values{"clientSecret": "c", "schedules": values{"daily": "@daily"}},
		}, nil, "requires TLS"},
	} {
		all, err := objectsOf(t, "upgrade", c.chart, c.values, c.now...)
		secrets := secretsOf(t, all)
		delete(secrets, "shop-users")
		got := fmt.Sprint(slices.Sorted(maps.Keys(secrets)))
		if err != nil {
			got = err.Error()
		}

		if !strings.Contains(got, c.want) || (err == nil) != strings.HasPrefix(c.want, "[") {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// Without the naming values, all names and selectors are those of chart 0.8.0, also under an alias.
func TestChart_keepsReleasedNames(t *testing.T) {
	t.Parallel()
	released := t.TempDir()
	mustRun(t, "sh", "-c", `git -C ../../.. archive 35f86c06:deploy/kubernetes/chart | tar -x -C "$0"`, released)

	v := values{"etcd": values{
		"clientSecret": "c", "image": values{"tag": "0.8.0"}, "serviceAccount": values{"create": true}, "backup": values{"schedules": values{"daily": "@daily"}},
		"jobs": values{"resources": values{"requests": values{"cpu": "1"}}}, // the name of a Job has a hash of its pod
	}}

	names := func(chart string) (lines []string) {
		for _, o := range mustRender(t, "install", parentChart(t, chart, "etcd"), v, liveObject("Secret", "shop", nil)) {
			spec, _ := o.raw["spec"].(values)
			line := []any{o.Kind, o.Metadata.Name, o.Spec.Selector, spec["podSelector"], spec["ingress"], o.Spec.Ports, o.Spec.ServiceName, spec["volumeClaimTemplates"], o.Data}
			if o.template() != nil {
				line = append(line, o.pod().Containers[0].Args, slices.DeleteFunc(o.pod().Volumes, func(v volume) bool { return v.Secret == nil }))
			}
			lines = append(lines, encode(t, line))
		}
		return lines
	}

	if got, want := names(chartDir), names(released); !slices.Equal(got, want) || len(want) == 0 {
		t.Errorf("now:\n%s\nin 0.8.0:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
