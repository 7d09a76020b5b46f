package pki

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// pendingSuffix marks a key without a certificate yet. It is kept because the token works for no
// other key.
const pendingSuffix = ".pending"

// JoinAsClient requests the certificate for the token's user, and writes it to out with its key and the CA. A
// call after an interrupted one uses the same key, so that the token still works. The error wraps ErrJoin if
// the cluster refuses permanently.
func (a JoinRequest) JoinAsClient(ctx context.Context, out certificate.Output, force bool) (*pb.IssueResponse, error) {
	if a.Token.user == "" {
		return nil, wording.Refuse(ErrJoin, "the token is for member %s: start that member with conclave --join-token-file", a.Token.member)
	}

	if err := durable.MkdirAll(filepath.Dir(out.Cert), 0o700); err != nil {
		return nil, err
	}
	pending := out.Key + pendingSuffix
	key, err := certificate.EnsureKey(pending)
	if err != nil {
		return nil, err
	}

	resp, err := a.requestCertificate(ctx, key)
	if errors.Is(err, ErrJoin) {
		_ = os.Remove(pending) // no longer needed
	}
	if err != nil {
		return nil, err
	}

	issued := resp.GetIssued()
	cert, err := certificate.FirstCertificate(issued.GetCertificatePem())
	if err != nil || !certificate.Matches(cert, key) {
		return nil, errors.New("the response contains no certificate for this key")
	}

	keyPEM, err := certificate.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	if err := out.Write(issued.GetCertificatePem(), keyPEM, issued.GetCaPem(), force); err != nil {
		return nil, err
	}
	return issued, os.Remove(pending)
}

// Spend uses up a client's token, and discards the certificate. The token is bound to the key in keyFile, so that
// one which was used for that key is accepted again. If keyFile is empty, it is bound to a key that nobody keeps.
func (a JoinRequest) Spend(ctx context.Context, keyFile string) error {
	key, err := certificate.NewKey()
	if keyFile != "" {
		key, err = certificate.EnsureKey(keyFile)
	}
	if err != nil {
		return err
	}

	_, err = a.requestCertificate(ctx, key)
	return err
}
