package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// etcdLines has the flags of etcd 3.7 with typical values, then the removed flags of 3.4 to 3.6. Text after !
// is the expected error. Flags that depend on each other share a line.
const etcdLines = `
name=m1
data-dir=/var/lib/etcd
wal-dir=/var/lib/etcd-wal
snapshot-count=5000
heartbeat-interval=200
election-timeout=2000
initial-election-tick-advance=false
listen-peer-urls=http://0.0.0.0:2380
listen-client-urls=http://0.0.0.0:2379,http://127.0.0.1:4001 advertise-client-urls=http://10.0.0.1:2379
listen-client-http-urls=http://127.0.0.1:2382
max-snapshots=0
max-wals=10
memory-mlock=false
memory-mlock=true
quota-backend-bytes=8589934592
backend-bbolt-freelist-type=array
backend-batch-interval=10ms
backend-batch-limit=1000
max-txn-ops=1024
max-request-bytes=33554432
max-concurrent-streams=1000
grpc-keepalive-min-time=10s
grpc-keepalive-interval=1h
grpc-keepalive-timeout=10s
socket-reuse-port=true
socket-reuse-address=true
enable-grpc-gateway=false
raft-read-timeout=30s
raft-write-timeout=30s
feature-gates=InitialCorruptCheck=true,CompactHashCheck=true
feature-gates=FastLeaseKeepAlive=false,StopGRPCServiceOnDefrag=true
feature-gates=AllAlpha=false,AllBeta=true,LeaseCheckpoint=true,LeaseCheckpointPersist=true,PriorityRequest=true,TxnModeWriteWithSharedBuffer=false
feature-gates=SetMemberLocalAddr=false
feature-gates=SetMemberLocalAddr=true
initial-advertise-peer-urls=http://10.0.0.1:2380
initial-cluster=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380
initial-cluster-state=existing
initial-cluster-token=tkn
advertise-client-urls=http://10.0.0.1:2379
discovery-srv=example.com
discovery-srv-name=blue discovery-srv=example.com
discovery-fallback=exit
strict-reconfig-check=false
pre-vote=true
auto-compaction-retention=5m
auto-compaction-retention=10000 auto-compaction-mode=revision
auto-compaction-mode=periodic
v2-deprecation=not-yet
v2-deprecation=write-only
v2-deprecation=write-only-skip-check
v2-deprecation=write-only-drop-data
v2-deprecation=gone
cert-file=FILE key-file=FILE
key-file=FILE cert-file=FILE
client-cert-auth=true trusted-ca-file=FILE cert-file=FILE key-file=FILE
client-cert-file=FILE client-key-file=FILE cert-file=FILE key-file=FILE
client-key-file=FILE client-cert-file=FILE cert-file=FILE key-file=FILE
client-crl-file=FILE trusted-ca-file=FILE cert-file=FILE key-file=FILE
client-cert-allowed-hostname=a.example trusted-ca-file=FILE cert-file=FILE key-file=FILE
trusted-ca-file=FILE cert-file=FILE key-file=FILE
auto-tls=false
peer-cert-file=FILE peer-key-file=FILE
peer-key-file=FILE peer-cert-file=FILE
peer-client-cert-auth=true peer-trusted-ca-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-client-cert-file=FILE peer-client-key-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-client-key-file=FILE peer-client-cert-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-trusted-ca-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-cert-allowed-cn=member peer-trusted-ca-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-cert-allowed-hostname=a.example peer-trusted-ca-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-crl-file=FILE peer-trusted-ca-file=FILE peer-cert-file=FILE peer-key-file=FILE
peer-auto-tls=false
self-signed-cert-validity=1
cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
cors=*
cors=https://a.example
host-whitelist=*
host-whitelist=localhost,10.0.0.1
tls-min-version=TLS1.3
tls-max-version=TLS1.3
auth-token=simple
bcrypt-cost=4
auth-token-ttl=600
enable-pprof=true
metrics=extensive
listen-metrics-urls=http://0.0.0.0:2381
logger=zap
log-outputs=stdout
log-outputs=default
log-outputs=systemd/journal
log-level=warn
log-format=console
enable-log-rotation=true log-outputs=/var/log/etcd.log
log-rotation-config-json={"maxsize":100,"maxage":0,"maxbackups":0,"localtime":false,"compress":false}
warning-unary-request-duration=1s
enable-distributed-tracing=true
distributed-tracing-address=otel.example:4317
distributed-tracing-service-name=etcd-1
distributed-tracing-instance-id=a1
distributed-tracing-sampling-rate=1000000
corrupt-check-time=4h
compact-hash-check-time=5m
compaction-batch-limit=2000
compaction-sleep-interval=20ms
peer-skip-client-san-verification=true
watch-progress-notify-interval=5s
warning-apply-duration=500ms
bootstrap-defrag-threshold-megabytes=100
max-learners=2
downgrade-check-time=1m
snapshot-catchup-entries=10000
force-new-cluster=false
force-new-cluster=true
unsafe-no-fsync=true
enable-v2=false
enable-v2=true
experimental-enable-v2v3=/v2
proxy=off
proxy=on !members
proxy-failure-wait=5000
proxy-refresh-interval=30000
proxy-dial-timeout=1000
proxy-write-timeout=5000
proxy-read-timeout=0
log-package-levels=etcdserver=DEBUG
experimental-backend-bbolt-freelist-type=array
experimental-bootstrap-defrag-threshold-megabytes=100
experimental-compact-hash-check-enabled=true
experimental-compact-hash-check-time=1m
experimental-compaction-batch-limit=1000
experimental-compaction-sleep-interval=10ms
experimental-corrupt-check-time=240m
experimental-distributed-tracing-address=localhost:4317
experimental-distributed-tracing-service-name=etcd
experimental-distributed-tracing-instance-id=a
experimental-distributed-tracing-sampling-rate=10
experimental-downgrade-check-time=5s
experimental-enable-distributed-tracing=true
experimental-enable-lease-checkpoint=true
experimental-enable-lease-checkpoint-persist=true
experimental-initial-corrupt-check=true
experimental-max-learners=2
experimental-memory-mlock=false
experimental-peer-skip-client-san-verification=true
experimental-set-member-localaddr=false
experimental-set-member-localaddr=true
experimental-snapshot-catchup-entries=5000
experimental-stop-grpc-service-on-defrag=true
experimental-txn-mode-write-with-shared-buffer=false
experimental-warning-apply-duration=100ms
experimental-wait-cluster-ready-timeout=5s
experimental-warning-unary-request-duration=300ms
experimental-watch-progress-notify-interval=5s`

// etcd's command lines start a member, and one line names the flags that have no effect here.
func TestServerFlags_linesOfEtcd(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for line := range strings.SplitSeq(strings.TrimSpace(etcdLines), "\n") {
		line, refusal, refused := strings.Cut(line, " !")
		var flags []Given
		for arg := range strings.FieldsSeq(strings.ReplaceAll(line, "FILE", file)) {
			name, value, _ := strings.Cut(arg, "=")
			flags = append(flags, Given{Name: name, Value: value})
		}

		s, err := New(flags, nil)
		if err == nil {
			err = s.Config.Validate()
		}
		switch {
		case refused && (err == nil || !strings.Contains(err.Error(), refusal)):
			t.Errorf("--%s: %v, want a refusal with %q", line, err, refusal)
		case !refused && err != nil:
			t.Errorf("--%s: %v", line, err)
		case !refused && len(s.Warnings) > 1:
			t.Errorf("--%s causes too many warnings: %q", line, s.Warnings)
		}
	}
}

// One warning lists all flags and feature gates that have no effect.
func TestServerSettings_oneWarningForNoopFlags(t *testing.T) {
	t.Parallel()
	s, err := New([]Given{
		{Name: "v2-deprecation", Value: "gone"}, {Name: "unsafe-no-fsync", Value: "true"}, {Name: "log-outputs", Value: "systemd/journal"},
		{Name: "feature-gates", Value: "CompactHashCheck=true,FastLeaseKeepAlive=false, StopGRPCServiceOnDefrag=true"},
	}, []string{"ETCD_MAX_WALS=5"})
	if err != nil {
		t.Fatal(err)
	}
	want := "these etcd settings have no effect in conclave: --feature-gates=FastLeaseKeepAlive=false, --feature-gates=StopGRPCServiceOnDefrag=true, " +
		"--log-outputs=systemd/journal, --max-wals, --unsafe-no-fsync, --v2-deprecation"
	if len(s.Warnings) != 1 || s.Warnings[0] != want {
		t.Errorf("got %q\nwant %q", s.Warnings, want)
	}
	if got := strings.Join(s.Config.LogOutputs, ","); got != "stderr" {
		t.Errorf("the log goes to %s", got)
	}
}

// Durations in nanoseconds, as in etcd's files, are also accepted for settings that have no effect.
func TestServerFile_noopDurations(t *testing.T) {
	t.Parallel()
	s, err := fromFile(t, "raft-read-timeout: 5000000000\nbackend-batch-interval: 100000000\nunsafe-no-fsync: no\nforce-new-cluster: no\nbackend-batch-limit: 10_000\n")
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Warnings) != 2 { // one says which file it is
		t.Errorf("got %q", s.Warnings)
	}
}
