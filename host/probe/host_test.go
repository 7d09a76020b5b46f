package probe

import (
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestPortError_warnsOnlyIfTheMemberStarts(t *testing.T) {
	finding := func(flag string, fresh bool) health.Condition {
		d := &dryRun{host: &host.Host{Fresh: fresh}}
		return health.PortUnavailable.From(d.portError(flag, "127.0.0.1:1", syscall.EADDRINUSE))
	}

	testhealth.Provoked(t, "side-port-unavailable", finding("listen-dns", false))
	testhealth.Provoked(t, "port-unavailable", finding("listen-dns", true))
	testhealth.Provoked(t, "port-unavailable", finding("listen-client-urls", false))
}
