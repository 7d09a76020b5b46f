package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// releaseName is the key under which a combination has the name of its release.
const releaseName = "release name"

const (
	bucketURL = "s3://backups/conclave?region=test&endpoint=https://127.0.0.1:9000"
	agentURL  = "http://127.0.0.1:9001/credentials"
)

// factors are the chart's settings, each with its alternatives. Names that look like numbers
// find templates that do not quote them.
var factors = [][]values{
	{
		nil,
		{"backup": values{"to": bucketURL, "credentialsSecret": "100", "continuous": true}},
		{"backup": values{"to": bucketURL, "credentialsSource": "container"}, "extraEnv": []any{values{"name": "AWS_CONTAINER_CREDENTIALS_FULL_URI", "value": agentURL}}},
		{"backup": values{"credentialsSecret": "100", "continuous": true}}, // backups were turned off
		{"backup": values{"to": "/var/lib/conclave/backups", "credentialsSource": "container"}},
	},
	{
		nil,
		{"backup": values{"schedules": values{"twenty-characters-20": "15 3 * * *"}, "clientSecret": "101", "size": "1Gi", "className": "102"}},
		{"backup": values{"schedules": values{"daily": "15 3 * * *", "weekly": "@weekly"}, "claim": "103"}, "clientSecret": "104"},
	},
	{
		nil,
		{"platformAssignsUser": true},
		{"podSecurityContext": values{"runAsUser": 1000, "fsGroup": 2000}, "securityContext": values{"readOnlyRootFilesystem": false}},
	},
	{
		nil,
		{"serviceAccount": values{"create": true, "annotations": values{"eks.amazonaws.com/role-arn": "arn:aws:iam::1:role/r"}}},
		{"serviceAccount": values{"name": "105"}},
	},
	{nil, {
		"extraEnv":          []any{values{"name": "AWS_CA_BUNDLE", "value": "/etc/store/ca.pem"}},
		"extraVolumes":      []any{values{"name": "store", "secret": values{"secretName": "store-ca"}}},
		"extraVolumeMounts": []any{values{"name": "store", "mountPath": "/etc/store", "readOnly": true}},
	}},
	{nil, {"restore": values{"from": "/var/lib/conclave/backups", "to": "10:42", "incarnation": strings.Repeat("1", 32), "cas": "keep", "copy": true, "keySecret": "109", "claim": "113"}}},
	{nil, {releaseName: strings.Repeat("long", 13)}},
	{nil, {"serviceAccountLogin": true}},
	{nil, {"enabled": true, "nameOverride": "long"}, {"fullnameOverride": "on"}},
	{
		nil,
		{"auth": values{"enabled": true, "user": "110", "prefix": "/a: b", "prune": true, "tlsSecret": "111"}},
		{"auth": values{"enabled": true, "user": "root", "passwordSecret": "112", "plaintext": true}, "backup": values{"clientSecret": ""}, "serviceAccountLogin": false},
	},
	{nil, {"replicas": 1}},
	{nil, {"autopilot": true}},
	{nil, {"updateStrategy": "OnDelete"}},
	{nil, {"clientSecret": "104"}},
	{nil, {"clusterSecret": "106"}},
	{nil, {"clusterDomain": "k8s.example"}},
	{nil, {"certHosts": []any{"lb.example", "192.0.2.1"}}},
	{nil, {"extraArgs": []any{"--quota-backend-bytes=8589934592"}}},
	{nil, {"image": values{"repository": "registry.example:5000/conclave", "tag": "1.0", "pullPolicy": "Always"}}},
	{nil, {"imagePullSecrets": []any{values{"name": "pull"}}}},
	{nil, {"storage": values{"size": "1Gi", "className": "107"}}},
	{nil, {"resources": values{"limits": values{"memory": "1Gi"}}}},
	{nil, {"podAnnotations": values{"example.com/members": "true"}}},
	{nil, {"jobs": values{"resources": values{"limits": values{"memory": "128Mi"}}, "podAnnotations": values{"example.com/jobs": "true"}}}},
	{nil, {"nodeSelector": values{"disk": "ssd"}}},
	{nil, {"tolerations": []any{values{"key": "db", "operator": "Exists"}}}},
	{nil, {"spread": "required"}},
	{nil, {"affinity": ownAffinity}},
	{nil, {"topologySpreadConstraints": []any{values{"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}}}},
	{nil, {"commonLabels": values{"team": 114}, "podLabels": values{"team": true}, "jobs": values{"podLabels": values{"team": 115}}}},
	{nil, {"service": values{"type": "LoadBalancer", "annotations": values{"example.com/internal": true}}}},
	{nil, {"monitoring": values{"podMonitor": true, "rules": true, "labels": values{"release": 116}}}},
	{nil, {"priorityClassName": "108"}},
	{
		nil,
		{"networkPolicy": values{"enabled": false}},
		{"networkPolicy": values{"clients": []any{values{"podSelector": values{}}}, "monitoring": []any{}}},
	},
}

// combination has one alternative of each factor.
type combination struct {
	name   string // of the release
	values values
}

// pairs returns few combinations in which every alternative meets every alternative of every other factor.
func pairs() []combination {
	type pair struct{ f, a, g, b int } // alternative a of factor f, with alternative b of factor g
	var missing []pair
	for f := range factors {
		for g := f + 1; g < len(factors); g++ {
			for i := range len(factors[f]) * len(factors[g]) {
				missing = append(missing, pair{f, i / len(factors[g]), g, i % len(factors[g])})
			}
		}
	}

	// Each combination starts from an uncovered pair. For every other factor, it greedily takes the alternative that
	// leaves the fewest pairs uncovered.
	var all []combination
	for len(missing) > 0 {
		chosen := map[int]int{missing[0].f: missing[0].a, missing[0].g: missing[0].b}
		covered := func(p pair) bool {
			a, hasF := chosen[p.f]
			b, hasG := chosen[p.g]
			return hasF && hasG && a == p.a && b == p.b
		}

		c := combination{name: "conclave", values: values{}}
		for f, alternatives := range factors {
			if _, fixed := chosen[f]; !fixed {
				uncovered := make([]int, len(alternatives))
				for a := range alternatives {
					chosen[f] = a
					uncovered[a] = len(slices.DeleteFunc(slices.Clone(missing), covered))
				}
				chosen[f] = slices.Index(uncovered, slices.Min(uncovered))
			}
			merge(c.values, alternatives[chosen[f]])
		}

		if name, ok := c.values[releaseName].(string); ok {
			c.name = name
			delete(c.values, releaseName)
		}
		all, missing = append(all, c), slices.DeleteFunc(missing, covered)
	}
	return all
}

// merge adds values to others, and concatenates lists.
func merge(to, from values) {
	for key, value := range from {
		switch value := value.(type) {
		case values:
			if to[key] == nil {
				to[key] = values{}
			}
			merge(to[key].(values), value)
		case []any:
			before, _ := to[key].([]any)
			to[key] = append(append([]any{}, before...), value...)
		default:
			to[key] = value
		}
	}
}

// get returns the value at a path such as backup.to, or nil.
func (c combination) get(path string) any {
	var value any = c.values
	for key := range strings.SplitSeq(path, ".") {
		parent, _ := value.(values)
		value = parent[key]
	}
	return value
}

func (c combination) text(path string) string {
	s, _ := c.get(path).(string)
	return s
}

// fullname returns the name of the StatefulSet.
func (c combination) fullname() string {
	if name := c.text("nameOverride"); !strings.Contains(c.name, name) {
		return c.name + "-" + name
	}
	return cmp.Or(c.text("fullnameOverride"), c.name)
}

func (c combination) passwordSecret() string {
	return cmp.Or(c.text("auth.passwordSecret"), c.fullname()+"-passwords")
}

func (c combination) render(t *testing.T) *release {
	t.Helper()
	t.Logf("release %s with %s", c.name, encode(t, c.values))
	text, err := renderAs(t, c.name, c.values)
	if err != nil {
		t.Fatal(err)
	}
	return decode(t, c.fullname(), text)
}

// rollbackHooks returns the Jobs that only a Helm with an API server renders.
func (c combination) rollbackHooks(t *testing.T) []*object {
	t.Helper()
	passwords := values{"data": values{"password": "cA==", "root-password": "cA=="}}
	text, err := renderAs(t, c.name, c.values, liveObject("Secret", c.fullname(), nil), liveObject("Secret", c.passwordSecret(), passwords))
	if err != nil {
		t.Fatal(err)
	}
	return decode(t, c.fullname(), text).rollback
}

func encode(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A new value of the chart must be added to factors.
func TestChart_factorsCoverSchema(t *testing.T) {
	type schema struct{ Properties map[string]schema }
	var top schema
	text, err := os.ReadFile(filepath.Join(chartDir, "values.schema.json"))
	if err == nil {
		err = json.Unmarshal(text, &top)
	}
	if err != nil {
		t.Fatal(err)
	}

	delete(top.Properties, "global") // Helm passes it to every subchart
	all := pairs()

	var walk func(string, schema)
	walk = func(prefix string, s schema) {
		for name, child := range s.Properties {
			if !slices.ContainsFunc(all, func(c combination) bool { return c.get(prefix+name) != nil }) {
				t.Errorf("no factor sets %s%s", prefix, name)
			}
			walk(prefix+name+".", child)
		}
	}
	walk("", top)
}

// Every pair of values produces consistent objects. TestAPIServerRoot_validatesChart submits them to an API server.
func TestChart_pairs(t *testing.T) {
	t.Parallel()
	for i, c := range pairs() {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			r := c.render(t)
			r.all = append(r.all, c.rollbackHooks(t)...)

			args := strings.Join(r.set.pod().Containers[0].Args, " ")
			if strings.Contains(args, "--backup-credentials-") != strings.Contains(args, "--backup-to=s3:") {
				t.Errorf("members need credentials exactly if they back up to S3: %s", args)
			}
			if strings.Contains(args, "--autopilot") != (c.get("autopilot") == true) {
				t.Errorf("helm template enables autopilot only on request: %s", args)
			}
			if strings.Contains(args, "--login-key-") != (c.get("serviceAccountLogin") == true) {
				t.Errorf("members get a token only on request: %s", args)
			}

			seen := map[string]bool{}
			for _, o := range r.all {
				id := o.Kind + "/" + o.Metadata.Name
				maxNameLen := map[string]int{"CronJob": 52, "Job": 63, "Service": 63}[o.Kind]
				tooLong := maxNameLen > 0 && len(o.Metadata.Name) > maxNameLen
				if seen[id] || tooLong {
					t.Errorf("%s: the name is too long or not unique", id)
				}
				seen[id] = true
			}

			for _, o := range r.all {
				if o.template() != nil {
					t.Run(o.Kind, func(t *testing.T) {
						checkFiles(t, o)
						checkReferences(t, c, o, seen)
						checkSettings(t, c, o, r.set)
					})
				}
			}
		})
	}
}

// checkFiles checks that mounts and volumes match, and that every path in a flag or variable is on a volume.
func checkFiles(t *testing.T, o *object) {
	container := o.pod().Containers[0]
	var volumes, mounted []string
	for _, v := range o.pod().Volumes {
		volumes = append(volumes, v.Name)
	}
	for _, claim := range o.Spec.VolumeClaimTemplates {
		volumes = append(volumes, claim.Metadata.Name)
	}
	for _, m := range container.VolumeMounts {
		mounted = append(mounted, m.Name)
	}

	slices.Sort(volumes)
	if slices.Sort(mounted); !slices.Equal(volumes, mounted) {
		t.Errorf("volumes %v, but mounts %v", volumes, mounted)
	}

	words := slices.Clone(container.Args)
	for _, e := range container.Env {
		words = append(words, e.Value)
	}
	for _, word := range words {
		if _, value, found := strings.Cut(word, "="); found {
			word = value
		}
		if filepath.IsAbs(word) && !slices.ContainsFunc(container.VolumeMounts, func(m volumeMount) bool { return strings.HasPrefix(word, m.MountPath+"/") }) {
			t.Errorf("%s is not on a volume", word)
		}
	}
}

// checkReferences checks that a pod uses only objects that the chart creates or the values name.
func checkReferences(t *testing.T, c combination, o *object, created map[string]bool) {
	for _, v := range o.pod().Volumes {
		named := []string{c.text("backup.claim"), c.text("restore.claim")}
		if claim := v.PersistentVolumeClaim; claim != nil && !created["PersistentVolumeClaim/"+claim.ClaimName] && !slices.Contains(named, claim.ClaimName) {
			t.Errorf("unknown claim %s", claim.ClaimName)
		}

		want := map[string]string{
			"secret": cmp.Or(c.text("clusterSecret"), c.fullname()), "backup": c.text("backup.credentialsSecret"), "client": c.text("clientSecret"), "store": "store-ca",
			"restore-key": c.text("restore.keySecret"), "users": c.fullname() + "-users", "passwords": c.passwordSecret(), "server-cert": c.text("auth.tlsSecret"),
		}[v.Name]
		if o.Kind == "CronJob" && v.Name == "client" {
			want = cmp.Or(c.text("backup.clientSecret"), want)
		}
		if v.Secret != nil && v.Secret.SecretName != want {
			t.Errorf("volume %s has the Secret %q, want %q", v.Name, v.Secret.SecretName, want)
		}
	}

	want := c.text("serviceAccount.name")
	if c.get("serviceAccount.create") == true && o.Kind == "StatefulSet" { // a hook would run before the account exists
		if want = c.fullname(); !created["ServiceAccount/"+want] {
			t.Errorf("no service account %s", want)
		}
	}
	if got := o.pod().ServiceAccountName; got != want {
		t.Errorf("service account %q, want %q", got, want)
	}
}

// checkSettings checks that a pod has the values that apply to it.
func checkSettings(t *testing.T, c combination, o, set *object) {
	pod, container, member := o.pod(), o.pod().Containers[0], set.pod().Containers[0]
	podSecurity := values{"runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": values{"type": "RuntimeDefault"}}
	if c.get("platformAssignsUser") != true {
		maps.Copy(podSecurity, values{"runAsUser": 65532, "runAsGroup": 65532, "fsGroup": 65532})
	}
	want := values{
		"podSecurityContext": podSecurity,
		"securityContext":    values{"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": values{"drop": []any{"ALL"}}},
		"priorityClassName":  "",
	}
	merge(want, c.values)

	got := values{
		"podSecurityContext": pod.SecurityContext, "securityContext": container.SecurityContext, "imagePullSecrets": pod.ImagePullSecrets,
		"nodeSelector": pod.NodeSelector, "tolerations": pod.Tolerations, "priorityClassName": pod.PriorityClassName,
		"podAnnotations": o.template().Metadata.Annotations, "limits": container.Resources["limits"],
	}
	want["limits"] = c.get("resources.limits")
	if o != set {
		want["podAnnotations"], want["limits"] = c.get("jobs.podAnnotations"), c.get("jobs.resources.limits")
	} else {
		merge(want, values{"podAnnotations": values{"cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes": "conclave-tmp"}})
	}

	for key, value := range got {
		if encode(t, value) != encode(t, want[key]) {
			t.Errorf("%s is %v, want %v", key, value, want[key])
		}
	}

	if container.Resources["requests"] == nil && want["limits"] == nil {
		t.Error("without a request, the pod gets almost no CPU on a busy node")
	}
	if !strings.HasPrefix(container.Image, c.text("image.repository")) || container.Image != member.Image || container.ImagePullPolicy != member.ImagePullPolicy {
		t.Errorf("image %s (%s), and the members have %s (%s)", container.Image, container.ImagePullPolicy, member.Image, member.ImagePullPolicy)
	}
}
