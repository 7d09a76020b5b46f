package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

var directories = flag.Uint64("directories", testkit.Cases[uint64](60, 400), "how many directories TestJob_changesOnlyWhatItAnnounces builds")

// rotation signs with a cluster's new CA. The old one is retired.
type rotation struct{ old, current *certificate.Authority }

func (r rotation) Check(_ context.Context, p Plan) (bool, error) {
	return p.Holding.Leaf.CheckSignatureFrom(r.old.Certificate()) == nil, nil
}

func (r rotation) Sign(_ context.Context, p Plan) (Issued, error) {
	if !certificate.Matches(p.Holding.Leaf, p.Holding.Key) {
		return Issued{}, errors.New("the holder cannot connect with a key that does not match")
	}

	p.Request.Now = time.Now()
	cert, err := r.current.Issue(p.Request)
	if err != nil {
		return Issued{}, err
	}
	return Issued{
		CertPEM: certificate.EncodeCertificates(cert), CAPEM: pemOf(r.current),
		Active: []*x509.Certificate{r.current.Certificate()}, Retired: []*x509.Certificate{r.old.Certificate()},
	}, nil
}

func newCA(t *testing.T, name string) *certificate.Authority {
	return pkitest.NewCA(t, certificate.AuthorityOptions{CN: name, TrustDomain: "td", Now: time.Now()})
}

func pemOf(ca *certificate.Authority) []byte { return certificate.EncodeCertificates(ca.Certificate()) }

// Whatever a directory has, and wherever a renewal is killed, the next one leaves a certificate that matches its key.
// Only the announced files change, and they keep their Access and what others have put in them.
func TestJob_changesOnlyWhatItAnnounces(t *testing.T) {
	signer := rotation{newCA(t, "old"), newCA(t, "current")}
	foreignCA := pemOf(newCA(t, "kubernetes"))

	for seed := range *directories {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			d := newDirectory(t, r, signer.old, foreignCA)
			job := Job{Paths: d.paths, Signer: signer, Policy: pick(r, Policy{}, Policy{Force: true}, Policy{NewKey: true}, Policy{KeepKey: true})}
			before := d.snapshot()

			var announced []string
			if r.IntN(2) == 0 {
				announced = runUntilKilled(t, job, r)
			}
			result, err := job.Run(t.Context())
			testkit.Must(t, err)
			announced = append(announced, result.Changed...)

			after := d.snapshot()
			checkFiles(t, before, after, announced, foreignCA)
			checkPair(t, d, job, result)
			has := func(ca *certificate.Authority) bool {
				return strings.Contains(after[d.caFile].content, string(pemOf(ca)))
			}
			if updated := has(signer.current) && !has(signer.old); d.caFile != "" && !updated {
				t.Errorf("%s lacks the current CA, or has the retired one", d.caFile)
			}
			if caFile := d.path("ca.pem"); d.caFile != caFile && slices.Contains(announced, caFile) {
				t.Error("another program's ca.pem has changed")
			}
		})
	}
}

// runUntilKilled leaves what durable.WriteFiles does if it is killed before one of its renames. It returns the files
// that are replaced.
func runUntilKilled(t *testing.T, job Job, r *rand.Rand) (replaced []string) {
	h, err := read(job.Paths, "")
	testkit.Must(t, err)
	plan, err := job.Policy.Plan(h)
	testkit.Must(t, err)
	issued, keyPEM, err := job.issue(t.Context(), plan)
	testkit.Must(t, err)

	cert, err := certificate.FirstCertificate(issued.CertPEM)
	testkit.Must(t, err)
	testkit.Must(t, contexts.SetHookPending(job.Paths.Cert, cert))

	writes := plan.Changes(issued, keyPEM).Writes
	renamed := r.IntN(len(writes))
	for i, w := range writes {
		dir, name := filepath.Split(w.File.Path)
		temporary := dir + "." + name + ".tmp-1234"
		testkit.Must(t, durable.WriteFiles(durable.File{Path: temporary, Data: w.Content, Access: w.File.Access}))
		if i <= renamed {
			testkit.Must(t, os.Link(w.File.Path, temporary+".old"))
		}
		if i < renamed {
			testkit.Must(t, os.Rename(temporary, w.File.Path))
			replaced = append(replaced, w.File.Path)
		}
	}
	return replaced
}

func checkFiles(t *testing.T, before, after map[string]fileState, announced []string, foreignCA []byte) {
	if was, is := slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)); !slices.Equal(was, is) {
		t.Fatalf("the files are %q, want %q", is, was)
	}

	for path, old := range before {
		now := after[path]
		if changed := now.content != old.content || now.link != old.link; changed != slices.Contains(announced, path) {
			t.Errorf("%s has changed: %t, but the announced files are %q", path, changed, announced)
		}
		if !reflect.DeepEqual(now.access, old.access) {
			t.Errorf("%s has the access %+v, want %+v", path, now.access, old.access)
		}
		for _, foreign := range []string{foreignText, string(foreignCA)} {
			if strings.Count(now.content, foreign) != strings.Count(old.content, foreign) {
				t.Errorf("%s has lost %q", path, foreign)
			}
		}
	}
}

func checkPair(t *testing.T, d *directory, job Job, result Result) {
	h, err := read(job.Paths, "")
	testkit.Must(t, err)
	testkit.Must(t, h.KeyErr)
	if !certificate.Matches(h.Leaf, h.Key) || !h.Leaf.Equal(result.Cert) || h.Leaf.Issuer.CommonName != "current" {
		t.Errorf("the certificate from the CA %q is not renewed, or does not match its key", h.Leaf.Issuer.CommonName)
	}

	kept := certificate.Matches(h.Leaf, d.key)
	if replaces := job.Policy.NewKey || (d.replacesKey && !job.Policy.KeepKey); kept == replaces {
		t.Errorf("with %+v, the key of type %T in %s was kept: %t", job.Policy, d.key, d.keyFile, kept)
	}
	saysSo := slices.ContainsFunc(result.Messages, func(m Message) bool { return strings.Contains(m.Text, "kept the key") })
	if saysSo != (kept && !job.Policy.KeepKey) {
		t.Errorf("the key was kept: %t, and the messages are %v", kept, result.Messages)
	}
}

func TestLock_waitsForAnotherRenewal(t *testing.T) {
	file := filepath.Join(t.TempDir(), "app.pem")
	unlock, err := Lock(t.Context(), file, 0)
	testkit.Must(t, err)
	_, err = Lock(t.Context(), file, 0)
	pkitest.WantError(t, err, durable.ErrInUse)

	unlock()
	unlock, err = Lock(t.Context(), file, 0)
	testkit.Must(t, err)
	unlock()
}
