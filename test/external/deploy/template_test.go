package deploy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var chartDir = filepath.Join("..", "..", "..", "deploy", "kubernetes", "chart")

// values are those that differ from the chart's defaults.
type values = map[string]any

// helm runs the helm in the directory KUBERNETES, or else in PATH, and passes it the values. It never
// uses the caller's Kubernetes configuration: only the given server, if there is one.
func helm(t *testing.T, server string, v values, args ...string) (string, error) {
	t.Helper()
	program, err := exec.LookPath(filepath.Join(os.Getenv("KUBERNETES"), "helm"))
	if err != nil {
		t.Fatalf("%v: make interop T=chart-test installs helm", err)
	}

	home := t.TempDir()
	config := filepath.Join(home, "config")
	text := "apiVersion: v1\nkind: Config\n"
	if server != "" {
		text += "clusters: [{name: c, cluster: {server: '" + server + "'}}]\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n"
	}
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	valuesJSON, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}

	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, append(args, "--namespace=default", "--values=-")...)
	cmd.Env, cmd.Stdin, cmd.Stderr = []string{"HOME=" + home, "KUBECONFIG=" + config, "GOGC=400"}, bytes.NewReader(valuesJSON), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("helm: %w: %s", err, &stderr)
	}
	return string(out), nil
}

// render returns the chart's manifests for an installation, or for an upgrade if there are live objects.
func render(t *testing.T, v values, live ...*object) (string, error) {
	t.Helper()
	return renderAs(t, "conclave", v, live...)
}

// renderAs is render for a release with another name.
func renderAs(t *testing.T, name string, v values, live ...*object) (string, error) {
	t.Helper()
	if len(live) == 0 {
		return helm(t, "", v, "template", name, chartDir)
	}
	server := httptest.NewServer(fakeAPIServer(live))
	defer server.Close()
	return helm(t, server.URL, v, "template", name, chartDir, "--is-upgrade", "--dry-run=server", "--disable-openapi-validation")
}

// kinds lists the kinds that the chart creates or looks up, by the path of their API.
var kinds = map[string][]string{
	"/api/v1":                        {"ConfigMap", "PersistentVolumeClaim", "Pod", "Secret", "Service", "ServiceAccount"},
	"/apis/apps/v1":                  {"StatefulSet"},
	"/apis/batch/v1":                 {"CronJob", "Job"},
	"/apis/monitoring.coreos.com/v1": {"PodMonitor", "PrometheusRule"},
	"/apis/networking.k8s.io/v1":     {"NetworkPolicy"},
	"/apis/policy/v1":                {"PodDisruptionBudget"},
}

// fakeAPIServer is a read-only API server with these objects in the namespace default, for the chart's lookup calls.
func fakeAPIServer(live []*object) http.Handler {
	responses := map[string]any{
		"/version": values{"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
		"/api":     values{"versions": []string{"v1"}},
	}

	var groups []values
	for api, names := range kinds {
		version := strings.TrimPrefix(strings.TrimPrefix(api, "/apis/"), "/api/")
		if group, found := strings.CutSuffix(version, "/v1"); found {
			groupVersion := values{"groupVersion": version, "version": "v1"}
			groups = append(groups, values{"name": group, "versions": []values{groupVersion}, "preferredVersion": groupVersion})
		}

		var resources []values
		for _, kind := range names {
			plural := strings.Replace(strings.ToLower(kind)+"s", "cys", "cies", 1)
			resources = append(resources, values{"name": plural, "kind": kind, "namespaced": true, "verbs": []string{"get", "list"}})
			path := api + "/namespaces/default/" + plural
			items := []any{}
			for _, o := range live {
				if o.Kind == kind {
					items = append(items, o.raw)
					responses[path+"/"+o.Metadata.Name] = o.raw
				}
			}
			responses[path] = values{"apiVersion": version, "kind": kind + "List", "items": items}
		}
		responses[api] = values{"groupVersion": version, "resources": resources}
	}
	responses["/apis"] = values{"groups": groups}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, found := responses[r.URL.Path]
		if !found {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response) // helm reports a failure
	})
}

// release has the rendered objects, decoded.
type release struct {
	all      []*object
	set      *object
	config   *object
	services []*object
	hooks    []*object // before an upgrade
	rollback []*object // before a rollback
	jobs     []*object
	crons    []*object
	kinds    []string
}

func decode(t *testing.T, name, text string) *release {
	t.Helper()
	all, err := parseObjects(text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}

	r := &release{all: all}
	for _, o := range all {
		r.kinds = append(r.kinds, o.Kind)
		switch o.Kind {
		case "StatefulSet":
			r.set = o
		case "ConfigMap":
			r.config = o
		case "Service":
			r.services = append(r.services, o)
		case "CronJob":
			r.crons = append(r.crons, o)
		case "Job":
			hook := o.Metadata.Annotations["helm.sh/hook"]
			if strings.Contains(hook, "pre-upgrade") {
				r.hooks = append(r.hooks, o)
			}
			if strings.Contains(hook, "pre-rollback") {
				r.rollback = append(r.rollback, o)
			}
			if hook == "" {
				r.jobs = append(r.jobs, o)
			}
		}

		if o.Metadata.Labels["app.kubernetes.io/instance"] != name {
			t.Errorf("%s %s has no label of its release", o.Kind, o.Metadata.Name)
		}
	}
	return r
}

func upgrade(t *testing.T, v values, live ...*object) *release {
	t.Helper()
	text, err := render(t, v, live...)
	if err != nil {
		t.Fatal(err)
	}
	return decode(t, "conclave", text)
}
