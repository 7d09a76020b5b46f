package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// The files of <data-dir>/pki. Each is replaced as a whole. A certificate and its key are in one
// file, since a crash could replace only one of two.
const (
	mirrorDir      = "pki"
	mirrorFile     = "mirror.pb"     // Mirror: the running CAs, keys sealed
	mirrorPeer     = "peer.pem"      // this member's peer certificate, chain and key
	mirrorServer   = "server.pem"    // this member's server certificate and key
	mirrorPeerCA   = "peer-ca.pem"   // for people and their tools; never read back
	mirrorClientCA = "client-ca.pem" // what clients trust (--cacert); never read back
	mirrorOldCAs   = "old-cas.pem"   // see externalCAs; absent if there are none
	mirrorNote     = "issued-"       // and SERIAL[_REPLACED].GENERATION: Issued, of a certificate issued offline
	mirrorRevoked  = "revocations"   // the revocation generation, in decimal
	mirrorRenewals = "renewals.json" // which certificates may be renewed offline
	mirrorCatchUp  = "catch-up-"     // and a random suffix: an empty file, see CatchUp
	mirrorRotate   = "rotate-"       // and a random suffix: a sealed request, see RotateOnHost
	mirrorRotated  = "rotated-"      // and the same suffix: the response

	// The formats of mirror.pb. The second one, from feature level 4 on, has the keys of the CAs in a
	// vault. Programs that know only the first refuse it.
	mirrorFormat      = 1
	mirrorVaultFormat = 2
)

// ErrNoMirror means that a data directory contains no CAs, since its member was never part of a
// formed cluster.
var ErrNoMirror = errors.New("no certificate authorities found")

// mirrorPath returns the path of a file in <data-dir>/pki.
func mirrorPath(dataDir, name string) string { return filepath.Join(dataDir, mirrorDir, name) }

// loadMirror reads a member's copy of the CAs. If there is none, the error wraps ErrNoMirror.
func loadMirror(dataDir string) (*pb.Mirror, error) {
	path := mirrorPath(dataDir, mirrorFile)
	b, err := durable.ReadChecked(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", filepath.Dir(path), ErrNoMirror)
	}
	if err != nil && !errors.Is(err, durable.ErrDamaged) {
		return nil, err
	}

	m := new(pb.Mirror)
	if err != nil || proto.Unmarshal(b, m) != nil {
		return nil, fmt.Errorf("%s is damaged: remove the file, and start the member with --cluster-secret-file", path)
	}
	if f := m.GetFormat(); f != mirrorFormat && f != mirrorVaultFormat {
		return nil, fmt.Errorf("%s has format %d, but this version supports formats up to %d: run a newer version of conclave", path, f, mirrorVaultFormat)
	}

	if m.GetTrust() == nil { // from before the CAs could be replaced
		m.Trust = &pb.Trust{Generations: []*pb.Generation{m.GetGeneration()}}
	}
	return m, nil
}

// loadGenerations is loadMirror that also parses the CAs.
func loadGenerations(dataDir string) (*pb.Mirror, []*roots, error) {
	m, err := loadMirror(dataDir)
	if err != nil {
		return nil, nil, err
	}
	known, err := parseTrust(m.GetTrust())
	return m, known, err
}

// saveMirror writes a copy of the CAs to the member's data directory: the directory with mode
// 0700, files with 0600. The private keys are sealed as in the ledger.
func saveMirror(dataDir string, member uint64, t *pb.Trust, known []*roots) error {
	if err := durable.MkdirAll(filepath.Join(dataDir, mirrorDir), 0o700); err != nil {
		return fmt.Errorf("save the CAs: %w", err)
	}

	newest := len(known) - 1
	format := uint64(mirrorFormat)
	if t.GetVault() != nil {
		format = mirrorVaultFormat
	}
	b, err := proto.Marshal(&pb.Mirror{Format: format, Generation: t.GetGenerations()[newest], Member: member, Trust: t})
	if err != nil {
		return fmt.Errorf("save the CAs: %w", err)
	}

	trusted, err := storedBundle(dataDir, known)
	if err != nil {
		return fmt.Errorf("save the CAs: %w", err)
	}
	for _, f := range []struct {
		name string
		data []byte
	}{
		{mirrorPeerCA, certificate.EncodeCertificates(known[newest].peer)},
		{mirrorClientCA, trusted},
		{mirrorFile, b}, // last: it commits the mirror
	} {
		if err := durable.WriteChecked(mirrorPath(dataDir, f.name), f.data, 0o600); err != nil {
			return fmt.Errorf("save the CAs: %w", err)
		}
	}
	return nil
}

// Inherit copies the CAs and notes of the member in data directory from to a new member in data directory
// to. The new member issues its certificates at its start, with the cluster secret. Without CAs
// in from, Inherit does nothing.
func Inherit(from, to string, member uint64) error {
	m, known, err := loadGenerations(from)
	if errors.Is(err, ErrNoMirror) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := saveMirror(to, member, m.GetTrust(), known); err != nil {
		return err
	}
	return copyNotes(from, to)
}

// ClientAuthority opens the newest valid client CA in a member's data directory. The member may be running.
// It changes nothing.
func ClientAuthority(dataDir string, k vault.Keychain) (*certificate.Authority, error) {
	a, err := openMirror(dataDir, k)
	if err != nil {
		return nil, err
	}
	return a.signing(time.Now()), nil
}

// PeerAuthority is ClientAuthority for the peer CA. A member that does not know the ledger yet accepts
// certificates of this CA only if the cross-certificate follows them. To verify them, the CA alone is enough.
func PeerAuthority(dataDir string, k vault.Keychain) (*certificate.Authority, error) {
	a, err := openMirror(dataDir, k)
	if err != nil {
		return nil, err
	}
	return a.peer, nil
}

// ClientCAs returns the CAs that clients of the cluster have to trust (--cacert), in PEM, as the
// member with this data directory knows them.
func ClientCAs(dataDir string) ([]byte, error) {
	_, known, err := loadGenerations(dataDir)
	if err != nil {
		return nil, err
	}
	return storedBundle(dataDir, known)
}

func openMirror(dataDir string, k vault.Keychain) (*authorities, error) {
	m, err := loadMirror(dataDir)
	if errors.Is(err, ErrNoMirror) {
		return nil, fmt.Errorf("--data-dir %s: %w; specify the data directory of a member that has joined the cluster", dataDir, ErrNoMirror)
	}
	if err != nil {
		return nil, fmt.Errorf("--data-dir %s: %w", dataDir, err)
	}
	keys, err := k.Open(m.GetTrust())
	if errors.Is(err, vault.ErrLocked) {
		return nil, fmt.Errorf("--data-dir %s: %w. If the cluster secret was rotated, specify the current --cluster-secret-file, or the --host-key-file of this host", dataDir, err)
	}
	if err != nil {
		return nil, err
	}
	return openAuthorities(m.GetTrust(), keys)
}
