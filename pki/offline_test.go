package pki

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// issueOffline does what cert issue does with a data directory, on a host whose clock is off by skew.
func issueOffline(t *testing.T, r *Renewer, user string, skew time.Duration) *x509.Certificate {
	t.Helper()
	ca, err := ClientAuthority(r.o.DataDir, r.keychain())
	must(t, err)
	cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: user, Now: r.o.Now().Add(skew)}).Leaf
	must(t, Note(r.o.DataDir, certificate.ProfileClient, cert, nil))
	return cert
}

func (w *testEnv) deleteUser(user string) {
	w.log.l.SetLevel(w.log.level)
	w.log.l.DeleteUser(user)
	w.log.view, _ = w.log.l.Freeze()
}

func wantStatus(t *testing.T, r *Renewer, want ledger.Status, description string, certs ...*x509.Certificate) {
	t.Helper()
	for n, cert := range certs {
		if got := r.status(cert); got != want {
			t.Errorf("%s (%d): standing %d, want %d", description, n, got, want)
		}
	}
}

func TestOffline_reportedAfterTheRevocation(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, _ := w.formCluster(2)
	w.clock.advance(2 * time.Hour)

	for round := range 3 { // from the second on, the revocation finds nothing in the inventory
		before := []*x509.Certificate{issueOffline(t, m[1], "root", -time.Hour), issueOffline(t, m[1], "root", time.Hour)}
		bobs := issueOffline(t, m[1], "bob", 0)
		revoke(t, m[0], &pb.RevokeRequest{User: "root"})
		w.join(m[1])
		wantStatus(t, m[0], ledger.Revoked, fmt.Sprint("issued before revocation ", round), before...)
		wantStatus(t, m[0], ledger.Valid, "another user's", bobs)
		if w.log.view.Revoked()[string(before[0].SerialNumber.Bytes())].GetAt() == 0 {
			t.Error("the revocation lists lack the certificate")
		}
	}

	after := issueOffline(t, m[1], "root", -time.Hour)
	revoke(t, m[0], &pb.RevokeRequest{User: "bob"})
	w.join(m[1])
	wantStatus(t, m[0], ledger.Valid, "issued after the revocation", after)
}

func TestOffline_userDeletedAndCreatedAgain(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, _ := w.formCluster(2)
	for range 2 {
		before := issueOffline(t, m[1], "alice", 0)
		w.deleteUser("alice")
		w.join(m[1])
		wantStatus(t, m[0], ledger.UserDeleted, "issued before the deletion", before)
	}

	after := issueOffline(t, m[1], "alice", 0)
	w.join(m[1])
	wantStatus(t, m[0], ledger.Valid, "issued after the deletion", after)
}

// racingMember commits a revocation right before the first proposal that contains a subject.
type racingMember struct {
	fakeMember
	subject string
	first   func()
}

func (s *racingMember) Propose(ctx context.Context, cmd []byte) error {
	if first := s.first; first != nil && strings.Contains(string(cmd), s.subject) {
		s.first = nil
		first()
	}
	return s.fakeMember.Propose(ctx, cmd)
}

func TestOffline_revocationOvertakesTheReport(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, _ := w.formCluster(2)
	cert := issueOffline(t, m[1], "mallory", 0)
	c := &racingMember{w.member(2), "mallory", func() { revoke(t, m[0], &pb.RevokeRequest{User: "mallory"}) }}
	if err := m[1].recordNotes(t.Context(), c); err != nil || c.first != nil {
		t.Fatalf("error %v, or no revocation", err)
	}
	wantStatus(t, m[0], ledger.Revoked, "reported during the revocation", cert)
}

// Notes of version 0.2.0 have no generation, and a restore can lose the history that one refers to.
func TestOffline_notesWithoutAUsableGeneration(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, dirs := w.formCluster(1)
	for _, suffix := range []string{"", ".99"} {
		alice := issueOffline(t, m[0], "alice", 0)
		bob := issueOffline(t, m[0], "bob", 0)

		for _, path := range mirrorFiles(dirs[0], mirrorNote) {
			b, err := os.ReadFile(path)
			note := new(pb.Issued)
			if err := errors.Join(err, proto.Unmarshal(b, note)); err != nil || note.GetOrigin() != nil {
				t.Fatalf("a note that would stop a member of version 0.2.0: %v, %v", note, err)
			}
			must(t, os.Rename(path, path[:strings.LastIndex(path, ".")]+suffix))
		}

		revoke(t, m[0], &pb.RevokeRequest{User: "alice"})
		w.join(m[0])
		wantStatus(t, m[0], ledger.Revoked, "revoked user", alice)
		wantStatus(t, m[0], ledger.Valid, "other user", bob)
	}
}

func TestOffline_notesSurviveARecovery(t *testing.T) {
	w := newTestEnv(t)
	m, dirs := w.formCluster(1)
	before := issueOffline(t, m[0], "root", 0)
	revoke(t, m[0], &pb.RevokeRequest{User: "root"})

	dir := t.TempDir()
	must(t, errors.Join(saveGeneration(dirs[0], w.log.view.RevocationGeneration()), Inherit(dirs[0], dir, 2)))
	recovered := w.start(2, dir)
	after := issueOffline(t, recovered, "root", 0)
	w.join(recovered)
	wantStatus(t, recovered, ledger.Valid, "issued after the recovery", after)
	if i := before.SerialNumber.Bytes(); w.log.view.Record(i) == nil || w.log.view.Revoked()[string(i)] == nil {
		t.Error("the certificate from before the recovery is not listed as revoked")
	}
}

func TestOffline_inARestoredDirectory(t *testing.T) {
	w := newTestEnv(t)
	m, _ := w.formCluster(1)
	revoke(t, m[0], &pb.RevokeRequest{User: "root"})
	dir := t.TempDir()
	must(t, Seed(dir, 2, w.log.view))
	restored := w.start(2, dir)
	cert := issueOffline(t, restored, "root", 0)
	w.join(restored)
	wantStatus(t, restored, ledger.Valid, "issued before the first start", cert)
}

func TestCatchUp_runningAndStoppedMember(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, dirs := w.formCluster(2)
	if err := CatchUp(t.Context(), dirs[1]); !errors.Is(err, ErrMemberStopped) {
		t.Fatalf("beside a stopped member: %v", err)
	}

	revoke(t, m[0], &pb.RevokeRequest{User: "root"})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	done := make(chan error)
	go func() { done <- m[1].Run(ctx, w.member(2)) }()
	defer func() { cancel(); <-done }()

	// Retry until the goroutine has started the member.
	for err := ErrMemberStopped; err != nil; err = CatchUp(ctx, dirs[1]) {
		if !errors.Is(err, ErrMemberStopped) || ctx.Err() != nil {
			t.Fatal(err)
		}
	}

	cert := issueOffline(t, m[1], "root", 0)
	must(t, AwaitNotes(ctx, dirs[1]))
	wantStatus(t, m[0], ledger.Valid, "issued right after the revocation", cert)
}

func TestCatchUp_promptAfterAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestEnv(t)
		m, dirs := w.formCluster(1)
		ctx, cancel := context.WithTimeout(t.Context(), notePollInterval/2)
		done := make(chan error)
		go func() { done <- m[0].Run(ctx, w.member(1)) }()
		defer func() { cancel(); <-done }()
		synctest.Wait()

		must(t, CatchUp(ctx, dirs[0]))
		issueOffline(t, m[0], "root", 0)
		must(t, AwaitNotes(ctx, dirs[0]))
	})
}

func TestRevoke_namesTheOthersOfTheHolder(t *testing.T) {
	w := newTestEnv(t)
	m, _ := w.formCluster(1)
	first := issueOffline(t, m[0], "alice", 0) // not reported
	second := requestWith(t, m[0], first, "alice")
	third := requestWith(t, m[0], second, "alice")
	issueTo(t, m[0], "bob")

	for _, c := range []struct {
		revoke *x509.Certificate
		left   []*x509.Certificate
	}{{first, []*x509.Certificate{second, third}}, {third, []*x509.Certificate{second}}, {second, nil}} {
		resp, err := m[0].Issuer().Revoke(t.Context(), &pb.RevokeRequest{Certificate: c.revoke.Raw})
		must(t, err)
		wantSerials(t, "still valid", resp.GetStillValid(), c.left...)
	}
}

func TestRevoke_reportsAnUnknownUser(t *testing.T) {
	w := newTestEnv(t)
	m, _ := w.formCluster(2)
	issueTo(t, m[0], "listed")
	must(t, m[0].ClientRevoked([]*x509.Certificate{issueOffline(t, m[1], "connected", 0)}))
	for user, want := range map[string]bool{"listed": false, "connected": false, "mistyped": true} {
		if resp, err := m[0].Issuer().Revoke(t.Context(), &pb.RevokeRequest{User: user}); err != nil || resp.GetUnmatched() != want {
			t.Errorf("%s: %v, %v", user, resp, err)
		}
	}
}

func wantSerials(t *testing.T, description string, list []*pb.CertificateRecord, want ...*x509.Certificate) {
	t.Helper()
	var gotSerials, expected []string
	for _, c := range list {
		gotSerials = append(gotSerials, c.GetSubject()+" "+c.GetSerial())
	}
	for _, c := range want {
		expected = append(expected, c.Subject.CommonName+" "+c.SerialNumber.Text(16))
	}
	slices.Sort(gotSerials)
	slices.Sort(expected)
	if !slices.Equal(gotSerials, expected) {
		t.Errorf("%s: %q, want %q", description, gotSerials, expected)
	}
}

func TestOffline_recordsTheReplacedCertificate(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, _ := w.formCluster(1)
	old := issueOffline(t, m[0], "web", 0).SerialNumber.Bytes()
	w.join(m[0])

	ca, err := ClientAuthority(m[0].o.DataDir, m[0].keychain())
	must(t, err)
	cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "web", Now: w.clock.now()}).Leaf
	must(t, Note(m[0].o.DataDir, certificate.ProfileClient, cert, old))
	w.join(m[0])

	record := w.log.view.Record(cert.SerialNumber.Bytes())
	if !bytes.Equal(record.GetReplaces(), old) {
		t.Errorf("the record is %v, want it to replace %x", record, old)
	}
}
