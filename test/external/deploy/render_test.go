package deploy

import (
	"flag"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var manifestsDir = filepath.Join("..", "..", "..", "deploy", "kubernetes", "manifests")

// commonKinds lists the kinds of the objects that every example produces.
const commonKinds = "ConfigMap PodDisruptionBudget Service Service StatefulSet"

// examples are values, and the kinds of the objects that they produce.
var examples = map[string]struct {
	values values
	kinds  string
}{
	"as it is": {nil, commonKinds + " NetworkPolicy"},
	"everything": {values{
		"replicas": 5, "clientSecret": "c", "clusterSecret": "s", "certHosts": []any{"lb.example"}, "extraArgs": []any{"--log-level=debug"},
		"storage": values{"className": "fast"}, "nodeSelector": values{"disk": "ssd"}, "priorityClassName": "high", "imagePullSecrets": []any{values{"name": "pull"}},
		"tolerations":   []any{values{"key": "db", "operator": "Exists"}},
		"networkPolicy": values{"clients": []any{values{"podSelector": values{}}}},
		"backup":        values{"schedules": values{"daily": "15 3 * * *", "weekly": "25 3 * * 0"}, "className": "slow"},
	}, commonKinds + " NetworkPolicy Job PersistentVolumeClaim CronJob CronJob"},
	"values of an older chart": {values{
		"extraEnv": nil, "extraVolumes": nil, "extraVolumeMounts": nil, "jobs": nil, "podSecurityContext": nil, "securityContext": nil, "platformAssignsUser": nil,
		"spread": nil, "affinity": nil, "topologySpreadConstraints": nil, "podLabels": nil, "commonLabels": nil, "service": nil, "monitoring": nil,
		"serviceAccount": nil, "updateStrategy": nil, "autopilot": nil, "serviceAccountLogin": nil, "clientSecret": "c", "backup": values{"to": "s3://b", "credentialsSecret": "keys", "credentialsSource": nil},
	}, commonKinds + " NetworkPolicy Job"},
	"little": {values{
		"replicas": 1, "networkPolicy": values{"enabled": false}, "resources": nil, "podAnnotations": nil, "clientSecret": "c",
		"backup": values{"schedules": values{"daily": "15 3 * * *"}, "claim": "mine"},
	}, commonKinds + " Job CronJob"},
}

func TestChart_decodes(t *testing.T) {
	for name, c := range examples {
		t.Run(name, func(t *testing.T) {
			r := upgrade(t, c.values)
			want := strings.Fields(c.kinds)
			slices.Sort(want)
			slices.Sort(r.kinds)
			if !slices.Equal(r.kinds, want) {
				t.Errorf("%v, want %v", r.kinds, want)
			}
		})
	}
}

func TestChart_refuses(t *testing.T) {
	three := upgrade(t, nil).set
	for name, c := range map[string]struct {
		values values
		now    []*object
		want   string
	}{
		"no members":                     {values{"replicas": 0}, nil, "replicas"},
		"a misspelt value":               {values{"replica": 5}, nil, "replica"},
		"backups without a certificate":  {values{"backup": values{"schedules": values{"daily": "15 3 * * *"}}}, nil, "clientSecret: backups require"},
		"a volume with a taken name":     {values{"extraVolumes": []any{values{"name": "data"}}}, nil, `"data" is already in use`},
		"a mount without a volume":       {values{"extraVolumeMounts": []any{values{"name": "ca", "mountPath": "/ca"}}}, nil, `there is no volume "ca"`},
		"a mount at a taken path":        {values{"extraVolumeMounts": []any{values{"name": "data", "mountPath": "/etc/conclave/"}}}, nil, "already a mount point"},
		"a variable of the chart":        {values{"extraEnv": []any{values{"name": "POD_NAME"}}}, nil, "the chart sets POD_NAME"},
		"annotations without an account": {values{"serviceAccount": values{"annotations": values{"a": "b"}}}, nil, "serviceAccount.create=true"},
		"a label of the selector":        {values{"podLabels": values{"app.kubernetes.io/name": "x"}}, nil, "the chart sets the label"},
		"a misspelt affinity":            {values{"affinity": values{"antiAffinity": values{}}}, nil, "antiAffinity"},
		"a size with a wrong unit":       {values{"storage": values{"size": "30GB"}}, []*object{three}, "30GB is not a valid size"},
		"logins without TLS":             {values{"serviceAccountLogin": true, "auth": values{"enabled": true, "plaintext": true}}, nil, "logins require TLS"},
		"fewer members, left to fail":    {values{"replicas": 1}, []*object{three}, "scaling from 3 to 1 members"},
	} {
		if _, err := render(t, c.values, c.now...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}

	if _, err := renderAs(t, strings.Repeat("n", 53), nil); err == nil || !strings.Contains(err.Error(), "longer than 52") {
		t.Errorf("a long release name: %v", err)
	}
}

// Kubernetes rejects a boolean or a number where it expects a string. Helm parses --set a=false as
// a boolean, so the chart must render it like the string "false".
func TestChart_quotesStrings(t *testing.T) {
	with := func(boolean, number any) values {
		texts := values{"sidecar.istio.io/inject": boolean, "n": number}
		peers := []any{values{"podSelector": values{
			"matchLabels": texts, "matchExpressions": []any{values{"key": "k", "operator": "In", "values": []any{boolean, number}}},
		}}}
		return values{
			"podAnnotations": texts, "jobs": values{"podAnnotations": texts}, "nodeSelector": texts,
			"commonLabels": texts, "service": values{"annotations": texts},
			"serviceAccount":     values{"create": true, "annotations": texts},
			"networkPolicy":      values{"clients": peers, "monitoring": peers},
			"extraEnv":           []any{values{"name": "X", "value": number}, values{"name": "Y", "value": boolean}},
			"tolerations":        []any{values{"key": "k", "value": boolean, "tolerationSeconds": 3000000}},
			"extraVolumes":       []any{values{"name": "v", "csi": values{"driver": "d", "readOnly": true, "volumeAttributes": texts}}},
			"podSecurityContext": values{"sysctls": []any{values{"name": "net.core.somaxconn", "value": number}}},
		}
	}

	want, err := render(t, with("false", "8589934592"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := render(t, with(false, 8589934592)); err != nil || got != want {
		t.Errorf("booleans and numbers are not rendered as strings (%v):\n%s", err, got)
	}

	for _, unquoted := range []string{"tolerationSeconds: 3000000\n", "readOnly: true\n", "runAsUser: 65532\n"} {
		if !strings.Contains(want, unquoted) {
			t.Errorf("%q is missing from:\n%s", unquoted, want)
		}
	}

	text, err := renderAs(t, "true", nil)
	if err != nil {
		t.Fatal(err)
	}
	decode(t, "true", text) // fails for a name or a label that is a boolean
}

var write = flag.Bool("write", false, "regenerate the plain manifests")

// checkGenerated compares a file with its text, after it has written it with -write.
func checkGenerated(t *testing.T, file, text string) {
	t.Helper()
	if *write {
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o644))
	}

	if have, err := os.ReadFile(file); err != nil || string(have) != text {
		t.Errorf("%s is out of date (%v): run make manifests", file, err)
	}
}

func alerts(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(chartDir, "..", "..", "monitoring", "alerts.yaml"))
	testkit.Must(t, err)
	return string(text)
}

// The plain manifests are the chart's. The chart has a copy of the alerts, because Helm reads no file outside of it.
func TestManifests_current(t *testing.T) {
	checkGenerated(t, filepath.Join(chartDir, "files", "alerts.yaml"), "# Copied from deploy/monitoring by `make manifests`.\n"+alerts(t))

	all, err := helm(t, "", nil, "template", "conclave", chartDir, "--no-hooks")
	if err != nil {
		t.Fatal(err)
	}

	source := regexp.MustCompile(`(?m)^---\n# Source: (.*)\n`)
	files := map[string]string{}
	documents := source.Split(all, -1)[1:]
	for i, found := range source.FindAllStringSubmatch(all, -1) {
		if files[found[1]] != "" {
			files[found[1]] += "\n---\n"
		}
		files[found[1]] += strings.TrimSpace(documents[i])
	}

	for name, text := range files {
		text = "# Made from the Helm chart by `make manifests`.\n" + strings.TrimSpace(text) + "\n"
		checkGenerated(t, filepath.Join(manifestsDir, path.Base(name)), text)
	}

	present, err := filepath.Glob(filepath.Join(manifestsDir, "*.yaml"))
	if err != nil || len(present) != len(files) {
		t.Errorf("%d files in %s, and the chart gives %d (%v)", len(present), manifestsDir, len(files), err)
	}
}

// Members are told where backups go, and find the access keys.
func TestChart_memberBackups(t *testing.T) {
	pod := upgrade(t, values{"backup": values{"to": "s3://b/p?endpoint=https://s:9000", "credentialsSecret": "keys"}}).set.pod()
	for _, want := range []string{"--backup-to=s3://b/p?endpoint=https://s:9000", "--backup-credentials-file=/etc/conclave-backup/credentials"} {
		if !slices.Contains(pod.Containers[0].Args, want) {
			t.Errorf("%s is not in %v", want, pod.Containers[0].Args)
		}
	}
	mounted := slices.ContainsFunc(pod.Containers[0].VolumeMounts, func(m volumeMount) bool {
		return m.MountPath == "/etc/conclave-backup" && slices.ContainsFunc(pod.Volumes, func(v volume) bool { return v.Name == m.Name && v.Secret.SecretName == "keys" })
	})
	if !mounted {
		t.Errorf("the access keys are not there: %+v", pod.Volumes)
	}
}

// Only the members get a token, for the API server, and only by the volume that their flags name.
func TestChart_serviceAccountLogin(t *testing.T) {
	r := upgrade(t, values{"serviceAccountLogin": true, "clientSecret": "c"})
	for _, want := range []string{
		"--login-key-url=https://kubernetes.default.svc/openid/v1/jwks", "--login-key-token-file=/etc/conclave-login/token", "--login-key-ca-file=/etc/conclave-login/ca.crt",
	} {
		if args := r.set.pod().Containers[0].Args; !slices.Contains(args, want) {
			t.Errorf("%s is not in %v", want, args)
		}
	}

	const sources = `[{"serviceAccountToken":{"path":"token"}},{"configMap":{"items":[{"key":"ca.crt","path":"ca.crt"}],"name":"kube-root-ca.crt"}}]`
	for _, o := range r.all {
		text := encode(t, o.raw)
		if o.template() != nil && (strings.Contains(text, sources) != (o == r.set) || !strings.Contains(text, `"automountServiceAccountToken":false`)) {
			t.Errorf("%s %s has the wrong tokens: %s", o.Kind, o.Metadata.Name, text)
		}
		if o.Kind == "NetworkPolicy" && !strings.Contains(text, `"policyTypes":["Ingress"]`) {
			t.Errorf("members may be unable to reach the API server: %s", text)
		}
	}
}

// The notes issue the short-lived certificate of docs/kubernetes.md, whose commands test/login runs.
func TestChart_notes(t *testing.T) {
	notes, err := helm(t, "", nil, "install", "conclave", chartDir, "--dry-run=client")
	if err != nil {
		t.Fatal(err)
	}
	_, notes, _ = strings.Cut(notes, "\nNOTES:")
	if got, want := findIssueCommand(t, notes, "root.pem"), findIssueCommand(t, kubernetesPage(t), "root.pem"); got != want || strings.Contains(notes, "create secret") {
		t.Errorf("the notes must store no certificate, and run %s:%s", want, notes)
	}
}

// A restore needs the access keys even if the members take no backups.
func TestChart_restore(t *testing.T) {
	v := values{"restore": values{"from": "s3://b/p", "to": "10:42", "keySecret": "100", "copy": true, "incarnation": "0123456789abcdef.00e123"}, "backup": values{"credentialsSecret": "keys"}}
	r := upgrade(t, v)
	args := expandedArgs(r.set, r.config)
	for _, want := range []string{
		"--restore-from=s3://b/p", "--restore-to=10:42", "--restore-key-file=/etc/conclave-restore/backup.key", "--backup-credentials-file=/etc/conclave-backup/credentials",
		"--restore-copy=true", "--restore-incarnation=0123456789abcdef.00e123",
	} {
		if !slices.Contains(args, want) {
			t.Errorf("%s is not in %v", want, args)
		}
	}
}

// expandedArgs returns a member's arguments, with the variables from a ConfigMap.
func expandedArgs(set, config *object) []string {
	member := set.pod().Containers[0]
	args := strings.Join(member.Args, "\n")
	for _, e := range member.Env {
		if e.ValueFrom == nil {
			continue
		}
		if value, found := config.Data[e.ValueFrom.ConfigMapKeyRef.Key]; found {
			args = strings.ReplaceAll(args, "$("+e.Name+")", value)
		}
	}
	return strings.Split(args, "\n")
}

// A pod of the previous revision restarts with the current values, unless its own refer to the user's variables.
func TestChart_restoreCorrected(t *testing.T) {
	old := upgrade(t, values{"restore": values{"from": "/typo", "to": "$(TIME)"}}).set
	for _, corrected := range []values{{"from": "/backup", "cas": "keep"}, {"from": "", "cas": ""}} {
		args := expandedArgs(old, upgrade(t, values{"restore": corrected}).config)
		corrected["to"] = "$(TIME)"
		for name, value := range corrected {
			if want := "--restore-" + name + "=" + value.(string); !slices.Contains(args, want) {
				t.Errorf("%s is not in %v", want, args)
			}
		}
	}
}

// Members have one volume at /tmp: the user's, or else the chart's.
func TestChart_temporaryDirectory(t *testing.T) {
	for want, v := range map[string]values{
		"conclave-tmp": nil,
		"tmp":          {"extraVolumes": []any{values{"name": "tmp", "emptyDir": values{}}}, "extraVolumeMounts": []any{values{"name": "tmp", "mountPath": "/tmp/"}}},
	} {
		mounts := slices.DeleteFunc(upgrade(t, v).set.pod().Containers[0].VolumeMounts, func(m volumeMount) bool { return !strings.HasPrefix(m.MountPath, "/tmp") })
		if len(mounts) != 1 || mounts[0].Name != want {
			t.Errorf("the mounts at /tmp are %v, want %s", mounts, want)
		}
	}
}

// The credentials follow a destination that is not in backup.to.
func TestChart_backupDestinationElsewhere(t *testing.T) {
	for _, v := range []values{
		{"extraArgs": []any{"--backup-to=s3://b"}},
		{"extraEnv": []any{values{"name": "CONCLAVE_BACKUP_TO", "value": "s3://b"}}},
	} {
		v["backup"] = values{"credentialsSecret": "keys"}
		if args := upgrade(t, v).set.pod().Containers[0].Args; !slices.Contains(args, "--backup-credentials-file=/etc/conclave-backup/credentials") {
			t.Errorf("%v: no credentials in %v", v, args)
		}
	}
}
