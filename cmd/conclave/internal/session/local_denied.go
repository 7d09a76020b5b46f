package session

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// This file recognizes a command that was run without sudo.

// portProbeTimeout bounds each request with which RequiresTLS examines a port.
const portProbeTimeout = time.Second

// useSudo is the remedy for a file of the member that the caller may not read.
const useSudo = "use sudo, or run the command as the member's user"

// Unreadable returns a problem for the first of these files that the caller may not read, or nil. Root gets none,
// because sudo would not help.
func Unreadable(paths ...string) *problem.Problem {
	if os.Geteuid() == 0 {
		return nil
	}

	for _, path := range paths {
		if access.ReadDenied(path) {
			p := problem.New("needs-sudo", "user %s cannot read %s: permission denied", currentUser(), path)
			return new(p.With(problem.Do(useSudo)).Wrap(fs.ErrPermission))
		}
	}
	return nil
}

// UnreadableMember is Unreadable for a member's data and secret. The owner of the data directory gets no problem:
// that is the member's user, so the file's permissions are at fault.
func UnreadableMember(cfg daemon.Config) *problem.Problem {
	if ownedByCaller(cfg.DataDir) {
		return nil
	}
	return Unreadable(cfg.DataDir, filepath.Join(cfg.DataDir, "member"), filepath.Join(cfg.DataDir, "pki"), cfg.ClusterSecretFile)
}

// LocalDenial returns the problem of a session that has no cluster or credentials, and may not read the files with
// which it could act as root on this host. Otherwise it returns nil.
func (s *Session) LocalDenial() *problem.Problem {
	if !s.unconfigured() || s.LocalTLS != nil {
		return nil
	}

	var denial *problem.Problem
	switch cfg, ok := localSettings(s.CLI); {
	case !ok:
		denial = Unreadable(PackagedSettings)
	case !cfg.ClientTLS.Given() || cfg.AdoptCA:
		denial = UnreadableMember(cfg)
	}
	if denial == nil {
		return nil
	}
	return new(denial.With(problem.Do("or use a context, or --endpoints with a client certificate")))
}

// RequiresTLS reports whether the server at an address speaks TLS and closes plaintext connections. A member
// without TLS, or one that is adopting the built-in CA, also serves callers who cannot read its files.
func RequiresTLS(address string) bool {
	return closesPlaintext(address) && speaksTLS(address)
}

func closesPlaintext(address string) bool {
	const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // with empty SETTINGS
	conn, err := net.DialTimeout("tcp", address, portProbeTimeout)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // only a greeting was sent

	_ = conn.SetDeadline(time.Now().Add(portProbeTimeout)) // it fails only for a closed connection
	_, _ = conn.Write([]byte(http2Preface))                // the read fails too
	_, err = conn.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

func speaksTLS(address string) (speaks bool) {
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { //nolint:gosec // no data is sent
		speaks = true
		return nil
	}}

	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: portProbeTimeout}, "tcp", address, config)
	if err == nil {
		_ = conn.Close() // only the handshake mattered
	}
	return speaks
}

func ownedByCaller(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}

func currentUser() string {
	id := strconv.Itoa(os.Geteuid())
	if account, err := user.LookupId(id); err == nil {
		return account.Username
	}
	return id
}
