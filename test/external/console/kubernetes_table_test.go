package console_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/kubernetes"
	"github.com/conclave-kv/conclave/internal/testkit"
)

var kubernetesMode = flag.String("kubernetes", "",
	"`check` compares the table of Kubernetes field names with k8s.io/api; write generates them. Both download modules")

const (
	kubernetesVersion = "v0.37.2"
	kubernetesTable   = "../../../internal/kubernetes/fields.json"
)

// kubernetesKinds are the kinds whose fields the table names, by package of k8s.io/api.
var kubernetesKinds = []struct{ pkg, apiVersion, kinds string }{
	{"core.v1", "v1", "ConfigMap Endpoints Event LimitRange Namespace Node PersistentVolume PersistentVolumeClaim " +
		"Pod RangeAllocation ResourceQuota Secret Service ServiceAccount"},
	{"apps.v1", "apps/v1", "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet"},
	{"autoscaling.v2", "autoscaling/v2", "HorizontalPodAutoscaler"},
	{"batch.v1", "batch/v1", "CronJob Job"},
	{"coordination.v1", "coordination.k8s.io/v1", "Lease"},
	{"discovery.v1", "discovery.k8s.io/v1", "EndpointSlice"},
	{"networking.v1", "networking.k8s.io/v1", "Ingress NetworkPolicy"},
	{"policy.v1", "policy/v1", "PodDisruptionBudget"},
	{"rbac.v1", "rbac.authorization.k8s.io/v1", "ClusterRole ClusterRoleBinding Role RoleBinding"},
	{"scheduling.v1", "scheduling.k8s.io/v1", "PriorityClass"},
	{"storage.v1", "storage.k8s.io/v1", "StorageClass"},
}

// leafTypes are the types that kubernetes.js and package kubernetes decode without the table.
var leafTypes = strings.Fields("string bytes bool int32 int64 meta.v1.Time meta.v1.MicroTime meta.v1.FieldsV1 " +
	"api.resource.Quantity util.intstr.IntOrString pkg.runtime.RawExtension")

// kubernetesModule downloads a module of Kubernetes and returns its directory.
func kubernetesModule(t *testing.T, name string) string {
	t.Helper()
	if *kubernetesMode == "" {
		testkit.SkipManual(t, "downloads k8s.io/api: run with -kubernetes=check")
	}
	cmd := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", "k8s.io/"+name+"@"+kubernetesVersion)
	cmd.Dir = t.TempDir()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("download k8s.io/%s: %v\n%s", name, err, out)
	}

	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		t.Fatal(err)
	}
	return module.Dir
}

// The table of field names is what Kubernetes' own definitions produce.
func TestKubernetes_fieldTable(t *testing.T) {
	g := tableGenerator{t: t, api: kubernetesModule(t, "api"), machinery: kubernetesModule(t, "apimachinery"), messages: map[string][]string{}}
	var kinds, messages []string
	for _, group := range kubernetesKinds {
		for kind := range strings.FieldsSeq(group.kinds) {
			kinds = append(kinds, fmt.Sprintf("  %q: %q", group.apiVersion+" "+kind, group.pkg+"."+kind))
			g.add(group.pkg + "." + kind)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g.messages)) {
		messages = append(messages, fmt.Sprintf("  %q: {%s\n  }", name, strings.Join(g.messages[name], ",")))
	}

	comment := "Generated from k8s.io/api " + kubernetesVersion + ". DO NOT EDIT. " +
		"In test/external/console, run: go test -run TestKubernetes -kubernetes=write"
	table := fmt.Sprintf("{\n\"comment\": %q,\n\"kinds\": {\n%s\n},\n\"messages\": {\n%s\n}\n}\n",
		comment, strings.Join(kinds, ",\n"), strings.Join(messages, ",\n"))

	if *kubernetesMode == "write" {
		if err := os.WriteFile(kubernetesTable, []byte(table), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readText(t, kubernetesTable) != table {
		t.Errorf("%s is out of date: run with -kubernetes=write", kubernetesTable)
	}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// tableGenerator takes numbers and types from generated.proto, and names from the JSON tags of the Go types.
type tableGenerator struct {
	t              *testing.T
	api, machinery string              // directories
	messages       map[string][]string // lines of the table, by a name such as core.v1.Pod
}

var protoField = regexp.MustCompile(`(?m)^  (?:(optional|repeated) (\S+)|map<string, (\S+)>) \w+ = (\d+);`)

// add adds a message and all messages that it refers to.
func (g *tableGenerator) add(name string) {
	if _, done := g.messages[name]; done || slices.Contains(leafTypes, name) {
		return
	}
	g.messages[name] = nil

	dot := strings.LastIndex(name, ".")
	pkg, message := name[:dot], name[dot+1:]
	dir := filepath.Join(g.api, strings.ReplaceAll(pkg, ".", "/"))
	if pkg == "meta.v1" {
		dir = filepath.Join(g.machinery, "pkg/apis/meta/v1")
	}

	_, body, found := strings.Cut(readText(g.t, filepath.Join(dir, "generated.proto")), "\nmessage "+message+" {")
	if !found {
		g.t.Fatalf("%s has no message %s", dir, message)
	}
	body, _, _ = strings.Cut(body, "\n}")

	goFields := g.goFields(dir, message)
	for _, m := range protoField.FindAllStringSubmatch(body, -1) {
		label, typ, number := m[1], m[2]+m[3], m[4]
		// Name a message by group, version and type, such as core.v1.Pod.
		if parts := strings.Split(typ, "."); len(parts) > 1 {
			typ = strings.Join(parts[len(parts)-3:], ".")
		} else if !slices.Contains(leafTypes, typ) {
			typ = pkg + "." + typ
		}

		field, ok := goFields[number]
		if !ok {
			g.t.Fatalf("the Go type of %s has no field %s", name, number)
		}

		mode := ""
		switch {
		case label == "repeated":
			mode = `, "list"`
		case label == "":
			mode = `, "map"`
		case field.omitZero && !strings.Contains(typ, "."):
			mode = `, "omitzero"`
		}

		g.messages[name] = append(g.messages[name], fmt.Sprintf("\n    %q: [%q, %q%s]", number, field.name, typ, mode))
		g.add(typ)
	}
}

type goField struct {
	name     string
	omitZero bool
}

// goFields returns the fields of a struct type by their protobuf numbers.
func (g *tableGenerator) goFields(dir, name string) map[string]goField {
	files, err := filepath.Glob(filepath.Join(dir, "types*.go"))
	if err != nil {
		g.t.Fatal(err)
	}

	fields := map[string]goField{}
	for _, file := range files {
		_, body, found := strings.Cut(readText(g.t, file), "\ntype "+name+" struct {\n")
		if !found {
			continue
		}

		body, _, _ = strings.Cut("\n"+body, "\n}")
		expr, err := parser.ParseExprFrom(token.NewFileSet(), file, "struct {"+body+"\n}", 0)
		definition, ok := expr.(*ast.StructType)
		if err != nil || !ok {
			g.t.Fatalf("parse %s: %v", name, err)
		}

		for _, f := range definition.Fields.List {
			if f.Tag == nil {
				continue
			}
			tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
			if proto := strings.Split(tag.Get("protobuf"), ","); len(proto) > 1 {
				jsonName, options, _ := strings.Cut(tag.Get("json"), ",")
				_, pointer := f.Type.(*ast.StarExpr)
				fields[proto[1]] = goField{jsonName, !pointer && strings.Contains(options, "omit")}
			}
		}
	}
	return fields
}

// sameAsYAML reports whether the commands show an object as Kubernetes does, except that embedded JSON is a string.
func sameAsYAML(t *testing.T, encoded string, want any) bool {
	text, _, _ := kubernetes.YAML([]byte(encoded))
	text = regexp.MustCompile(`(?m)'(\{.*\})'$`).ReplaceAllString(text, "$1")
	var object, got any
	if err := yaml.Unmarshal([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	asJSON, err := json.Marshal(object)
	asJSON = regexp.MustCompile(`(\.\d{5})Z`).ReplaceAll(asJSON, []byte("${1}0Z")) // Go omits a time's trailing zeros
	return err == nil && json.Unmarshal(asJSON, &got) == nil && reflect.DeepEqual(got, want)
}

// Kubernetes publishes each kind, with every field set, both as protobuf and as JSON. The console
// and the commands must decode the first to the second.
func TestKubernetes_publishedObjects(t *testing.T) {
	dir := filepath.Join(kubernetesModule(t, "api"), "testdata", "HEAD")
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")

	for _, group := range kubernetesKinds {
		prefix := "core.v1"
		if group.apiVersion != "v1" {
			prefix = strings.ReplaceAll(group.apiVersion, "/", ".")
		}

		for kind := range strings.FieldsSeq(group.kinds) {
			file := filepath.Join(dir, prefix+"."+kind)
			encoded, err := json.Marshal([]byte(readText(t, file+".pb")))
			if err != nil {
				t.Fatal(err)
			}
			decoded := eval[string](p, `Promise.all([import('./kubernetes.js'), import('./api.js')]).then(([k, api]) =>
				JSON.stringify(k.decodeKubernetes(api.decode(`+string(encoded)+`)), (_, v) => typeof v === 'bigint' ? Number(v) : v))`)

			var got, want any
			if err := json.Unmarshal([]byte(decoded), &got); err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal([]byte(readText(t, file+".json")), &want); err != nil {
				t.Fatal(err)
			}

			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s.pb does not decode to %[1]s.json, but to\n%s", file, decoded)
			}
			if !sameAsYAML(t, readText(t, file+".pb"), want) {
				t.Errorf("the YAML of %s.pb differs from %[1]s.json", file)
			}
		}
	}
}
