package engines

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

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
func TestReplace_kubespray(t *testing.T) {
	const (
		env     = "set -a; " + kubesprayEnv + "\n"
		healthy = env + "etcdctl endpoint --cluster status; etcdctl endpoint --cluster health"
		folder  = "etcd-v" + version.EtcdServer + "-linux-" + runtime.GOARCH
		archive = "conclave_" + version.Conclave + "_" + folder + ".tar.gz"
	)

	h := hosts.Start(t, hosts.Options{Name: "etcd1"})
	copyEtcd(t, h, "/usr/local/bin")
	h.Run(selfSigned)
	h.Daemon("etcd", env+"[ -d data ] || ETCD_INITIAL_CLUSTER_STATE=new; echo $$ >pid; exec etcd")
	h.Until(timeout, healthy)
	h.Run(env + "etcdctl put k v")

	h.Run("cd /dist; grep -F " + archive + " SHA256SUMS | sha256sum --check --strict")
	h.Run(fmt.Sprintf("tar -xzf /dist/%s; install -m 755 %s/{etcd,etcdctl,etcdutl} /usr/local/bin", archive, folder))
	// kubespray restarts etcd at every run unless this has etcd_version.
	expect(t, h, env+"etcd --version | sed -n 1p", "etcd Version: "+version.EtcdServer)
	minor := version.EtcdServer[:strings.LastIndex(version.EtcdServer, ".")+1]
	for _, name := range []string{"etcdctl", "etcdutl"} {
		if out := h.Run(env + name + " version"); !strings.HasPrefix(out, name+" version: "+minor) {
			t.Errorf("%s version printed\n%s", name, out)
		}
	}

	// The handler takes a backup with the new etcdctl, and then restarts etcd.
	h.Run(env + "etcdctl snapshot save before.db; kill $(cat pid)")
	h.Until(timeout, "test -d data/member.etcd; "+healthy)
	h.Run("curl --silent --fail --cacert crt --cert crt --key key https://127.0.0.1:2379/health")
	h.Run(env + "etcdctl member list | grep -w 127.0.0.1; etcdctl snapshot save after.db")
	expect(t, h, env+"etcdctl get k", "k\nv")
}
