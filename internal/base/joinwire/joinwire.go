package joinwire

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	// Protocol is the name of the protocol in the TLS handshake (ALPN).
	Protocol = "conclave-join/1"
	// MemberCertificate is offered beside a client's real protocols, and never selected. It requests the certificate
	// of the built-in CA, as Protocol does, even for a host name of --sni-cert-file.
	MemberCertificate = "conclave-member-certificate"
	// Timeout bounds a connection, up to the response.
	Timeout = 30 * time.Second
	// connectTimeout bounds it up to the end of the handshake, so that the caller can soon try another member.
	connectTimeout = 5 * time.Second
	// maxResponse bounds a response in bytes. That for a member includes all CA generations.
	maxResponse = 8 << 20
)

// ErrURL means that a URL is malformed, or would not use TLS.
var ErrURL = errors.New("tokens require an https URL")

// Exchange sends a request to an https or unixs URL, after config has verified the server, and reads the response.
func Exchange(ctx context.Context, dial func(ctx context.Context, network, addr string) (net.Conn, error), to string, config *tls.Config, req, resp proto.Message) error {
	u, err := url.Parse(to)
	if err != nil || (u.Scheme != "https" && u.Scheme != "unixs") {
		return ErrURL
	}
	network, addr := "tcp", u.Host
	if u.Scheme == "unixs" {
		network, addr = "unix", u.Host+u.Path
	}

	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	connecting, stop := context.WithTimeout(ctx, connectTimeout)
	defer stop()
	raw, err := dial(connecting, network, addr)
	if err != nil {
		return err
	}
	defer raw.Close() //nolint:errcheck // the exchange is over

	// A deadline in the past interrupts a blocked read or write.
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()

	config = config.Clone()
	config.MinVersion = tls.VersionTLS13
	config.NextProtos = []string{Protocol}
	if config.ServerName == "" {
		config.ServerName = u.Hostname()
	}

	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(connecting); err != nil {
		if strings.Contains(err.Error(), "no application protocol") {
			err = errors.New("the member does not support tokens, or does not use the built-in CA: specify another URL, or upgrade that member")
		}
		return err
	}

	if err := Write(conn, req); err != nil {
		return err
	}
	if err := Read(conn, maxResponse, resp); err != nil {
		return fmt.Errorf("no response: %w", err)
	}
	return nil
}

// Write sends one message, preceded by its length as a 4-byte big-endian integer.
func Write(w io.Writer, m proto.Message) error {
	b, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

// Read receives one message of up to limit bytes.
func Read(r io.Reader, limit uint32, m proto.Message) error {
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

// ErrStandby matches the error of a request with a valid token, if the cluster has no place for another member.
var ErrStandby = errors.New("this host is a standby")
