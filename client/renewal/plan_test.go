package renewal

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

var (
	ofClient = certificate.Request{Profile: certificate.ProfileClient, CN: "app"}
	ofServer = certificate.Request{Profile: certificate.ProfileServer, CN: "www", Hosts: []string{"www"}}
)

func newHolding(t *testing.T, ca *certificate.Authority, r certificate.Request) *Holding {
	key := pkitest.NewKey(t)
	r.CSR = pkitest.NewRequest(t, key)
	r.Now = time.Now()
	leaf, err := ca.Issue(r)
	testkit.Must(t, err)
	keyPEM, err := certificate.EncodeKey(key)
	testkit.Must(t, err)

	return &Holding{
		Leaf: leaf, CertFile: &File{Path: "a.pem", Content: certificate.EncodeCertificates(leaf)},
		Key: key, KeyFile: &File{Path: "a-key.pem", Content: keyPEM},
	}
}

func TestPlan_whoAsks(t *testing.T) {
	ca := newCA(t, "ca")
	for _, tt := range []struct {
		request certificate.Request
		policy  Policy
		want    Asker
	}{
		{ofClient, Policy{}, Holder},
		{ofClient, Policy{Force: true}, Holder},
		{ofClient, Policy{OtherCredentials: true}, Caller},
		{ofServer, Policy{}, Caller},
	} {
		if plan, err := tt.policy.Plan(newHolding(t, ca, tt.request)); err != nil || plan.Asker != tt.want {
			t.Errorf("%s with %+v: asker %v (%v), want %v", tt.request.Profile, tt.policy, plan.Asker, err, tt.want)
		}
	}
}

func TestPlan_keepsAKeyWhoseAccessWouldChange(t *testing.T) {
	h := newHolding(t, newCA(t, "ca"), ofClient)
	h.KeyFile.Unreplaceable = durable.ErrAccess

	plan, err := Policy{}.Plan(h)
	if err != nil || plan.NewKey || plan.checkReplaceable() != nil {
		t.Errorf("the plan is %+v (%v), want one that renews with the old key", plan, err)
	}
	plan, err = Policy{NewKey: true}.Plan(h)
	testkit.Must(t, err)
	pkitest.WantError(t, plan.checkReplaceable(), durable.ErrAccess, "nothing was changed")
}

// changesOf renews a holding, and keeps its key.
func changesOf(t *testing.T, h *Holding, signer rotation, edit func(*Issued)) Changes {
	job := Job{Policy: Policy{KeepKey: true}, Signer: signer}
	plan, err := job.Policy.Plan(h)
	testkit.Must(t, err)
	issued, _, err := job.issue(t.Context(), plan)
	testkit.Must(t, err)
	edit(&issued)
	return plan.Changes(issued, nil)
}

func TestChanges_caFile(t *testing.T) {
	company := pkitest.NewCompany(t, "company")
	key := pkitest.NewKey(t)
	valid := func(c *x509.Certificate) {
		c.NotBefore = time.Now().Add(-time.Hour)
		c.NotAfter = time.Now().AddDate(1, 0, 0)
	}
	company.Cert = company.Sign(t, company.Key.Public(), func(c *x509.Certificate) { valid(c); c.Subject = company.Cert.Subject })
	intermediate, err := certificate.JoinAuthority(company.Sign(t, key.Public(), valid), key, "td", company.Cert)
	testkit.Must(t, err)

	signer := rotation{intermediate, newCA(t, "current")}
	root := string(certificate.EncodeCertificates(company.Cert))
	current := string(pemOf(signer.current))
	foreign := string(pemOf(newCA(t, "foreign")))
	external := pemfile.OtherCAsHeading + string(pemOf(newCA(t, "before the adoption")))

	for name, tt := range map[string]struct{ has, issued, want string }{
		"the root above a retired CA": {root, current, current},
		"a root that is still in use": {root, current + root, current + root},
		"foreign entries":             {foreign + root + foreignText, current, foreign + current + foreignText},
		"no final newline":            {strings.TrimSpace(foreign + root), current, foreign + current},
		"an adoption begins":          {root + foreign, current + external, current + external + foreign},
		"an adoption has ended":       {current + external + foreign, current, current + foreign},
		"nothing to do":               {foreign + current, current, ""},
		"another program's":           {foreign, current, ""},
	} {
		h := newHolding(t, intermediate, ofClient)
		h.Beside = &File{Path: "ca.pem", Content: []byte(tt.has)}
		changes := changesOf(t, h, signer, func(i *Issued) { i.CAPEM = []byte(tt.issued) })

		var got string
		if first := changes.Writes[0]; first.File == h.Beside {
			got = string(first.Content)
		}
		if got != tt.want {
			t.Errorf("%s: wrote\n%s\nwant\n%s", name, got, tt.want)
		}
	}
}

func TestChanges_saysHowToReissueIfTheLifetimeIsLost(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	signer := rotation{pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td", Now: now, Lifetime: time.Hour}), newCA(t, "current")}

	// A certificate that expires exactly with its CA has no extension, like one that 0.6.0 has shortened.
	for lifetime, want := range map[time.Duration]bool{time.Minute: false, time.Hour: true, 2 * time.Hour: false} {
		h := newHolding(t, signer.old, ofClient)
		request := certificate.Request{Profile: certificate.ProfileClient, CN: "app", CSR: pkitest.NewRequest(t, h.Key), Now: now, Lifetime: lifetime}
		leaf, err := signer.old.Issue(request)
		testkit.Must(t, err)
		h.Leaf = leaf
		h.CertFile.Content = certificate.EncodeCertificates(leaf)

		messages := changesOf(t, h, signer, func(*Issued) {}).Messages
		if got := slices.ContainsFunc(messages, func(m Message) bool { return strings.Contains(m.Text, "conclave cert issue") }); got != want {
			t.Errorf("lifetime %v: the messages are %v", lifetime, messages)
		}
	}
}

func TestRotationOf(t *testing.T) {
	cert := newHolding(t, newCA(t, "own"), ofClient).Leaf
	own := cert.RawIssuer
	other := newCA(t, "other").Certificate().RawSubject

	for i, tt := range []struct {
		subjects [][]byte
		want     Rotation
	}{
		{nil, NotRotated},
		{[][]byte{own}, NotRotated},
		{[][]byte{own, other}, NotRotated},
		{[][]byte{other, other}, NotRotated},
		{[][]byte{other, own}, Rotated},
		{[][]byte{own, own}, MaybeRotated},
	} {
		if got := RotationOf(cert, tt.subjects); got != tt.want {
			t.Errorf("case %d: got %v, want %v", i, got, tt.want)
		}
	}
}

// An earlier renewal could not update the file, so it has neither the old nor the new certificate's CA.
func TestChanges_caFileThatMissedARotation(t *testing.T) {
	signer := rotation{newCA(t, "earlier"), newCA(t, "current")}
	renew := func(obstacle error) (*File, Changes) {
		h := newHolding(t, signer.current, ofClient)
		h.Beside = &File{Path: "ca.pem", Content: pemOf(signer.old), Unreplaceable: obstacle}
		return h.Beside, changesOf(t, h, signer, func(*Issued) {})
	}

	if _, changes := renew(durable.ErrAccess); !slices.ContainsFunc(changes.Messages, func(m Message) bool { return len(m.CAs) == 1 }) {
		t.Errorf("no warning has the missing CA: %+v", changes.Messages)
	}
	if file, changes := renew(nil); changes.Writes[0].File != file {
		t.Error("the file is not updated once that is possible")
	}
}
