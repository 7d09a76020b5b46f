package pki

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestJoin_member(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.memberToken()
	dir := t.TempDir()
	joined, err := joinReq.JoinAsMember(t.Context(), dir)
	must(t, err)
	if joined.GetId() != newMemberID || joined.GetName() != "m4" || joined.GetCluster().GetClusterId() != 9 || len(joined.GetCluster().GetMembers()) != 2 {
		t.Errorf("the answer is %v", joined)
	}

	o := p.options(newMemberID, dir)
	o.Secret = nil
	r, err := NewRenewer(o)
	must(t, err)
	p.join(r)

	for name, h := range map[string]pkitest.Handshake{
		"dials":      pkitest.Shake(t, r.PeerClient(1), p.members[0].PeerServer()),
		"is dialled": pkitest.Shake(t, p.members[0].PeerClient(newMemberID), r.PeerServer()),
	} {
		if h.ClientErr != nil || h.ServerErr != nil {
			t.Errorf("%s: client %v, server %v", name, h.ClientErr, h.ServerErr)
		}
	}

	// A host that has only the secret verifies the new member through the peer CA's cross-certificate.
	dialled := pkitest.Shake(t, p.members[0].PeerClient(newMemberID), r.PeerServer()).Client
	if err := p.start(2, t.TempDir()).verifyDialled(dialled, newMemberID); err != nil {
		t.Errorf("before the ledger is known: %v", err)
	}

	if got := p.issuedBy("root, join token " + joinReq.Token.ID()); len(got) != 2 {
		t.Errorf("the inventory has %v", got)
	}

	// After a crash, the stored result is used without another request.
	p.clock.advance(time.Hour)
	if repeated, err := joinReq.JoinAsMember(t.Context(), dir); err != nil || repeated.GetId() != newMemberID {
		t.Errorf("again: %v, %v", repeated, err)
	}

	ForgetJoined(dir)
	if stored, err := Joined(dir); stored != nil || err != nil {
		t.Errorf("after its start there is %v, %v", stored, err)
	}
}

func TestJoin_memberRefusals(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.memberToken()
	secondReq := p.memberToken()
	wantRefused := func(want string, joinReq JoinRequest) {
		t.Helper()
		if _, err := joinReq.JoinAsMember(t.Context(), t.TempDir()); !errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	wantRefused("the token is for a client, user \"alice\"", p.clientToken())
	table := p.cluster.GetMembers()
	p.cluster.Members = table[:1]
	wantRefused("member m4 (4) is no longer in the cluster", joinReq)
	p.cluster.Members = table

	table[1].Name = "m4"
	wantRefused("member m4 has started already", secondReq)
	_, err := p.members[0].Issuer().CreateJoinToken(t.Context(), &pb.CreateJoinTokenRequest{Key: joinReq.Token.public(), Member: "m4", PeerUrls: []string{newMemberURL}})
	if !errors.Is(err, certificate.ErrRequest) || !strings.Contains(err.Error(), "has started already") {
		t.Errorf("a token for a member that runs: %v", err)
	}

	_, err = p.members[0].Issuer().CreateJoinToken(t.Context(), &pb.CreateJoinTokenRequest{Key: joinReq.Token.public(), Member: "m5", PeerUrls: []string{"https://m5:2380"}})
	if !errors.Is(err, certificate.ErrRequest) || !strings.Contains(err.Error(), "conclave member add m5 --peer-urls=https://m5:2380 --join-token FILE") {
		t.Errorf("a token for an unknown member: %v", err)
	}
}

// A member that never had the cluster secret renews its certificates like any other: the keys
// of the CAs are sealed to its host's key.
func TestJoin_memberRenews(t *testing.T) {
	p := newJoinCluster(t, 1)
	dir := filepath.Join(t.TempDir(), "d")
	if _, err := p.memberToken().JoinAsMember(t.Context(), dir); err != nil {
		t.Fatal(err)
	}

	o := p.hostOptions(newMemberID, dir)
	o.Secret = nil
	o.ServerHosts = nil
	r := p.run(o)
	p.join(r)
	p.settle(p.members[0], r)

	first := r.ring.Load().peer.leaf()
	p.clock.advance(certificate.MemberLifetime / 4 * 3)
	p.settle(r)
	if renewed := r.ring.Load().peer.leaf(); renewed.Equal(first) || renewed.NotAfter.Sub(p.clock.now()) != certificate.MemberLifetime {
		t.Errorf("the certificate expires at %v, and the first one at %v", renewed.NotAfter, first.NotAfter)
	}
	wantPeersConnect(t, p.members[0], r)
}

// A joining member replays the log from its beginning, including CAs that were replaced before it joined.
func TestJoin_memberReadsOfOldCAs(t *testing.T) {
	p := newJoinCluster(t, 1)
	old := p.member(1).Ledger().Trust()
	if _, err := p.members[0].Issuer().RotateCA(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	p.settle(p.members[0])

	dir := t.TempDir()
	if _, err := p.memberToken().JoinAsMember(t.Context(), dir); err != nil {
		t.Fatal(err)
	}

	o := p.options(newMemberID, dir)
	o.Secret = nil
	r, err := NewRenewer(o)
	must(t, err)

	must(t, r.adopt(old))
	if r, err = NewRenewer(o); err != nil {
		t.Fatalf("after a restart during the replay: %v", err)
	}

	must(t, r.adopt(p.member(1).Ledger().Trust()))
	if ring := r.ring.Load(); ring.admission || ring.server == nil {
		t.Error("the member has lost its certificates")
	}
}

// laggingMember learns that a token's creator was demoted only when it applies the token's use.
type laggingMember struct{ Cluster }

func (m laggingMember) CheckJoinToken(t *pb.JoinToken) error {
	if m.Ledger().Token(t.GetId()).GetUsed() != 0 {
		return errors.New("its creator was demoted")
	}
	return nil
}

func TestJoin_creatorDemotedMeanwhile(t *testing.T) {
	p := newJoinCluster(t, 1)
	request := p.clientToken()
	var lagging Cluster = laggingMember{*p.members[0].cluster.Load()}
	p.members[0].cluster.Store(&lagging)

	_, err := request.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false)
	if !errors.Is(err, ErrJoin) {
		t.Errorf("got %v, want a refusal", err)
	}
}
