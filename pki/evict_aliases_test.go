package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// levelWithoutHostKeys is the last feature level at which origins and evictions named no host keys.
const levelWithoutHostKeys = 6

// newTestEnvWithoutHostKeys returns a cluster whose ledger stores what that of version 0.3.0 did, until its level is raised.
func newTestEnvWithoutHostKeys(t *testing.T) *testEnv {
	w := newTestEnv(t)
	w.log.level = levelWithoutHostKeys
	return w
}

// withoutHostKeys returns a command as version 0.3.0 would have proposed it.
func withoutHostKeys(cmd []byte) []byte {
	var c pb.LedgerCommand
	if err := proto.Unmarshal(cmd, &c); err != nil {
		panic(err)
	}

	_ = protorange.Range(c.ProtoReflect(), func(path protopath.Values) error {
		message, ok := path.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok {
			return nil
		}
		switch m := message.Interface().(type) {
		case *pb.Host:
			m.Key = ""
		case *pb.Eviction:
			m.Aliases = nil
		case *pb.Generation:
			m.Evicted = nil
		}
		return nil
	})

	cmd, err := proto.Marshal(&c)
	if err != nil {
		panic(err)
	}
	return cmd
}

// rejoin removes a host's member, and returns the options of a new one with the same host key.
func (w *testEnv) rejoin(host *Renewer, id uint64) RenewerOptions {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.members, host.o.Member)
	w.members[id] = true
	o := w.options(id, filepath.Join(w.t.TempDir(), "d"))
	o.HostKeyFile = host.o.HostKeyFile
	return o
}

func evict(t *testing.T, by *Renewer, req *pb.EvictRequest) *pb.EvictResponse {
	t.Helper()
	req.Confirmed = true
	resp, err := by.Issuer().Evict(t.Context(), req)
	must(t, err)
	return resp
}

func TestEvict_earlierIDsOfTheHost(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	safe := issueOffline(t, m[1], "admin", 0)
	stolen := issueOffline(t, m[2], "app", 0)
	own := issueOffline(t, m[2], "root", 0)
	w.settle(m...)
	renewed := requestWith(t, m[0], stolen, "app")

	w.join(w.run(w.rejoin(m[2], 4)))
	w.mu.Lock()
	delete(w.members, 2) // a removed member with another key is not an alias
	w.mu.Unlock()

	_, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 3})
	pkitest.WantError(t, err, certificate.ErrRequest, "run conclave member evict 4")
	// The command keeps its own certificate at first, and revokes it in a second request.
	wantSerials(t, "revoked", evict(t, m[0], &pb.EvictRequest{Member: 4, Caller: own.Raw, Keep: []string{serialOf(own)}}).GetRevoked(), stolen, renewed)
	wantStatus(t, m[0], ledger.Revoked, "of the earlier ID", stolen, renewed, m[2].ring.Load().peer.leaf(), m[2].ring.Load().server.leaf())
	wantStatus(t, m[0], ledger.Valid, "kept", own)
	evict(t, m[0], &pb.EvictRequest{Member: 4, Caller: own.Raw, RevokeOwn: true})
	wantStatus(t, m[0], ledger.Revoked, "no longer kept", own)
	wantStatus(t, m[0], ledger.Valid, "of another host", safe)

	if !w.log.view.KeyEvicted(m[2].recipient()) {
		t.Error("the key is not recorded as evicted")
	}
}

func TestEvict_earlierKeyOfTheHost(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	safe := issueOffline(t, m[1], "admin", 0)
	stolen := issueOffline(t, m[2], "root", 0)
	w.settle(m...)

	o := m[2].o
	o.HostKeyFile = filepath.Join(t.TempDir(), "host.key")
	rekeyed := w.run(o)
	w.join(rekeyed)
	w.settle(m[0], m[1], rekeyed)
	w.join(w.run(w.rejoin(rekeyed, 4)))

	evict(t, m[0], &pb.EvictRequest{Member: 4})
	wantStatus(t, m[0], ledger.Revoked, "issued with the earlier key", stolen)
	wantStatus(t, m[0], ledger.Valid, "of another host", safe)
	if old := m[2].recipient(); old == rekeyed.recipient() || !w.log.view.KeyEvicted(old) {
		t.Error("the earlier key is not recorded")
	}
}

func TestEvict_earlierKeyThatIssuedNothing(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)

	o := m[2].o
	o.HostKeyFile = filepath.Join(t.TempDir(), "host.key")
	rekeyed := w.run(o)
	w.join(rekeyed)
	w.settle(m[0], m[1], rekeyed)
	if evict(t, m[0], &pb.EvictRequest{Member: 3}); !w.log.view.KeyEvicted(m[2].recipient()) {
		t.Error("the earlier key is not recorded")
	}
}

func TestEvict_interruptedUnderAnOldVersion(t *testing.T) {
	t.Parallel()
	w := newTestEnvWithoutHostKeys(t)
	m := w.startHosts(3)
	stolen := issueOffline(t, m[2], "root", 0)
	w.settle(m...)
	w.join(w.run(w.rejoin(m[2], 4)))

	// That version first revoked the certificate of the earlier ID.
	revoke(t, m[0], &pb.RevokeRequest{Serial: serialOf(m[2].ring.Load().peer.leaf())})
	hook := &proposalHook{fakeMember: w.member(1), before: func() {
		if len(w.log.view.Generations()) > 1 {
			w.log.fail(context.DeadlineExceeded)
		}
	}}
	var c Cluster = hook
	m[0].cluster.Store(&c)

	_, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 4, Confirmed: true})
	pkitest.WantError(t, err, context.DeadlineExceeded, "run the command again")

	hook.before = nil
	w.log.level = feature.OldestServed
	w.log.fail(nil)
	evict(t, m[0], &pb.EvictRequest{Member: 4})
	wantStatus(t, m[0], ledger.Revoked, "of the earlier ID", stolen)
}

// A restore changes the IDs and drops the members' host keys from the ledger.
func TestEvict_identityBeforeARestore(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{levelWithoutHostKeys, feature.OldestServed} {
		t.Run(fmt.Sprint("backup at level ", level), func(t *testing.T) {
			w := newTestEnv(t)
			w.log.level = level
			hosts := w.startHosts(3)
			own := issueOffline(t, hosts[0], "root", 0)
			ofOtherHost := issueOffline(t, hosts[0], "admin", 0)
			first := issueOffline(t, hosts[2], "app", 0)
			w.settle(hosts...)
			stolen := []*x509.Certificate{first, requestWith(t, hosts[2], own, "bob"), requestWith(t, hosts[0], first, "app")}

			m := w.restoreOn(hosts...)
			w.join(m[0])
			w.join(m[1])
			w.join(m[2])
			w.settle(m...)

			evict(t, m[0], &pb.EvictRequest{Member: 13, Caller: own.Raw})
			wantStatus(t, m[0], ledger.Revoked, "of the evicted host", stolen...)
			wantStatus(t, m[0], ledger.Valid, "the caller's", own)

			want := ledger.Valid
			if level == levelWithoutHostKeys {
				want = ledger.Revoked // nothing says that it is not from the evicted host
			}
			wantStatus(t, m[0], want, "of another host", ofOtherHost)
		})
	}
}

func TestEvict_renewalsOfAnUnidentifiedHost(t *testing.T) {
	t.Parallel()
	w := newTestEnvWithoutHostKeys(t)
	hosts := w.startHosts(2)
	cert := issueOffline(t, hosts[1], "app", 0)
	w.settle(hosts...)

	m := w.restoreOn(hosts...)
	w.join(m[0])
	w.join(m[1])

	for range 3 { // until the first one has left the inventory
		w.clock.advance(60 * 24 * time.Hour)
		w.settle(m...)
		cert = requestWith(t, m[0], cert, "app")
	}

	evict(t, m[0], &pb.EvictRequest{Member: 12})
	wantStatus(t, m[0], ledger.Revoked, "renewed", cert)
}

func TestEvict_keyOfAHostLeftOutOfARestore(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	hosts := w.startHosts(3)
	issueOffline(t, hosts[1], "app", 0)
	issueOffline(t, hosts[2], "app", 0)
	w.settle(hosts...)

	m := w.restoreOn(hosts[:2]...)
	w.join(m[0])
	w.join(m[1])
	w.settle(m...)

	_, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 2})
	pkitest.WantError(t, err, certificate.ErrRequest, "is now member c")
	if evict(t, m[0], &pb.EvictRequest{Member: 3}); !w.log.view.KeyEvicted(hosts[2].recipient()) {
		t.Error("the key is not recorded")
	}
}

func TestEvict_keyIsNeverAcceptedAgain(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	hosts := w.startHosts(3)
	key := hosts[2].recipient()
	evict(t, hosts[0], &pb.EvictRequest{Member: 3})
	secret, err := hosts[0].Issuer().RotateSecret(t.Context(), nil)
	must(t, err)
	w.settle(hosts[:2]...)

	_, err = hosts[0].Issuer().SetRecoveryKey(t.Context(), &pb.SetRecoveryKeyRequest{Recipient: key})
	pkitest.WantError(t, err, certificate.ErrRequest, "evicted host")

	m := w.restoreOn(hosts[:2]...)
	w.join(m[0])
	o := w.rejoin(hosts[2], 4)
	if o.Secret, err = vault.ParseSecret(secret.GetSecret()); err != nil {
		t.Fatal(err)
	}

	r := w.run(o)
	_, err = r.maintainOnce(t.Context(), w.member(4), w.log.view)
	pkitest.WantError(t, err, errStolenCAs, o.HostKeyFile, "delete that file and start")
	must(t, Seed(o.DataDir, 4, w.log.view))
	_, err = NewRenewer(o)
	pkitest.WantError(t, err, errStolenCAs, "delete that file and start")

	// A member that has not applied the eviction yet proposes its key.
	certify := func(id uint64) error {
		cmd, err := ledger.Certify(&pb.CertifiedMember{Id: id, Generation: 2, Serial: []byte{1}, NotAfter: 1, HostKey: key}, nil, w.clock.now().Unix())
		must(t, err)
		return w.member(id).Propose(t.Context(), cmd)
	}
	w.log.level = levelWithoutHostKeys
	if err := certify(4); err != nil { // as in an old log
		t.Errorf("below the level: %v", err)
	}

	w.log.level = feature.OldestServed
	w.settle(m[0])
	w.wantOpens("below the level", hosts, true, true, false)
	pkitest.WantError(t, certify(5), ledger.ErrRejected, "evicted host")

	must(t, os.Remove(o.HostKeyFile))
	w.join(w.run(o))
}

// The host joins again after the eviction was planned, and before it is committed.
func TestEvict_hostThatJoinsMeanwhile(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	rejoined := w.run(w.rejoin(m[2], 4))
	var c Cluster = &proposalHook{fakeMember: w.member(1), before: func() { w.join(rejoined) }}
	m[0].cluster.Store(&c)
	evict(t, m[0], &pb.EvictRequest{Member: 3})
	wantStatus(t, m[0], ledger.Revoked, "of the new member", rejoined.ring.Load().peer.leaf())
}

// proposalHook calls before ahead of each proposal.
type proposalHook struct {
	fakeMember
	before func()
}

func (h *proposalHook) Propose(ctx context.Context, cmd []byte) error {
	if h.before != nil {
		h.before()
	}
	return h.fakeMember.Propose(ctx, cmd)
}
