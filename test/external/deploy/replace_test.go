package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"

	"github.com/conclave-kv/conclave/test/testproc"
)

// etcdServices are written for etcd's image: with flags, with a path and no data directory, and with
// variables alone.
const etcdServices = `name: etcd
services:
  flags:
    image: gcr.io/etcd-development/etcd:v3.7.1
    command: etcd --advertise-client-urls=http://127.0.0.1:2379 --listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    volumes: ["flags:/etcd"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health]}
  path:
    image: gcr.io/etcd-development/etcd:v3.7.1
    command: [/usr/local/bin/etcd, -name, s1]
    volumes: ["path:/var/lib/etcd"]
    healthcheck: {test: [CMD, /usr/local/bin/etcdctl, endpoint, health]}
  variables:
    image: gcr.io/etcd-development/etcd:v3.7.1
    environment: {ETCD_DATA_DIR: /var/etcd/data, ETCD_AUTO_COMPACTION_MODE: revision, ETCD_AUTO_COMPACTION_RETENTION: "1000"}
    volumes: ["variables:/var/etcd"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health]}
volumes: {flags: {}, path: {}, variables: {}}
`

// A service keeps its volume's keys when only its image changes.
func TestComposeRoot_replacesEtcd(t *testing.T) {
	k := newKubelet(t)
	file := filepath.Join(k.dir, "compose.yaml")
	k.check(os.WriteFile(file, []byte(etcdServices), 0o644))
	options, err := cli.NewProjectOptions([]string{file})
	k.check(err)
	project, err := options.LoadProject(t.Context())
	k.check(err)
	for name, service := range project.Services {
		s := settings{entrypoint: service.Entrypoint, args: service.Command, mounts: map[string]string{service.Volumes[0].Target: t.TempDir()}}
		s.space, _ = k.net.join(t, name)
		for key, value := range service.Environment {
			s.env = append(s.env, key+"="+*value)
		}
		want := ""
		for n, i := range []image{k.realEtcd(), k.etcdImage(), k.etcdImage()} {
			c, key := k.runc(i, s), fmt.Sprint("k", n)
			c.await(service.HealthCheck.Test[1:]...)
			c.await("etcdctl", "put", key, "v")
			want += key + "\nv\n"
			if out := c.await("etcdctl", "get", "--prefix", "k"); out != want {
				t.Errorf("the service %s has %q, want %q", name, out, want)
			}
			c.stop()
		}
	}
}

// Talos runs a fixed path as user 60 without capabilities, and ignores the tag. Once there is data, it
// passes no --initial-* flags (internal/app/machined/pkg/system/services/etcd.go).
func TestImageRoot_talosCommand(t *testing.T) {
	k := newKubelet(t)
	data, pki := t.TempDir(), t.TempDir()
	testproc.Run(t, pki, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=node",
		"-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "crt")
	must(t, "sh", "-c", `chmod 400 "$1"/* && chmod 700 "$0" "$1" && chown -R 60:60 "$0" "$1"`, data, pki)
	const crt, key = "/system/secrets/etcd/crt", "/system/secrets/etcd/key"
	s := settings{user: &identity{user: 60, group: 60}, mounts: map[string]string{"/var/lib/etcd": data, filepath.Dir(crt): pki}}
	s.space, _ = k.net.join(t, "talos")
	s.entrypoint = strings.Fields(`/usr/local/bin/etcd --name=node --data-dir=/var/lib/etcd --auto-tls=false --peer-auto-tls=false
		--listen-peer-urls=https://0.0.0.0:2380 --listen-client-urls=https://0.0.0.0:2379 --listen-client-http-urls=https://0.0.0.0:2383
		--advertise-client-urls=https://127.0.0.1:2379 --client-cert-auth=true --peer-client-cert-auth=true --tls-min-version=TLS1.3
		--feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true --watch-progress-notify-interval=5s`)
	for _, prefix := range []string{"--", "--peer-"} {
		s.entrypoint = append(s.entrypoint, prefix+"cert-file="+crt, prefix+"key-file="+key, prefix+"trusted-ca-file="+crt)
	}
	s.args = []string{"--initial-cluster-state=new", "--initial-cluster=node=https://127.0.0.1:2380", "--initial-advertise-peer-urls=https://127.0.0.1:2380"}
	etcdctl := []string{"etcdctl", "--endpoints=https://127.0.0.1:2379", "--cacert=" + crt, "--cert=" + crt, "--key=" + key}
	c := k.runc(k.realEtcd(), s)
	c.await(append(etcdctl, "put", "k", "v")...)
	c.stop()
	s.args = nil
	c = k.runc(k.etcdImage(), s)
	if out := c.await(append(etcdctl, "get", "k")...); out != "k\nv\n" {
		t.Errorf("after the swap, get printed %q", out)
	}
	c.stop()
}

// kubesprayEnv has the variables of kubespray's roles/etcd/templates/etcd.env.j2, for a host that has data.
const kubesprayEnv = `ETCD_NAME=etcd1 ETCD_DATA_DIR=data ETCD_PROXY=off ETCD_METRICS=basic ETCD_ENABLE_V2=true
	ETCD_ADVERTISE_CLIENT_URLS=https://127.0.0.1:2379 ETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:2379
	ETCD_INITIAL_ADVERTISE_PEER_URLS=https://127.0.0.1:2380 ETCD_LISTEN_PEER_URLS=https://127.0.0.1:2380
	ETCD_INITIAL_CLUSTER=etcd1=https://127.0.0.1:2380 ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd ETCD_INITIAL_CLUSTER_STATE=existing
	ETCD_ELECTION_TIMEOUT=5000 ETCD_HEARTBEAT_INTERVAL=250 ETCD_AUTO_COMPACTION_RETENTION=8 ETCD_SNAPSHOT_COUNT=100000
	ETCD_QUOTA_BACKEND_BYTES=2147483648 ETCD_MAX_REQUEST_BYTES=1572864 ETCD_LOG_LEVEL=info ETCD_MAX_SNAPSHOTS=5 ETCD_MAX_WALS=5
	ETCD_TRUSTED_CA_FILE=crt ETCD_CERT_FILE=crt ETCD_KEY_FILE=key ETCD_CLIENT_CERT_AUTH=true
	ETCD_PEER_TRUSTED_CA_FILE=crt ETCD_PEER_CERT_FILE=crt ETCD_PEER_KEY_FILE=key ETCD_PEER_CLIENT_CERT_AUTH=True
	ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True
	ETCDCTL_API=3 ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=crt ETCDCTL_CERT=crt ETCDCTL_KEY=key`

// The archive passes the steps of kubespray's roles download, etcd and etcdctl_etcdutl, on a host with etcd's data.
func TestArchiveRoot_kubespray(t *testing.T) {
	k := newKubelet(t)
	archive, err := releaseFile("conclave_*_etcd-v*-linux-" + runtime.GOARCH + ".tar.gz")
	k.check(err)
	version := regexp.MustCompile(`_etcd-v(.*)-linux-`).FindStringSubmatch(filepath.Base(archive))[1] // etcd_version
	shell := func(script string) []string {
		return append(append([]string{"ip", "netns", "exec", k.net.hub, "env"}, strings.Fields(kubesprayEnv)...), "bash", "-e", "-o", "pipefail", "-c", script)
	}
	run := func(script string) string { t.Helper(); return testproc.Run(t, k.dir, shell(script)...) }
	start := func(script string) *testproc.Program {
		t.Helper()
		p := testproc.Launch(t, "etcd", k.dir, shell(script)...)
		p.Await(patience, "to be healthy", func() error {
			_, err := testproc.Try(k.dir, "", shell(`bin/etcdctl endpoint --cluster status && bin/etcdctl endpoint --cluster health`)...)
			return err
		})
		return p
	}
	run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=etcd1 -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt`)
	run(fmt.Sprintf(`mkdir bin releases; cp %q %q bin`, testproc.Tool(t, "etcd"), testproc.Tool(t, "etcdctl")))
	etcd := start(`ETCD_INITIAL_CLUSTER_STATE=new exec bin/etcd`)
	run(`bin/etcdctl put k v`)

	run(fmt.Sprintf(`(cd %q && grep -F %q SHA256SUMS | sha256sum --check --strict)`, filepath.Dir(archive), filepath.Base(archive)))
	run(fmt.Sprintf(`tar -C releases -xzf %q; install -m 755 releases/etcd-v%s-linux-%s/{etcd,etcdctl,etcdutl} bin; rm -r releases`, archive, version, runtime.GOARCH))
	// kubespray restarts etcd at every run unless this has etcd_version.
	if out := run(`bin/etcd --version`); !strings.HasPrefix(out, "etcd Version: "+version+"\n") {
		t.Errorf("etcd --version printed\n%s", out)
	}
	for _, name := range []string{"etcdctl", "etcdutl"} {
		if out := run("bin/" + name + " version"); !strings.HasPrefix(out, name+" version: "+version[:strings.LastIndex(version, ".")+1]) {
			t.Errorf("%s version printed\n%s", name, out)
		}
	}
	run(`bin/etcdctl snapshot save before.db`) // the handler takes a backup with the new etcdctl, and then restarts etcd
	etcd.Stop()
	etcd = start(`exec bin/etcd`)
	run(`curl --silent --fail --noproxy '*' --cacert crt --cert crt --key key https://127.0.0.1:2379/health`)
	run(`bin/etcdctl member list | grep -w 127.0.0.1; bin/etcdctl snapshot save after.db; test -d data/member.etcd`)
	if out := run(`bin/etcdctl get k`); out != "k\nv\n" {
		t.Errorf("after the swap, get printed %q", out)
	}
	etcd.Stop()
}
