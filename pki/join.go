package pki

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"

	"github.com/conclave-kv/conclave/internal/base/joinwire"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// JoinProtocol is the application protocol (ALPN) for holders of a token. A member uses it on the
// peer port, a client on the client port. The holder presents no certificate, sends one JoinRequest and
// gets one JoinResponse.
const JoinProtocol = joinwire.Protocol

// maxJoinRequest bounds a request in bytes.
const maxJoinRequest = certificate.MaxCSR + 4<<10

// ErrJoin is wrapped when the cluster rejects a join token permanently: retrying does not help.
var ErrJoin = errors.New("join token rejected")

// joinSignedData returns what the token's key signs. It contains the request's own key, so that an intermediary
// cannot obtain the certificate for another key.
func joinSignedData(r *pb.JoinRequest) []byte {
	text := []byte(JoinProtocol + "\x00")
	for _, part := range [][]byte{r.GetToken(), []byte(r.GetTrustDomain()), r.GetCsr()} {
		text = binary.BigEndian.AppendUint32(text, uint32(len(part)))
		text = append(text, part...)
	}
	return text
}

// joinSignedBy reports whether the holder of the token's key made the request.
func joinSignedBy(key []byte, r *pb.JoinRequest) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, joinSignedData(r), r.GetSignature())
}
