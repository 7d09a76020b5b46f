package diagnosis

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestOverdueCondition_cases(t *testing.T) {
	r := &conclavepb.CertificateRecord{Subject: "web", Serial: "1f", NotAfter: 100}
	before := time.Unix(99, 0)
	testhealth.Provoked(t, "client-certificate-not-renewed", overdueCondition(r, before))

	r.LoginRule = "ci"
	testhealth.Provoked(t, "client-login-expiring", overdueCondition(r, before))

	r.Renewed = true
	testhealth.Provoked(t, "client-certificate-not-reloaded", overdueCondition(r, before))
	testhealth.Provoked(t, "client-certificate-expired-in-use", overdueCondition(r, time.Unix(100, 0)))
}
