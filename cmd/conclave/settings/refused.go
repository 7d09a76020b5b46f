package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/version"
)

// unsupportedFlag is an etcd flag that conclave does not support. A value that disables the feature is accepted with
// a warning, so that files which list etcd's defaults work. Any other value is rejected, because a host that was
// meant to be a proxy would become a member.
type unsupportedFlag struct {
	name   string
	accept []string // values that disable the feature; "" is always accepted
	hint   string   // the remedy, for the error message
}

// flag returns a Flag whose setter rejects the unsupported values.
func (r unsupportedFlag) flag() Flag {
	return Flag{Name: r.name, noop: true, set: func(_ *daemon.Config, s string) error {
		if s == "" || slices.Contains(r.accept, s) {
			return nil
		}
		return &unsupportedError{fmt.Sprintf("--%s=%s is not supported by conclave %s: %s", r.name, s, version.Conclave, cmp.Or(r.hint, "remove it"))}
	}}
}

// noopWarning returns a single warning for all flags that were accepted but have no effect.
func noopWarning(names []string) string {
	slices.Sort(names)
	return "these etcd settings have no effect in conclave: --" + strings.Join(slices.Compact(names), ", --")
}

// unsupportedError is an error that already names the flag.
type unsupportedError struct{ text string }

func (e *unsupportedError) Error() string { return e.text }

// ignoredFlags are the flags etcd accepts and ignores.
var ignoredFlags = []string{
	"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
	"max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout",
	"retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir",
}

// unsupportedFlags are the flags of etcd 3.4 to 3.7 that are neither in Flags nor in noopFlags.
var unsupportedFlags = []unsupportedFlag{
	{name: "proxy", accept: []string{"off"}, hint: "proxy mode is not available, as in etcd 3.6; configure clients with the endpoints of all members"},
	{name: "discovery-fallback", accept: []string{"exit"}, hint: "there is no proxy mode to fall back to, as in etcd 3.7; remove the flag"},
}

// experimentalPrefix began the names of flags that etcd 3.7 has without it.
const experimentalPrefix = "experimental-"

// experimentalFlags are the flags of etcd 3.4 to 3.6 whose "experimental-" form is only an alias. They are listed
// without the prefix.
var experimentalFlags = []string{
	"backend-bbolt-freelist-type", "bootstrap-defrag-threshold-megabytes", "compact-hash-check-time", "compaction-batch-limit", "compaction-sleep-interval",
	"corrupt-check-time", "distributed-tracing-address", "distributed-tracing-service-name", "distributed-tracing-instance-id",
	"distributed-tracing-sampling-rate", "downgrade-check-time", "enable-distributed-tracing", "max-learners", "memory-mlock",
	"peer-skip-client-san-verification", "snapshot-catchup-entries", "warning-apply-duration",
	"warning-unary-request-duration", "watch-progress-notify-interval",
}

// experimentalFlag finds a flag by its name with the prefix.
func experimentalFlag(name string) (Flag, bool) {
	plain, ok := strings.CutPrefix(name, experimentalPrefix)
	if !ok || !slices.Contains(experimentalFlags, plain) {
		return Flag{}, false
	}
	flag, ok := Named(plain)
	flag.Name = name
	return flag, ok
}
