package daemon

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
	"github.com/conclave-kv/conclave/pki/acme"
)

// A member that is not forming its cluster starts even if it cannot open the ports of optional
// features, and reports notices.
func TestNotices_portCannotBeOpened(t *testing.T) {
	const address = "127.0.0.1:99999"

	a := &attempt{ctx: t.Context(), host: &host.Host{}, log: zerolog.Nop()}
	a.host.ID.Joining = true
	sec := &security{attempt: a}
	testkit.Must(t, a.tolerateBindError(tryListen(t.Context(), address)))
	testkit.Must(t, sec.checkChallengePort(address))

	found := testhealth.Of(a.notices.All()...)
	testhealth.Provoked(t, "port", found...)
	testhealth.Provoked(t, "acme", found...)
}

func TestACME_noticeWithoutCertificate(t *testing.T) {
	cert, err := acme.New(acme.Options{Directory: "https://ca.example.com/acme", Dir: t.TempDir(), Now: time.Now})
	testkit.Must(t, err)

	a := &attempt{host: &host.Host{ACME: cert}}
	testhealth.Provoked(t, "acme-no-certificate", testhealth.Of(a.acmeNotices()...)...)
}
