package validity_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/validity"
	"github.com/conclave-kv/conclave/pki/vault"
)

func TestDates(t *testing.T) {
	const year = 365 * 24 * time.Hour
	created := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	secret, err := vault.NewSecret(created)
	testkit.Must(t, err)
	generation, err := secret.NewGeneration(1, created)
	testkit.Must(t, err)

	client, err := certificate.NewAuthority(certificate.AuthorityOptions{CN: "clients", TrustDomain: secret.TrustDomain(), Now: created, Lifetime: year})
	testkit.Must(t, err)
	generation.ClientCa = client.Certificate().Raw
	trust := &conclavepb.Trust{Generations: []*conclavepb.Generation{generation}}

	for _, c := range []struct {
		age     time.Duration
		refused bool
		warning string
	}{
		{-2 * year, true, ""},
		{-8 * time.Hour, false, "the client CA is not valid before"},
		{year - time.Second, false, ""},
		{year, false, "the client CA expired at"},
		{certificate.CALifetime - time.Second, false, "the client CA expired at"},
		{certificate.CALifetime, true, ""},
	} {
		now := created.Add(c.age)
		if err := validity.CheckRestored(trust, now, "replace them"); problem.Is(err, validity.PeerCAInvalid) != c.refused {
			t.Errorf("CheckRestored at %v = %v", now, err)
		}
		if err := validity.CheckSecret(secret, "secret", now); problem.Is(err, validity.SecretInvalid) != c.refused {
			t.Errorf("CheckSecret at %v = %v", now, err)
		}
		if got := validity.ClientWarning(trust, now); !strings.HasPrefix(got, c.warning) || (got == "") != (c.warning == "") {
			t.Errorf("ClientWarning at %v = %q, want %q", now, got, c.warning)
		}
	}
}
