package vault

import (
	"fmt"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// The purposes CA keys are sealed for.
const (
	SealPeerCA   = "peer CA"
	SealClientCA = "client CA"
)

// sealContext binds a sealed CA key to its trust domain and generation.
func sealContext(purpose, trustDomain string, generation uint64) string {
	return fmt.Sprintf("key of the %s, generation %d, trust domain %s", purpose, generation, trustDomain)
}

// NewGeneration creates the running CAs of a cluster, with sealed private keys. The leader proposes
// them if the cluster has none.
func (s *Secret) NewGeneration(number uint64, now time.Time) (*pb.Generation, error) {
	begins := calendar.Begins(now, certificate.CALifetime)
	peer, err := NewClusterCA(SealPeerCA, s.trustDomain, number, now, begins)
	if err != nil {
		return nil, err
	}
	client, err := NewClusterCA(SealClientCA, s.trustDomain, number, now, begins)
	if err != nil {
		return nil, err
	}
	return s.FirstGeneration(number, peer, client, now)
}

// FirstGeneration returns the first generation of a cluster, with these CAs sealed under the cluster
// secret.
func (s *Secret) FirstGeneration(number uint64, peer, client *certificate.Authority, now time.Time) (*pb.Generation, error) {
	cross, err := s.admission.Cross(peer, now)
	if err != nil {
		return nil, fmt.Errorf("cross-sign the peer CA: %w", err)
	}
	g := &pb.Generation{
		Number: number, TrustDomain: s.trustDomain, Created: now.Unix(),
		PeerCa: peer.Certificate().Raw, PeerCaCross: cross.Raw, ClientCa: client.Certificate().Raw,
	}
	if g.SealedPeerKey, err = s.sealCA(SealPeerCA, number, peer); err != nil {
		return nil, err
	}
	if g.SealedClientKey, err = s.sealCA(SealClientCA, number, client); err != nil {
		return nil, err
	}
	return g, nil
}

// NewClusterCA creates a running CA. purpose is SealPeerCA or SealClientCA.
func NewClusterCA(purpose, trustDomain string, number uint64, now, notBefore time.Time) (*certificate.Authority, error) {
	return certificate.NewAuthority(certificate.AuthorityOptions{
		CN:          fmt.Sprintf("conclave %s %s generation %d", purpose, trustDomain, number),
		TrustDomain: trustDomain,
		Now:         now,
		Begins:      notBefore,
	})
}

func (s *Secret) sealCA(purpose string, number uint64, ca *certificate.Authority) ([]byte, error) {
	der, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	return s.Seal(sealContext(purpose, s.trustDomain, number), der)
}
