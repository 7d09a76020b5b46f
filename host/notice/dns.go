package notice

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
)

const (
	// dnsInterval is the pause between checks of the peers' names, and dnsRetry replaces it while one fails.
	dnsInterval, dnsRetry = 10 * time.Second, 2 * time.Second
	// dnsTimeout is as long as a connection to a peer waits for DNS.
	dnsTimeout = 5 * time.Second
)

// A PeerName is the host in a peer's URL.
type PeerName struct {
	Host string
	// InUse says that an open connection was dialed by this name. Only then is a missing record reported: a stopped
	// pod has none, and Hinted reports the rest.
	InUse bool
}

// DNS resolves the peers' names periodically, because open connections would hide an outage until the next restart.
type DNS struct {
	names  func() []PeerName
	lookUp bootstrap.HostLookup
	log    zerolog.Logger
	failed atomic.Pointer[map[string]*Notice] // by host

	mu       sync.Mutex
	failedAt map[string]time.Time // the last failure, by host
}

// NewDNS returns a DNS that has found no failure yet.
func NewDNS(names func() []PeerName, lookUp bootstrap.HostLookup, log zerolog.Logger) *DNS {
	d := &DNS{names: names, lookUp: lookUp, log: log, failedAt: map[string]time.Time{}}
	d.failed.Store(new(map[string]*Notice))
	return d
}

// Run checks the names until ctx is done.
func (d *DNS) Run(ctx context.Context) {
	for {
		failed := d.check(ctx)
		if ctx.Err() != nil {
			return
		}
		d.publish(failed)

		pause := dnsInterval
		if len(failed) > 0 {
			pause = dnsRetry
		}
		if !wait.For(ctx, pause) {
			return
		}
	}
}

func (d *DNS) check(ctx context.Context) map[string]*Notice {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()

	names := d.names()
	errs := make([]error, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() { _, errs[i] = d.lookUp(ctx, name.Host) })
	}
	lookups.Wait()

	failed := map[string]*Notice{}
	for i, name := range names {
		expected := !name.InUse && errors.Is(errs[i], dnssrv.ErrNotFound)
		if errs[i] != nil && !expected {
			failed[name.Host] = health.PeerLookupFails.New(health.Args{"error": errs[i]}).Notice()
		}
	}
	return failed
}

// publish replaces the result, and logs the start and the end of a failure.
func (d *DNS) publish(failed map[string]*Notice) {
	d.mu.Lock()
	maps.DeleteFunc(d.failedAt, func(_ string, at time.Time) bool { return time.Since(at) > maxDNSCache })
	for host := range failed {
		d.failedAt[host] = time.Now()
	}
	d.mu.Unlock()

	before := *d.failed.Swap(&failed)
	for host, n := range failed {
		if before[host] == nil {
			d.log.Warn().Str("reason", n.Code).Msg(n.Message)
		}
	}

	if len(before) > 0 && len(failed) == 0 {
		d.log.Info().Msg("DNS lookups of peers no longer fail")
	}
}

// Fails reports whether Notices has a warning for a host.
func (d *DNS) Fails(host string) bool {
	return (*d.failed.Load())[host] != nil
}

// HintAge returns how long an address hint for a host has been in use, counting only the time since the last failed
// lookup. Otherwise the name would look stale at the end of a long DNS outage, until the next dial.
func (d *DNS) HintAge(host string, hintedAt time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(time.Since(hintedAt), time.Since(d.failedAt[host]))
}

// Notices returns a warning for each name whose last lookup failed.
func (d *DNS) Notices() (warnings []*Notice) {
	failed := *d.failed.Load()
	for _, host := range slices.Sorted(maps.Keys(failed)) {
		warnings = append(warnings, failed[host])
	}
	return warnings
}
