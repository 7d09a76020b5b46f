package pki

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

const (
	// joinKeyFile is the file in the data directory with the key for which a token is being used. After a crash
	// the token works again for this key, and for no other.
	joinKeyFile = "join-key.pem"
	// mirrorJoined is the file with the response to a token. It exists until the member has started.
	mirrorJoined = "joined.pb"
)

// JoinAsMember requests the certificates for the token's member, and writes them to its data directory with
// the cluster's CAs. The response has the member's ID and the other members. The error wraps ErrJoin if the
// cluster refuses permanently.
func (a JoinRequest) JoinAsMember(ctx context.Context, dataDir string) (*pb.JoinResponse, error) {
	if a.Token.user != "" {
		return nil, wording.Refuse(ErrJoin, "the token is for a client, user %q: use it with conclave cert request", a.Token.user)
	}
	if stored, err := Joined(dataDir); err != nil || (stored != nil && string(stored.GetToken()) == string(a.Token.id())) {
		return stored, err
	}

	if err := durable.MkdirAll(dataDir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(dataDir, joinKeyFile)
	key, err := certificate.EnsureKey(path)
	if err != nil {
		return nil, err
	}

	resp, err := a.requestCertificate(ctx, key)
	if errors.Is(err, ErrJoin) {
		_ = os.Remove(path) // no longer needed
	}
	if err != nil {
		return nil, err
	}

	if err := saveJoined(dataDir, key, resp); err != nil {
		return nil, fmt.Errorf("save the certificates obtained with the join token: %w", err)
	}
	return resp, os.Remove(path)
}

func saveJoined(dataDir string, key crypto.Signer, resp *pb.JoinResponse) error {
	known, err := parseTrust(resp.GetTrust())
	if err != nil {
		return err
	}
	peer, err := x509.ParseCertificate(resp.GetPeerCertificate())
	if err != nil {
		return err
	}
	server, err := x509.ParseCertificate(resp.GetServerCertificate())
	if err != nil {
		return err
	}

	serverCAs := (&keyring{known: known}).signerOf(server)
	if serverCAs == nil || serverCAs.retired {
		return errors.New("the server certificate in the response is not from a current CA")
	}
	peerCred := newCredential(key, peer)
	serverCred := newCredential(key, server, certificate.Intermediates(serverCAs.clientCA, serverCAs.issuers)...)
	matchKey := certificate.Matches(peer, key) && certificate.Matches(server, key)
	if !matchKey || !peerCred.signedBy(known[len(known)-1].peer) || !serverCred.signedBy(serverCAs.clientCA) {
		return errors.New("the certificates in the response do not match the key or the CAs")
	}

	if err := durable.MkdirAll(filepath.Join(dataDir, mirrorDir), 0o700); err != nil {
		return err
	}

	stripped := proto.CloneOf(resp)
	stripped.Trust = nil
	stripped.PeerCertificate = nil
	stripped.ServerCertificate = nil
	b, err := proto.Marshal(stripped)
	if err != nil {
		return err
	}

	if err := peerCred.save(mirrorPath(dataDir, mirrorPeer)); err != nil {
		return err
	}
	if err := serverCred.save(mirrorPath(dataDir, mirrorServer)); err != nil {
		return err
	}
	if err := durable.WriteChecked(mirrorPath(dataDir, mirrorJoined), b, 0o600); err != nil {
		return err
	}
	return saveMirror(dataDir, resp.GetId(), resp.GetTrust(), known)
}

// Joined returns the answer that JoinAsMember stored in a data directory whose member has not started
// yet, nil if there is none.
func Joined(dataDir string) (*pb.JoinResponse, error) {
	path := mirrorPath(dataDir, mirrorJoined)
	b, err := durable.ReadChecked(path)
	if _, mirrorErr := loadMirror(dataDir); errors.Is(err, fs.ErrNotExist) || errors.Is(mirrorErr, ErrNoMirror) {
		return nil, nil
	}
	resp := new(pb.JoinResponse)
	if err == nil {
		err = proto.Unmarshal(b, resp)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; run `conclave reset`, and start with a new token", path, err)
	}
	return resp, nil
}

// ForgetJoined deletes what Joined returns. It is called once the member has started.
func ForgetJoined(dataDir string) {
	_ = durable.RemoveChecked(mirrorPath(dataDir, mirrorJoined)) // usually the file does not exist
}
