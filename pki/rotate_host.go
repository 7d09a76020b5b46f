package pki

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Once the client CA has expired, nobody can connect to request a rotation. A command on a member's host then
// leaves the request as a file (see catchup.go), sealed with a key that is derived from that of the newest peer CA.
// So only a holder of the CA keys can write or read a request, and the rotation itself makes it invalid.

// hostRotationTimeout is how long a request is valid, in case its command was killed.
const hostRotationTimeout = 30 * time.Second

// ErrOutcomeUnknown means that a rotation on a host was not confirmed, and may take effect all the same.
var ErrOutcomeUnknown = errors.New("the outcome of the rotation is unknown")

// adviseOnUnknown completes an error that wraps ErrOutcomeUnknown, for the user of the command.
func adviseOnUnknown(err error) error {
	return fmt.Errorf("%w; it may still take effect: when a majority of the members is running, it is safe to rotate again", err)
}

type hostRotation struct {
	NotAfter time.Time `json:"not_after"`
	ClientCA *pb.OwnCA `json:"client_ca,omitempty"`
}

type hostRotationResult struct {
	Error string            `json:"error,omitempty"`
	Trust *pb.TrustResponse `json:"trust,omitempty"`
}

// RotateOnHost makes the running member of a data directory rotate the CAs, as Issuer.RotateCA does. It needs no
// valid certificate. Errors: those of CatchUp, of ClientAuthority and of the rotation.
func RotateOnHost(ctx context.Context, dataDir string, k vault.Keychain, req *pb.RotateCARequest) (*pb.TrustResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, hostRotationTimeout)
	defer cancel()

	catchUpErr := CatchUp(ctx, dataDir)
	cas, err := openMirror(dataDir, k)
	if err != nil {
		return nil, err
	}
	if catchUpErr != nil {
		return nil, fmt.Errorf("%w; nothing has changed: start a majority of the members, including this one, and try again", catchUpErr)
	}

	deadline, _ := ctx.Deadline()
	sealed, err := cas.sealRotation(hostRotation{NotAfter: deadline, ClientCA: req.GetClientCa()})
	if err != nil {
		return nil, err
	}

	path := mirrorPath(dataDir, mirrorRotate+rand.Text())
	defer removeAll([]string{path, resultPath(path)})              //nolint:errcheck // a request expires, and a result has no secret
	if err := durable.WriteFile(path, sealed, 0o644); err != nil { // the member may run as another user
		return nil, err
	}
	if awaitRemoval(ctx, dataDir, []string{path}) != nil {
		return nil, adviseOnUnknown(fmt.Errorf("%w: the member did not respond (check its log)", ErrOutcomeUnknown))
	}
	return readRotationResult(resultPath(path))
}

// resultPath returns the file in which the member responds to a request.
func resultPath(request string) string {
	dir, name := filepath.Split(request)
	return dir + mirrorRotated + strings.TrimPrefix(name, mirrorRotate)
}

func readRotationResult(path string) (*pb.TrustResponse, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("the member's log says whether the CAs were rotated, but its response is missing: %w", err)
	}

	var result hostRotationResult
	if err := json.Unmarshal(text, &result); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if result.Error != "" {
		return nil, errors.New(result.Error)
	}
	return result.Trust, nil
}

// serveRotations responds to the requests of RotateOnHost.
func (r *Renewer) serveRotations(ctx context.Context) error {
	for _, path := range mirrorFiles(r.o.DataDir, mirrorRotate) {
		sealed, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // the command has given up
			continue
		}

		var result hostRotationResult
		if err == nil {
			result.Trust, err = r.rotateFor(ctx, sealed)
		}
		switch {
		case errors.Is(err, ErrOutcomeUnknown):
			result.Error = adviseOnUnknown(err).Error()
			r.o.Log.Warn().Err(err).Msg("a request on this host to rotate the CAs was not confirmed, and may still take effect")
		case err != nil:
			result.Error = err.Error()
			r.o.Log.Warn().Err(err).Msg("a request on this host to rotate the CAs has failed")
		}

		text, err := json.Marshal(result)
		if err != nil {
			return err
		}

		// The request is removed even without a response, so that it is not repeated.
		writeErr := durable.WriteFile(resultPath(path), text, 0o600)
		if err := errors.Join(writeErr, durable.Remove(path)); err != nil {
			return err
		}
	}
	return nil
}

// rotateFor carries out a sealed request.
func (r *Renewer) rotateFor(ctx context.Context, sealed []byte) (trust *pb.TrustResponse, err error) {
	ring, _, err := r.signingRing()
	if err != nil {
		return nil, err
	}
	request, err := ring.cas.unsealRotation(sealed)
	if err != nil {
		return nil, err
	}
	if time.Now().After(request.NotAfter) {
		return nil, errors.New("the request has expired")
	}

	err = r.o.AuditRotation(func() (err error) {
		trust, err = r.Issuer().RotateCA(ctx, &pb.RotateCARequest{ClientCa: request.ClientCA})
		if _, unconfirmed := errors.AsType[unconfirmedError](err); unconfirmed {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
		}
		return err
	})
	return trust, err
}

func (a *authorities) sealRotation(request hostRotation) ([]byte, error) {
	aead, err := a.rotationCipher()
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, plain, nil), nil
}

func (a *authorities) unsealRotation(sealed []byte) (request hostRotation, err error) {
	aead, err := a.rotationCipher()
	if err != nil {
		return request, err
	}
	plain, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return request, errors.New("the request does not match the current CAs, which somebody else may have just rotated")
	}
	err = json.Unmarshal(plain, &request)
	return request, err
}

func (a *authorities) rotationCipher() (cipher.AEAD, error) {
	secret, err := a.peer.KeyDER()
	if err != nil {
		return nil, err
	}
	const aes256 = 32
	key, err := hkdf.Key(sha256.New, secret, nil, "conclave: rotate the CAs on a host", aes256)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
