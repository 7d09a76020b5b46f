package ledger

import (
	"crypto/sha256"
	"errors"
	"slices"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// vaultOf is a vault that one member can open.
func vaultOf(number uint64) *pb.Vault {
	return &pb.Vault{Number: number, Sealed: []byte("sealed"), Openers: []*pb.Opener{{Recipient: "age1x", Member: 7}}}
}

func nextGeneration(n uint64) *pb.Generation {
	g := generation(n, "g")
	g.SealedPeerKey = nil
	g.SealedClientKey = nil
	g.PeerCaSuccessor = []byte("successor")
	return g
}

func TestTrust_replacesCAs(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "g")))
	f.apply(Certify(member(7, "a"), nil, 1000))
	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(1), Admission: &pb.Admission{Ca: []byte("ca")}}, 1000))

	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(2), Generation: nextGeneration(2)}, 2000))
	trust := f.commit().Trust()
	if g := trust.GetGenerations(); len(g) != 2 || g[0].GetSealedPeerKey() != nil || g[0].GetRetired() != 0 || string(trust.GetAdmission().GetCa()) != "ca" {
		t.Fatalf("after new CAs: %v", trust)
	}

	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(3), Retire: 1}, 3000))
	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(4), Generation: nextGeneration(3), Distrust: true, Evict: 7, Admission: &pb.Admission{Since: 4000}}, 4000))
	view := f.commit()
	g := view.Trust().GetGenerations()
	if g[0].GetRetired() != 3000 || g[0].GetDistrusted() != 4000 || g[1].GetRetired() != 0 || g[1].GetDistrusted() != 4000 || g[2].GetDistrusted() != 0 {
		t.Fatalf("after an eviction: %v", g)
	}

	// The evicted member cannot be certified again while it is still connected.
	cmd, err := Certify(member(7, "b"), nil, 5000)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.l.Apply(cmd); !errors.Is(err, ErrRejected) {
		t.Errorf("an evicted member is certified: %v", err)
	}

	if m, _ := view.Certified(7); !m.GetEvicted() || view.Trust().GetAdmission().GetCa() != nil || view.Trust().GetVault().GetNumber() != 4 {
		t.Fatalf("member %v, trust %v", m, view.Trust())
	}
}

func TestTrust_refusals(t *testing.T) {
	f := open(t)
	admission := &pb.Admission{Ca: []byte("ca")}
	refused := func(c *pb.ChangeTrust, want error) {
		t.Helper()
		before := f.commit().Digest()
		cmd, err := Change(c, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if changed, err := f.l.Apply(cmd); changed || !errors.Is(err, want) {
			t.Fatalf("%v: changed %v, %v", c, changed, err)
		}
		if v, _ := f.l.Freeze(); v.Digest() != before {
			t.Fatalf("%v changed the ledger", c)
		}
	}

	refused(&pb.ChangeTrust{Vault: vaultOf(1), Admission: admission}, ErrRejected) // no CAs
	f.apply(Create(generation(1, "g")))
	refused(&pb.ChangeTrust{Vault: vaultOf(1)}, ErrRejected)
	f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(1), Admission: admission}, 1000))

	refused(&pb.ChangeTrust{Vault: vaultOf(1)}, ErrConflict)
	refused(&pb.ChangeTrust{Vault: vaultOf(3)}, ErrConflict)
	refused(&pb.ChangeTrust{Vault: &pb.Vault{Number: 2, Sealed: []byte("x")}}, ErrRejected)
	refused(&pb.ChangeTrust{Vault: vaultOf(2), Retire: 1}, ErrRejected)
	refused(&pb.ChangeTrust{Vault: vaultOf(2), Distrust: true}, ErrRejected)
	refused(&pb.ChangeTrust{Vault: vaultOf(2), Generation: nextGeneration(3)}, ErrRejected)
	refused(&pb.ChangeTrust{Vault: vaultOf(2), Generation: generation(2, "g")}, ErrRejected)

	foreignDomain := nextGeneration(2)
	foreignDomain.TrustDomain = "other"
	refused(&pb.ChangeTrust{Vault: vaultOf(2), Generation: foreignDomain}, ErrRejected)

	for _, issuers := range [][][]byte{make([][]byte, 1), {make([]byte, maxBlob+1)}, slices.Repeat([][]byte{[]byte("ca")}, MaxIssuers+1)} {
		invalid := nextGeneration(2)
		invalid.ClientCaIssuers = issuers
		refused(&pb.ChangeTrust{Vault: vaultOf(2), Generation: invalid}, ErrRejected)
	}
}

func TestNoted_certificateNotSerial(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "g")))
	i := issued(1, 9000)
	f.apply(Record([]*pb.Issued{i}, 1000))
	if f.commit().InInventory(i.GetSerial(), []byte("certificate")) {
		t.Fatal("a certificate counts as recorded although only its serial number matches")
	}

	i = issued(1, 9000)
	sum := sha256.Sum256([]byte("certificate"))
	i.Sha256 = sum[:]
	f.apply(Record([]*pb.Issued{i}, 1000))
	if v := f.commit(); !v.InInventory(i.GetSerial(), []byte("certificate")) || v.InInventory(i.GetSerial(), []byte("another")) {
		t.Fatal("a certificate is not known by its SHA-256")
	}
}
