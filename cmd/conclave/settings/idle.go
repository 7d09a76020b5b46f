package settings

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// Idle flags are flags of etcd that have no effect in conclave, such as those that tune etcd's implementation.
// They accept any value that etcd accepts, and are listed in one log line.

func idle(name string, check func(string) error) Flag {
	return Flag{Name: name, meaningless: true, set: func(_ *daemon.Config, s string) error {
		if s == "" {
			return nil
		}
		return check(s)
	}}
}

func idleText(name string) Flag { return idle(name, func(string) error { return nil }) }

// idleAs is a flag that is parsed like f, whose value is discarded.
func idleAs(f Flag) Flag {
	out := idle(f.Name, func(s string) error { return f.set(nil, s) })
	out.Boolean = f.Boolean
	out.number = f.number
	out.duration = f.duration
	return out
}

func discard[T any](*daemon.Config) *T { return new(T) }

func idleBool(name string) Flag     { return idleAs(boolFlag(name, "", discard[bool])) }
func idleCount(name string) Flag    { return idleAs(numberFlag(name, "", discard[int64])) }
func idleDuration(name string) Flag { return idleAs(durationFlag(name, "", discard[time.Duration])) }

// idleFlags are the flags of etcd 3.4 to 3.7 that are accepted, but have no effect.
var idleFlags = []Flag{
	idleBool("initial-election-tick-advance"), idleDuration("raft-read-timeout"), idleDuration("raft-write-timeout"),
	idleCount("max-snapshots"), idleCount("max-wals"),
	idleText("backend-bbolt-freelist-type"), idleDuration("backend-batch-interval"), idleCount("backend-batch-limit"),
	idleBool("memory-mlock"), idleBool("enable-v2"), idleText("experimental-enable-v2v3"),
	idleBool("unsafe-no-fsync"), idleDuration("downgrade-check-time"),
	idleText("logger"), idleText("log-package-levels"),
	idleText("v2-deprecation"),
	idleDuration("experimental-wait-cluster-ready-timeout"), idleBool("experimental-stop-grpc-service-on-defrag"), idleBool("experimental-txn-mode-write-with-shared-buffer"),
	idleCount("proxy-dial-timeout"), idleCount("proxy-failure-wait"), idleCount("proxy-read-timeout"),
	idleCount("proxy-refresh-interval"), idleCount("proxy-write-timeout"),
	idleBool("enable-distributed-tracing"), idleText("distributed-tracing-address"), idleText("distributed-tracing-service-name"),
	idleText("distributed-tracing-instance-id"), idleCount("distributed-tracing-sampling-rate"),
}

// idleGates are the feature gates of etcd that are accepted, but have no effect. AllAlpha and AllBeta do not change
// the other gates.
var idleGates = []string{
	"AllAlpha", "AllBeta", "FastLeaseKeepAlive", "LeaseCheckpoint", "LeaseCheckpointPersist",
	"PriorityRequest", "SetMemberLocalAddr", "StopGRPCServiceOnDefrag", "TxnModeWriteWithSharedBuffer",
}

// journal is the output to which etcd logs by default under systemd. There the journal also gets
// everything that a unit writes to stderr.
const journal = "systemd/journal"

// logOutputs makes --log-outputs treat systemd/journal as stderr.
func logOutputs(f Flag) Flag {
	set := f.set
	f.set = func(c *daemon.Config, s string) error { return set(c, strings.ReplaceAll(s, journal, "stderr")) }
	return f
}

// idleParts returns the entries of a list that change nothing. It leaves out the gates of lease
// checkpoints, because those are always on.
func idleParts(flag, list string) []string {
	var out []string
	for part := range strings.SplitSeq(list, ",") {
		part = strings.TrimSpace(part)
		gate, _, _ := strings.Cut(part, "=")
		idleGate := slices.Contains(idleGates, strings.TrimSpace(gate)) && !strings.HasPrefix(gate, "LeaseCheckpoint")
		if (flag == "log-outputs" && part == journal) || (flag == "feature-gates" && idleGate) {
			out = append(out, flag+"="+part)
		}
	}
	return out
}
