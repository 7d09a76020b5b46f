package pki

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// withHost runs a test in fake time, on a cluster of one member.
func withHost(t *testing.T, test func(*testing.T, *testEnv, *Renewer)) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestEnv(t)
		test(t, w, w.startHosts(1)[0])
	})
}

// rotateOnHost calls RotateOnHost while the member runs.
func (w *testEnv) rotateOnHost(r *Renewer, k vault.Keychain) error {
	ctx, stop := context.WithCancel(w.t.Context())
	stopped := make(chan error)
	go func() { stopped <- r.Run(ctx, w.member(r.o.Member)) }()
	synctest.Wait()

	_, err := RotateOnHost(ctx, r.o.DataDir, k, nil)
	stop()
	<-stopped

	if left := mirrorFiles(r.o.DataDir, mirrorCatchUp, mirrorRotate, mirrorRotated); len(left) > 0 {
		w.t.Errorf("the command has left %v", left)
	}
	return err
}

func (w *testEnv) wantGenerations(want int) {
	w.t.Helper()
	if got := len(w.log.view.Trust().GetGenerations()); got != want {
		w.t.Fatalf("%d generations of CAs, want %d", got, want)
	}
}

func sealedRotation(t *testing.T, r *Renewer, ca *pb.OwnCA) []byte {
	t.Helper()
	sealed, err := r.ring.Load().cas.sealRotation(hostRotation{NotAfter: time.Now().Add(hostRotationTimeout), ClientCA: ca})
	must(t, err)
	return sealed
}

// submitRotation leaves a request for a member, and returns its response.
func submitRotation(t *testing.T, r *Renewer, sealed []byte) error {
	t.Helper()
	path := mirrorPath(r.o.DataDir, mirrorRotate+"x")
	must(t, os.WriteFile(path, sealed, 0o600))
	must(t, r.serveRotations(t.Context()))
	if _, err := os.Stat(path); err == nil {
		t.Fatal("the member has left the request, and would repeat it")
	}

	defer os.Remove(resultPath(path))
	_, err := readRotationResult(resultPath(path))
	return err
}

func TestRotateOnHost_needsAKey(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		stranger := newTestEnv(t).startHosts(1)[0]
		for _, k := range []vault.Keychain{{}, {Secret: stranger.o.Secret}, {Host: stranger.host.Load()}} {
			if w.rotateOnHost(r, k) == nil {
				t.Error("rotated without a key of the cluster")
			}
		}
		pkitest.WantError(t, submitRotation(t, r, sealedRotation(t, stranger, nil)), nil, "does not match")
		w.wantGenerations(1)

		must(t, w.rotateOnHost(r, vault.Keychain{Secret: w.secret}))
		must(t, w.rotateOnHost(r, vault.Keychain{Host: r.host.Load()}))
		w.wantGenerations(3)
	})
}

func TestRotateOnHost_needsAQuorum(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		_, err := RotateOnHost(t.Context(), r.o.DataDir, r.keychain(), nil)
		pkitest.WantError(t, err, ErrMemberStopped, "nothing has changed")

		w.log.fail(errors.New("no leader"))
		pkitest.WantError(t, w.rotateOnHost(r, r.keychain()), context.DeadlineExceeded, "quorum", "nothing has changed")

		w.log.fail(nil)
		w.settle(r)
		w.wantGenerations(1)
	})
}

// Only the ledger's response proves that a proposal has no effect.
func TestRotateOnHost_unknownOutcome(t *testing.T) {
	for cause, want := range map[error]bool{context.DeadlineExceeded: true, context.Canceled: true, errors.New("leader changed"): true, ledger.ErrRejected: false} {
		withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
			var audited error
			r.o.AuditRotation = func(rotate func() error) error {
				audited = rotate()
				return audited
			}

			w.log.fail(cause)
			err := submitRotation(t, r, sealedRotation(t, r, nil))
			pkitest.WantError(t, err, nil, cause.Error())
			if errors.Is(audited, ErrOutcomeUnknown) != want || strings.Contains(err.Error(), "may still take effect") != want {
				t.Errorf("want an unknown outcome: %t; the audit log got %q, and the command %q", want, audited, err)
			}
		})
	}
}

func TestRotateOnHost_damagedRequest(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		flipped := sealedRotation(t, r, nil)
		flipped[len(flipped)/2] ^= 1
		for _, request := range [][]byte{flipped, nil, []byte(`{"not_after":"2999-01-01T00:00:00Z"}`)} {
			pkitest.WantError(t, submitRotation(t, r, request), nil, "does not match")
		}
		w.wantGenerations(1)
	})
}

func TestRotateOnHost_replayedRequest(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		request := sealedRotation(t, r, nil)
		must(t, submitRotation(t, r, request))
		pkitest.WantError(t, submitRotation(t, r, request), nil, "does not match")
		w.wantGenerations(2)
	})
}

func TestRotateOnHost_expiredRequest(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		request := sealedRotation(t, r, nil)
		time.Sleep(hostRotationTimeout + time.Second)
		pkitest.WantError(t, submitRotation(t, r, request), nil, "has expired")
		w.wantGenerations(1)
	})
}

// A missing file of the audit log must not be mistaken for a request that was withdrawn.
func TestRotateOnHost_auditRefuses(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		r.o.AuditRotation = func(func() error) error { return fmt.Errorf("audit log: %w", fs.ErrNotExist) }
		pkitest.WantError(t, submitRotation(t, r, sealedRotation(t, r, nil)), nil, "audit log")
		w.wantGenerations(1)
	})
}

func TestRotateOnHost_noKeyInClear(t *testing.T) {
	withHost(t, func(t *testing.T, _ *testEnv, r *Renewer) {
		ca, err := OwnCA(newIntermediate(t, longLivedCompany(t), nil))
		must(t, err)
		request := sealedRotation(t, r, ca)
		must(t, submitRotation(t, r, request))
		if !bytes.Equal(r.current().roots.clientCA.Raw, ca.GetCertificate()) {
			t.Fatal("the cluster does not use the CA of the request")
		}

		written := map[string][]byte{"the request": request}
		for _, path := range mirrorFiles(r.o.DataDir, "") {
			written[path], err = os.ReadFile(path)
			must(t, err)
		}
		for name, content := range written {
			if bytes.Contains(content, ca.GetKey()) || bytes.Contains(content, base64.StdEncoding.AppendEncode(nil, ca.GetKey())) {
				t.Errorf("%s contains the CA's key", name)
			}
		}
	})
}
