package deploy

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Only a new installation of a recent image gets autopilot without asking for it.
func TestChart_autopilot(t *testing.T) {
	t.Parallel()
	tag := func(tag string) values { return values{"image": values{"tag": tag}} }
	check := func(name string, v values, want bool, now ...*object) *object {
		server := httptest.NewServer(existing(now))
		defer server.Close()
		text, err := helm(t, server.URL, v, "template", "conclave", chartDir, fmt.Sprint("--is-upgrade=", now != nil), "--dry-run=server", "--disable-openapi-validation")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		r := decode(t, "conclave", text)
		if args := r.set.pod().Containers[0].Args; slices.Contains(args, "--autopilot") != want {
			t.Errorf("%s: autopilot should be %t: %v", name, want, args)
		}
		return r.config
	}
	on := check("an installation", nil, true)
	off := check("an installation of an old image", tag("v0.2.0-rc1"), false)
	check("an installation of an unknown image", tag("latest"), false)
	check("an upgrade without autopilot", nil, false, off)
	check("an upgrade with autopilot", tag("latest"), true, on)
	check("a downgrade", tag("0.2.0"), false, on)
	check("an opt-out", values{"autopilot": false}, false, on)
	if _, err := render(t, values{"autopilot": true, "image": values{"tag": "0.2.0"}}); err == nil || !strings.Contains(err.Error(), "does not support it") {
		t.Errorf("autopilot with an old image: %v", err)
	}
}

var oldChart = flag.String("old-chart", "", "directory of a released chart, from which TestKubernetesRoot_optIn upgrades")

// A release without autopilot stays so until the user opts in. It is then reinstalled over its
// volumes, loses a node for a while, and is restored after the loss of all volumes.
func TestKubernetesRoot_optIn(t *testing.T) {
	c := startControl(t)
	from, args := chartDir, []string{"--set=autopilot=false"}
	if *oldChart != "" {
		from, args = *oldChart, nil
	}
	chart := c.install(from, args...)
	ids := c.awaitMembers(3)
	c.write("backups.yaml", `
backup: {to: /backups/conclave}
extraVolumes: [{name: backups, emptyDir: {}}]
extraVolumeMounts: [{name: backups, mountPath: /backups}]
`)
	step := func(autopilot bool, verb string, args ...string) {
		t.Helper()
		out, err := c.try("helm", append([]string{verb, "conclave", chart, "--values=backups.yaml", "--wait", "--timeout=5m"}, args...)...)
		if err != nil || strings.Contains(out, "Autopilot is on") != autopilot {
			t.Fatalf("helm %s %v: %v\n%s", verb, args, err, out)
		}
		c.use("kubectl", "rollout", "status", "statefulset/conclave")
	}
	unchanged := func() {
		t.Helper()
		if now := c.awaitMembers(3); !maps.Equal(now, ids) {
			t.Errorf("the members were %v, and are %v", ids, now)
		}
	}
	step(false, "upgrade", "--reuse-values")
	step(false, "upgrade", "--reset-values")
	step(true, "upgrade", "--reuse-values", "--set=autopilot=true")
	step(true, "upgrade", "--reset-values")
	unchanged()
	c.uninstall()
	step(true, "install", "--set=extraArgs={--replace-dead-after=15s}")
	unchanged()

	c.unscheduled = "conclave-2"
	c.use("kubectl", "delete", "pod", c.unscheduled)
	c.until("the removal of a member without a node", func() error {
		if list := c.client("conclave-0", "member list"); strings.Contains(list, c.unscheduled) {
			return errors.New(list)
		}
		return nil
	})
	c.unscheduled = ""
	c.awaitMembers(3)

	c.client("conclave-0", "snapshot take")
	c.uninstall()
	c.use("kubectl", "delete", "pvc", "--all")
	for from := range ids { // the pods have no shared storage
		for to := range ids {
			if from != to {
				must(t, "cp", "-au", filepath.Join(c.dir, from, "backups"), filepath.Join(c.dir, to))
			}
		}
	}
	step(true, "install", "--set=restore.from=/backups/conclave,restore.cas=keep")
	c.loseVolume("conclave-0") // it rejoins, and does not restore again
}

// Autopilot works with the user's own certificates.
func TestPodsRoot_ownCertificates(t *testing.T) {
	k := newKubelet(t)
	names := "DNS:conclave-0.%[1]s,DNS:conclave-1.%[1]s,DNS:conclave-2.%[1]s"
	must(t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=member", "-keyout", filepath.Join(k.dir, "key"), "-out", filepath.Join(k.dir, "cert"),
		"-addext", "subjectAltName="+fmt.Sprintf(names, "conclave-peers.default.svc.cluster.local"))
	k.secrets["conclave"] = map[string][]byte{}
	for _, name := range []string{"cert", "key"} {
		text, err := os.ReadFile(filepath.Join(k.dir, name))
		k.check(err)
		k.secrets["conclave"][name] = text
	}
	args := []any{"--cluster-secret-file=", "--server-cert-hosts="}
	for _, port := range []string{"--", "--peer-"} {
		args = append(args, port+"cert-file=/etc/conclave/cert", port+"key-file=/etc/conclave/key", port+"trusted-ca-file=/etc/conclave/cert")
	}
	r := upgrade(t, values{"autopilot": true, "extraArgs": args})
	k.dns.services = r.services
	pods := []*pod{k.start(r, 0), k.start(r, 1), k.start(r, 2)}
	k.await(r, pods...)
	pods[1].delete()
	k.check(os.RemoveAll(filepath.Join(pods[1].root, "var/lib/conclave")))
	k.await(r, k.start(r, 1))
}
