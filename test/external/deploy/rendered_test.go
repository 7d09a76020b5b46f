package deploy

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"
)

// kubectl ignores Helm's annotations, cannot change a Job's pod, and deletes no Job.
func TestChart_withoutHelm(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, tag := range []string{"1.0.0", "1.0.1"} {
		r := upgrade(t, values{"auth": values{"enabled": true}, "image": values{"tag": tag}})
		if len(r.jobs) != 2 || len(r.hooks)+len(r.rollback) > 0 {
			t.Fatalf("want two Jobs and no hooks, have %v", r.kinds)
		}

		for _, job := range r.jobs {
			if seen[job.Metadata.Name] {
				t.Errorf("%s keeps its name with another image", job.Metadata.Name)
			}
			seen[job.Metadata.Name] = true
			if job.raw["spec"].(values)["activeDeadlineSeconds"] == nil {
				t.Errorf("%s could block Argo CD forever", job.Metadata.Name)
			}
			if !expires(job) || job.Metadata.Annotations["argocd.argoproj.io/hook"] != "Sync" {
				t.Errorf("%s would not run again for reverted values", job.Metadata.Name)
			}
		}
	}

	installed := upgrade(t, values{"clientSecret": "c"}, liveObject("Secret", "conclave", nil))
	if expires(installed.jobs[0]) {
		t.Error("the Job could disappear while Helm waits for it")
	}
}

// Argo CD leaves hooks out of its comparison, so each value that changes one must also change another object.
func TestChart_argoCDSeesHooks(t *testing.T) {
	t.Parallel()
	passwords := values{"auth": values{"enabled": true}}
	for _, c := range []struct{ base, change values }{
		{nil, values{"clientSecret": "a"}},
		{values{"clientSecret": "a"}, values{"clientSecret": "b"}},
		{passwords, values{"auth": values{"prune": true}}},
		{passwords, values{"auth": values{"prune": false}}},
		{passwords, values{"jobs": values{"podLabels": values{"a": "b"}}}},
	} {
		changed := values{}
		merge(changed, c.base)
		merge(changed, c.change)
		before := upgrade(t, c.base)
		after := upgrade(t, changed)

		if before.encodeWithout(t, "Job") == after.encodeWithout(t, "Job") {
			t.Errorf("%v changes only hooks", c.change)
		}
		if encode(t, before.set.raw) != encode(t, after.set.raw) {
			t.Errorf("%v changes the members", c.change)
		}
	}
}

// Not even a hash of a password appears outside of a Secret.
func TestChart_passwordsStayInSecrets(t *testing.T) {
	t.Parallel()
	with := func(password string) string {
		secret := liveObject("Secret", "conclave-passwords", values{"data": values{"password": password, "root-password": password}})
		return upgrade(t, values{"auth": values{"enabled": true}}, secret).encodeWithout(t, "Secret")
	}

	if with("YQ==") != with("Yg==") {
		t.Error("another object depends on the passwords")
	}
}

// encodeWithout encodes the objects of all other kinds.
func (r *release) encodeWithout(t *testing.T, kind string) string {
	t.Helper()
	var others []values
	for _, o := range r.all {
		if o.Kind != kind {
			others = append(others, o.raw)
		}
	}
	return encode(t, others)
}

func expires(job *object) bool { return job.raw["spec"].(values)["ttlSecondsAfterFinished"] != nil }

// untrackedUsers is the users file of chart 0.4.0, with the default values.
const untrackedUsers = `version: 1
authentication: on
users:
  - {name: root, password-file: /etc/conclave-passwords/root-password, roles: [root]}
  - {name: "app", password-file: /etc/conclave-passwords/password, roles: ["app"]}
roles:
  - name: "app"
    permissions: [{access: readwrite, prefix: ""}]`

func TestChart_previousAccess(t *testing.T) {
	t.Parallel()
	tracked := string(secretsOf(t, upgrade(t, values{"auth": values{"enabled": true}}).all)["conclave-users"]["users.yaml"])
	const revokes, prunes, keeps = `"--prune-tracked=chart:"]`, `"--prune"]`, `users.yaml"]`
	const refuses = "set auth.prune"

	for name, c := range map[string]struct {
		before, tag string
		auth        values
		want        string // the end of the Job's arguments, or part of the error
	}{
		"a new prefix":                 {tracked, "", values{"prefix": "/a/"}, revokes},
		"a new user":                   {tracked, "0.10.0", values{"user": "b"}, revokes},
		"prune=auto":                   {tracked, "", values{"prefix": "/a/", "prune": "auto"}, revokes},
		"an older chart, prune=auto":   {untrackedUsers, "", values{"prefix": "/a/", "prune": "auto"}, refuses},
		"prune=false":                  {tracked, "", values{"prefix": "/a/", "prune": false}, `"--keep-extra"]`},
		"prune=false, version 0.8":     {tracked, "0.8.0", values{"prefix": "/a/", "prune": false}, keeps},
		"an older chart":               {untrackedUsers, "", values{}, revokes},
		"an older chart, a new prefix": {untrackedUsers, "", values{"prefix": "/a/"}, refuses},
		"an older chart, prune=true":   {untrackedUsers, "", values{"prefix": "/a/", "prune": true}, prunes},
	} {
		c.auth["enabled"] = true
		data := values{"users.yaml": base64.StdEncoding.EncodeToString([]byte(c.before))}
		before := liveObject("Secret", "conclave-users", values{"data": data})

		got, err := render(t, values{"auth": c.auth, "image": values{"tag": c.tag}}, before)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: no %s in:\n%s", name, c.want, got)
		}
	}
}

// A member rejects a flag together with its variable.
func TestChart_shutdownDelay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		values   values
		variable bool
	}{
		{values{}, true},
		{values{"extraArgs": []any{"--shutdown-delay=15s"}}, false},
	} {
		c.values["auth"] = values{"enabled": true}
		member := encode(t, upgrade(t, c.values).set.raw)
		if strings.Contains(member, "CONCLAVE_SHUTDOWN_DELAY") != c.variable || !strings.Contains(member, "--sni-ca-file") {
			t.Errorf("%v: %s", c.values, member)
		}
	}
}

func TestChart_schedulesProtectSnapshots(t *testing.T) {
	t.Parallel()
	const want = "save, --protect=daily.db, /backup/daily.db]"
	got, err := render(t, values{"auth": values{"enabled": true}, "backup": values{"schedules": values{"daily": "@daily"}}})
	if err != nil || !strings.Contains(got, want) {
		t.Errorf("%v; no %s in:\n%s", err, want, got)
	}
}

// Members hold the claim only while restore.from is set, because the backup Jobs may need it on another node.
func TestChart_restoreClaim(t *testing.T) {
	t.Parallel()
	for from, want := range map[string]bool{"/backup": true, "": false} {
		set := upgrade(t, values{"restore": values{"from": from, "claim": "saved"}}).set
		mounted := slices.Contains(set.pod().Containers[0].VolumeMounts, volumeMount{"conclave-restore", "/backup"})
		claimed := strings.Contains(encode(t, set.raw), `{"claimName":"saved","readOnly":true}`)
		if mounted != want || claimed != want {
			t.Errorf("restore.from=%s: mounted: %t, claimed: %t", from, mounted, claimed)
		}
	}
}
