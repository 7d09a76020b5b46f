package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
)

// RejectsPlaintext reports whether a member's client port closes a connection without TLS. A successful handshake
// does not show that, because http and https may share a port. It returns false if ctx expires first.
func RejectsPlaintext(ctx context.Context, address string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer c.Close() //nolint:errcheck // only a probe
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	if _, err := io.WriteString(c, debugPreface+preface+emptySettings); err != nil {
		return false
	}
	_, err = c.Read(make([]byte, 1))
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// isProbe reports whether a handshake failed on the bytes that RejectsPlaintext sends.
func isProbe(err error) bool {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok && strings.HasPrefix(debugPreface, string(record.RecordHeader[:]))
}
