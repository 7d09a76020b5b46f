package engines

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

// realEtcd has etcd's own programs, with the paths and the command of etcd's image.
const realEtcd = "localhost/etcd:real"

// startDockerWithEtcd returns a host that has the images etcdImage and realEtcd.
func startDockerWithEtcd(t *testing.T) *hosts.Host {
	t.Helper()
	h := startDocker(t)
	h.Run("docker load -i /dist/" + archives[etcdImage])
	copyEtcd(t, h, "/root/image/usr/local/bin")
	h.Run(`for library in $(ldd image/usr/local/bin/etcd | grep -o '/[^ ]*'); do cp --parents $library image; done
		tar -C image -c . | docker import -c 'CMD ["/usr/local/bin/etcd"]' -c 'WORKDIR /var/lib/etcd' - ` + realEtcd)
	return h
}

// etcdServices are written for etcd's image: with flags, with a path and no data directory, and with variables alone.
const etcdServices = `name: etcd
services:
  flags:
    image: IMAGE
    command: etcd --advertise-client-urls=http://127.0.0.1:2379 --listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    volumes: ["flags:/etcd"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 5s, retries: 40}
  path:
    image: IMAGE
    command: [/usr/local/bin/etcd, -name, s1]
    volumes: ["path:/var/lib/etcd"]
    healthcheck: {test: [CMD, /usr/local/bin/etcdctl, endpoint, health], interval: 5s, retries: 40}
  variables:
    image: IMAGE
    environment: {ETCD_DATA_DIR: /var/etcd/data, ETCD_AUTO_COMPACTION_MODE: revision, ETCD_AUTO_COMPACTION_RETENTION: "1000"}
    volumes: ["variables:/var/etcd"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 5s, retries: 40}
volumes: {flags: {}, path: {}, variables: {}}
`

// A service keeps its volume's keys when only its image changes.
func TestReplace_compose(t *testing.T) {
	h := startDockerWithEtcd(t)
	var keys []string
	for n, image := range []string{realEtcd, etcdImage, etcdImage} {
		h.WriteFile("compose.yaml", strings.ReplaceAll(etcdServices, "IMAGE", image))
		h.Run("docker compose up --wait")

		keys = append(keys, fmt.Sprint("k", n))
		for _, service := range []string{"flags", "path", "variables"} {
			etcdctl := "docker compose exec " + service + " etcdctl "
			h.Run(etcdctl + "put " + keys[n] + " v")
			expect(t, h, etcdctl+"get --prefix k", strings.Join(keys, "\nv\n")+"\nv")
		}

		if image == realEtcd {
			for container, flags := range map[string]string{"etcd-path-1": "-name s1", "etcd-variables-1": ""} {
				h.Until(timeout, docBlock(t, "docs/replace-etcd.md", "docker run", "CONTAINER", container, "FLAGS", flags))
			}
		}

		h.Run("docker compose stop --timeout 60")
		expect(t, h, "docker wait $(docker compose ps --all --quiet)", "0\n0\n0")
	}
}

// The documented settings work on a new volume, wherever it is mounted. Without them, a member refuses to bypass it.
func TestReplace_bitnami(t *testing.T) {
	h := startDocker(t)
	h.Run("docker load -i /dist/" + archives[etcdImage])
	settings := strings.ReplaceAll(docBlock(t, "docs/replace-etcd.md", "ETCD_DATA_DIR: /bitnami"), "\n", "\n    ")
	const withoutSettings = " --env ALLOW_NONE_AUTHENTICATION=yes " + etcdImage

	for _, path := range []string{"/bitnami", "/bitnami/etcd", "/bitnami/etcd/data"} {
		h.WriteFile("compose.yaml", fmt.Sprintf(`volumes: {data: {}}
services:
  etcd:
    image: %s
    volumes: ["data:%s"]
    %s`, etcdImage, path, settings))
		h.Run("docker compose up --detach")
		h.Until(timeout, "docker compose exec etcd etcdctl put k v")
		h.Run("docker compose up --detach --force-recreate")
		h.Until(timeout, "docker compose exec etcd etcdctl get k | grep -x v")
		h.Run("docker compose down --volumes")

		_, err := h.Try("timeout 60 docker run --rm --volume " + path + withoutSettings)
		if !strings.Contains(fmt.Sprint(err), "set ETCD_DATA_DIR") {
			t.Errorf("with a volume at %s and no data directory: %v", path, err)
		}
	}

	h.Run("docker run --detach --name member" + withoutSettings)
	h.Until(timeout, "docker exec member etcdctl put k v")
}

// Talos runs a fixed path as user 60 without capabilities, and ignores the tag. Once there is data, it
// passes no --initial-* flags (internal/app/machined/pkg/system/services/etcd.go).
func TestReplace_talosCommand(t *testing.T) {
	const (
		run = `docker run --detach --name member --user 60:60 --cap-drop ALL \
			--volume /root/data:/var/lib/etcd --volume /root/pki:/pki `
		command = ` /usr/local/bin/etcd --name=node --data-dir=/var/lib/etcd --auto-tls=false --peer-auto-tls=false \
			--listen-peer-urls=https://0.0.0.0:2380 --listen-client-urls=https://0.0.0.0:2379 \
			--listen-client-http-urls=https://0.0.0.0:2383 --advertise-client-urls=https://127.0.0.1:2379 \
			--{,peer-}{client-cert-auth=true,cert-file=/pki/crt,key-file=/pki/key,trusted-ca-file=/pki/crt} \
			--feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true \
			--tls-min-version=TLS1.3 --watch-progress-notify-interval=5s`
		initial = ` --initial-cluster-state=new --initial-cluster=node=https://127.0.0.1:2380 \
			--initial-advertise-peer-urls=https://127.0.0.1:2380`
		etcdctl = "docker exec member etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/pki/crt --cert=/pki/crt --key=/pki/key "
	)

	h := startDockerWithEtcd(t)
	h.Run(selfSigned + "; install -d -m 700 -o 60 -g 60 data pki; install -m 400 -o 60 -g 60 key crt pki")
	h.Run(run + realEtcd + command + initial)
	h.Until(timeout, etcdctl+"put k v")
	removeMember(t, h)

	h.Run(run + etcdImage + command)
	h.Until(timeout, etcdctl+"get k | grep -x v")
	removeMember(t, h)
}
