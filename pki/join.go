package pki

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// JoinProtocol is the application protocol (ALPN) for holders of a join token. A member uses it on the
// peer port, a client on the client port. The holder presents no certificate, sends one JoinRequest and
// gets one JoinResponse.
const JoinProtocol = "conclave-join/1"

const (
	// maxJoinRequest and maxJoinResponse bound the messages in bytes.
	maxJoinRequest  = certificate.MaxCSR + 4<<10
	maxJoinResponse = 8 << 20 // includes all CA generations
	// joinTimeout bounds a connection, from its handshake to the answer.
	joinTimeout = 30 * time.Second
)

// ErrJoin is wrapped when the cluster rejects a join token permanently: retrying does not help.
var ErrJoin = errors.New("join token rejected")

// joinSigned returns what the token's key signs. It contains the request's own key, so that an intermediary
// cannot obtain the certificate for another key.
func joinSigned(r *pb.JoinRequest) []byte {
	text := []byte(JoinProtocol + "\x00")
	for _, part := range [][]byte{r.GetToken(), []byte(r.GetTrustDomain()), r.GetCsr()} {
		text = binary.BigEndian.AppendUint32(text, uint32(len(part)))
		text = append(text, part...)
	}
	return text
}

// joinSignedBy reports whether the holder of the token's key made the request.
func joinSignedBy(key []byte, r *pb.JoinRequest) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, joinSigned(r), r.GetSignature())
}

func writeJoin(w io.Writer, m proto.Message) error {
	b, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readJoin(r io.Reader, limit uint32, m proto.Message) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > limit {
		return fmt.Errorf("message of %d bytes exceeds the limit of %d", n, limit)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return proto.Unmarshal(b, m)
}
