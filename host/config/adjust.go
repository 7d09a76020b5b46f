package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// Adjust replaces values with which etcd starts, but which Validate refuses, and returns a warning for each.
// It leaves a value alone if a replacement could lose data, choose another cluster or admit more clients.
func Adjust(c Config) (adjusted Config, warnings []string) {
	a := &adjuster{Config: c}
	a.adjustLimits()
	a.adjustTimes()
	a.adjustRetention()
	a.adjustLog()
	a.adjustWhitelist()
	a.adjustDiscovery()
	a.adjustAuthToken()
	return a.Config, a.warnings
}

// An adjuster is a Config with the warnings about the changes to it.
type adjuster struct {
	Config
	warnings []string
}

func (a *adjuster) warn(format string, args ...any) {
	a.warnings = append(a.warnings, fmt.Sprintf(format, args...))
}

func clampMax[T cmp.Ordered](a *adjuster, flag string, value *T, limit T) {
	if *value > limit {
		a.warn("--%s %v is above the maximum; using %v", flag, *value, limit)
		*value = limit
	}
}

func clampMin[T cmp.Ordered](a *adjuster, flag string, value *T, limit T) {
	if *value < limit {
		a.warn("--%s %v is below the minimum; using %v", flag, *value, limit)
		*value = limit
	}
}

func defaultIfZero[T uint | uint32 | uint64](a *adjuster, flag string, value *T, fallback T) {
	if *value == 0 {
		a.warn("--%s 0 is below the minimum; using the default, %d", flag, fallback)
		*value = fallback
	}
}

func (a *adjuster) adjustLimits() {
	defaults := NewConfig()
	defaultIfZero(a, "max-txn-ops", &a.MaxTxnOps, defaults.MaxTxnOps)
	defaultIfZero(a, "max-concurrent-streams", &a.MaxConcurrentStreams, defaults.MaxConcurrentStreams)
	defaultIfZero(a, "snapshot-catchup-entries", &a.SnapshotCatchUpEntries, defaults.SnapshotCatchUpEntries)
	clampMax(a, "max-request-bytes", &a.MaxRequestBytes, maxRequest)
	clampMax(a, "quota-backend-bytes", &a.QuotaBackendBytes, maxQuota)
	if a.SelfSigned() {
		defaultIfZero(a, "self-signed-cert-validity", &a.SelfSignedCertValidity, defaults.SelfSignedCertValidity)
		clampMax(a, "self-signed-cert-validity", &a.SelfSignedCertValidity, maxValidity)
	}
}

func (a *adjuster) adjustTimes() {
	clampMin(a, "grpc-keepalive-min-time", &a.KeepAliveMinTime, 0)
	clampMin(a, "grpc-keepalive-interval", &a.KeepAliveInterval, 0)
	clampMin(a, "grpc-keepalive-timeout", &a.KeepAliveTimeout, 0)
	clampMin(a, "warning-unary-request-duration", &a.WarnRequest, 0)
	clampMin(a, "warning-apply-duration", &a.WarnApply, 0)
	clampMin(a, "compaction-sleep-interval", &a.CompactionSleepInterval, 0)
	clampMin(a, "watch-progress-notify-interval", &a.WatchProgressInterval, 0)
	if a.WatchProgressInterval != 0 { // 0 selects the default
		clampMin(a, "watch-progress-notify-interval", &a.WatchProgressInterval, minWatchProgress)
	}
}

// adjustRetention never keeps less history than etcd does.
func (a *adjuster) adjustRetention() {
	if _, err := Compaction(a.Config); err == nil {
		return
	}

	text := cmp.Or(a.AutoCompactionRetention, defaultRetention)
	period, periodErr := time.ParseDuration(text)
	_, hoursErr := strconv.ParseUint(text, 10, 63)
	switch {
	case periodErr != nil && hoursErr != nil: // etcd refuses it too
	case a.AutoCompactionMode == compactRevision: // etcd counts the nanoseconds as revisions
		a.warn("automatic compaction is off: with --auto-compaction-mode revision, " +
			"set --auto-compaction-retention to a number of revisions, such as 10000")
		a.AutoCompactionRetention = "0"
	case cmp.Or(a.AutoCompactionMode, compactPeriodic) != compactPeriodic: // Validate reports the mode
	case period > 0 && period < minRetention:
		clampMin(a, "auto-compaction-retention", &period, minRetention)
		a.AutoCompactionRetention = period.String()
	default:
		a.warn("automatic compaction is off: --auto-compaction-retention %s is negative or longer than ten years", text)
		a.AutoCompactionRetention = "0"
	}
}

func (a *adjuster) adjustLog() {
	if a.Metrics != MetricsBasic && a.Metrics != MetricsExtensive {
		a.warn("--metrics %q is neither basic nor extensive; using basic", a.Metrics)
		a.Metrics = MetricsBasic
	}
	if strings.EqualFold(a.LogLevel, "warning") {
		a.warn("--log-level %s is called warn; using that level", a.LogLevel)
		a.LogLevel = "warn"
	}
	if a.EnableLogRotation {
		a.adjustRotation()
	}
}

// adjustRotation drops unknown keys, and numbers that are out of range.
func (a *adjuster) adjustRotation() {
	const flag = "--log-rotation-config-json"
	var r logging.Rotation
	_, err := logging.ParseRotationOf(flag, a.LogRotation)
	if err == nil || json.Unmarshal([]byte(a.LogRotation), &r) != nil {
		return
	}

	r.MaxSize = min(max(r.MaxSize, 0), maxLogFileMiB)
	r.MaxAge = max(r.MaxAge, 0)
	r.MaxBackups = max(r.MaxBackups, 0)
	text, _ := json.Marshal(r) // it has only numbers and booleans
	a.LogRotation = string(text)
	a.warn("%s has an unknown key or a number that is out of range; using %s", flag, text)
}

// maxLogFileMiB replaces a maxsize that is too large.
const maxLogFileMiB = 1 << 20

// adjustWhitelist drops the entries that match no request.
func (a *adjuster) adjustWhitelist() {
	var valid, invalid []string
	for _, entry := range a.HostWhitelist {
		if checkHosts("host-whitelist", []string{entry}) == nil {
			valid = append(valid, entry)
		} else {
			invalid = append(invalid, entry)
		}
	}
	if len(invalid) > 0 && len(valid) > 0 { // an empty list would admit every host
		a.warn("ignoring %q in --host-whitelist: expected hosts without a scheme or port", strings.Join(invalid, ","))
		a.HostWhitelist = valid
	}
}

func (a *adjuster) adjustDiscovery() {
	if a.DiscoveryProxy != "" && a.Discovery == "" {
		a.warn("ignoring --discovery-proxy: --discovery is not set")
		a.DiscoveryProxy = ""
	}
	// Without a list of members, the domain may have been forgotten, and this host would form its own cluster.
	if a.DiscoverySRVName != "" && a.DiscoverySRV == "" && a.InitialCluster != "" {
		a.warn("ignoring --discovery-srv-name: --initial-cluster lists the members")
		a.DiscoverySRVName = ""
	}
}

func (a *adjuster) adjustAuthToken() {
	if strings.HasPrefix(a.AuthToken, defaultAuthToken+",") {
		a.warn("ignoring the options of --auth-token simple: set the lifetime of its tokens with --auth-token-ttl")
		a.AuthToken = defaultAuthToken
	}

	isZeroTTL := func(option string) bool {
		value, isTTL := strings.CutPrefix(option, "ttl=")
		ttl, err := time.ParseDuration(value)
		return isTTL && err == nil && ttl == 0
	}
	if options := strings.Split(a.AuthToken, ","); slices.ContainsFunc(options[1:], isZeroTTL) {
		a.warn("ignoring ttl=0 in --auth-token: tokens expire after %v", token.DefaultJWTTTL)
		a.AuthToken = strings.Join(slices.DeleteFunc(options, isZeroTTL), ",")
	}
}
