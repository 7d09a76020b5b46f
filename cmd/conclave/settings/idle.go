package settings

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// Idle flags are flags of etcd that have no effect in conclave, such as those that tune etcd's implementation.
// They accept any value that etcd accepts, and are listed in one log line.

func noopFlag(name string, check func(string) error) Flag {
	return Flag{Name: name, noop: true, set: func(_ *daemon.Config, s string) error {
		if s == "" {
			return nil
		}
		return check(s)
	}}
}

func noopText(name string) Flag { return noopFlag(name, func(string) error { return nil }) }

// noopAs is a flag that is parsed like f, whose value is discarded.
func noopAs(f Flag) Flag {
	out := noopFlag(f.Name, func(s string) error { return f.set(nil, s) })
	out.Boolean = f.Boolean
	out.number = f.number
	out.duration = f.duration
	return out
}

func discard[T any](*daemon.Config) *T { return new(T) }

func noopBool(name string) Flag     { return noopAs(boolFlag(name, "", discard[bool])) }
func noopCount(name string) Flag    { return noopAs(numberFlag(name, "", discard[int64])) }
func noopDuration(name string) Flag { return noopAs(durationFlag(name, "", discard[time.Duration])) }

// noopFlags are the flags of etcd 3.4 to 3.7 that are accepted, but have no effect.
var noopFlags = []Flag{
	noopBool("initial-election-tick-advance"), noopDuration("raft-read-timeout"), noopDuration("raft-write-timeout"),
	noopCount("max-snapshots"), noopCount("max-wals"),
	noopText("backend-bbolt-freelist-type"), noopDuration("backend-batch-interval"), noopCount("backend-batch-limit"),
	noopBool("memory-mlock"), noopBool("enable-v2"), noopText("experimental-enable-v2v3"),
	noopBool("unsafe-no-fsync"), noopDuration("downgrade-check-time"),
	noopText("logger"), noopText("log-package-levels"),
	noopText("v2-deprecation"),
	noopDuration("experimental-wait-cluster-ready-timeout"), noopBool("experimental-stop-grpc-service-on-defrag"), noopBool("experimental-txn-mode-write-with-shared-buffer"),
	noopCount("proxy-dial-timeout"), noopCount("proxy-failure-wait"), noopCount("proxy-read-timeout"),
	noopCount("proxy-refresh-interval"), noopCount("proxy-write-timeout"),
	noopBool("enable-distributed-tracing"), noopText("distributed-tracing-address"), noopText("distributed-tracing-service-name"),
	noopText("distributed-tracing-instance-id"), noopCount("distributed-tracing-sampling-rate"),
}

// noopGates are the feature gates of etcd that are accepted, but have no effect. AllAlpha and AllBeta do not change
// the other gates.
var noopGates = []string{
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

// noopEntries returns the entries of a list that change nothing. It leaves out the gates of lease
// checkpoints, because those are always on.
func noopEntries(flag, list string) []string {
	var out []string
	for part := range strings.SplitSeq(list, ",") {
		part = strings.TrimSpace(part)
		gate, _, _ := strings.Cut(part, "=")
		idleGate := slices.Contains(noopGates, strings.TrimSpace(gate)) && !strings.HasPrefix(gate, "LeaseCheckpoint")
		if (flag == "log-outputs" && part == journal) || (flag == "feature-gates" && idleGate) {
			out = append(out, flag+"="+part)
		}
	}
	return out
}
