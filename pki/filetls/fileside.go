package filetls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// portFiles holds the TLS files of one port. Each file is reloaded when it changes.
type portFiles struct {
	o    Port
	pair getPair                            // presented when accepting
	dial getPair                            // presented when dialling
	cas  *watched[*x509.CertPool]           // nil: the system's
	crl  *watched[*certificate.Revocations] // nil: none
}

// getPair returns the current certificate with its key.
type getPair func() (*tls.Certificate, error)

// newPortFiles reads the files of one port, whose flags begin with prefix. It returns nil for a plaintext
// port.
func newPortFiles(prefix, crlFlag string, o Port, shared Options) (*portFiles, error) {
	flag := func(name string) string { return "--" + prefix + name }
	hasFiles := o.CertFile != "" || o.KeyFile != ""
	if o.SelfSigned == nil && o.Source == nil && !hasFiles {
		if o.TrustedCAFile != "" || o.ClientCertAuth || o.CRLFile != "" {
			return nil, fmt.Errorf("%s and %s are both required when %s or %s is set", flag("cert-file"), flag("key-file"), flag("trusted-ca-file"), flag("client-cert-auth"))
		}
		return nil, nil
	}
	if len(o.AllowedCNs) > 0 && len(o.AllowedHostnames) > 0 {
		return nil, fmt.Errorf("%s and %s are mutually exclusive", flag("cert-allowed-cn"), flag("cert-allowed-hostname"))
	}

	s := &portFiles{o: o}
	if err := s.readPairs(flag, shared); err != nil {
		return nil, err
	}

	if o.TrustedCAFile != "" {
		s.cas = watchPool(flag("trusted-ca-file"), o.TrustedCAFile, shared.Log)
		if _, err := s.cas.get(); err != nil {
			return nil, err
		}
	}

	if o.CRLFile != "" {
		s.crl = &watched[*certificate.Revocations]{
			paths: []string{o.CRLFile}, flags: crlFlag,
			load: func(b [][]byte) (*certificate.Revocations, error) { return certificate.ParseRevocations(b[0]) },
		}
		if _, err := s.crl.get(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// readPairs reads the certificates of this port, or creates a self-signed one.
func (s *portFiles) readPairs(flag func(string) string, shared Options) (err error) {
	if s.o.Source != nil {
		s.pair = s.o.Source.Certificate
		s.dial = s.pair
		return nil
	}
	if s.o.SelfSigned != nil {
		s.pair, err = newSelfSigned(flag("auto-tls"), *s.o.SelfSigned, shared.Now, shared.Log)
		s.dial = s.pair
		return err
	}

	serverFiles := pairFiles{flag("cert-file"), s.o.CertFile, flag("key-file"), s.o.KeyFile}
	if s.pair, err = watchPair(serverFiles, shared.Passphrases, shared.Log); err != nil {
		return err
	}

	s.dial = s.pair
	if s.o.ClientCertFile != "" || s.o.ClientKeyFile != "" {
		clientFiles := pairFiles{flag("client-cert-file"), s.o.ClientCertFile, flag("client-key-file"), s.o.ClientKeyFile}
		s.dial, err = watchPair(clientFiles, shared.Passphrases, shared.Log)
	}
	return err
}

// requiresCert reports whether the port requires certificates.
func (s *portFiles) requiresCert() bool { return s.o.ClientCertAuth || s.o.TrustedCAFile != "" }

// pool returns the trusted CAs; nil means the system's.
func (s *portFiles) pool() (*x509.CertPool, error) {
	if s.cas == nil {
		return nil, nil
	}
	return s.cas.get()
}

// check applies the CRL and the allowed names to a connection whose chain crypto/tls has verified.
func (s *portFiles) check(cs tls.ConnectionState) error {
	if len(cs.VerifiedChains) == 0 {
		return certificate.ErrNotPresented
	}

	leaf := cs.VerifiedChains[0][0]
	if s.crl != nil {
		revoked, err := s.crl.get()
		if err != nil {
			return err
		}
		if err := revoked.Refuse(cs.PeerCertificates, s.o.CRLFile); err != nil {
			return err
		}
	}

	if cns := s.o.AllowedCNs; len(cns) > 0 && !slices.Contains(cns, leaf.Subject.CommonName) {
		return wording.Refuse(certificate.ErrWrongHolder, "common name %q of a peer is not allowed: --peer-cert-allowed-cn is %s", leaf.Subject.CommonName, wording.List(cns, 8))
	}
	if hosts := s.o.AllowedHostnames; len(hosts) > 0 &&
		!slices.ContainsFunc(hosts, func(h string) bool { return leaf.VerifyHostname(h) == nil }) {
		return wording.Refuse(certificate.ErrWrongHolder, "certificate of %s (%s) contains none of the allowed host names: %s", certificate.Holder(leaf), certificate.HostsIn(leaf), wording.List(hosts, 8))
	}
	return nil
}

// watched is a value read from files, and read again when one of them changed.
type watched[T any] struct {
	paths    []string
	flags    string // for messages
	load     func(contents [][]byte) (T, error)
	keepLast bool // if a reload fails, warn and serve the last good value
	log      zerolog.Logger

	mu     sync.Mutex
	seen   []stamp // of the files that value was loaded from
	value  T
	loaded bool // value was loaded at least once
}

// stamp identifies a version of a file.
type stamp struct {
	mtime time.Time
	size  int64
}

// get returns the value, and reloads it first if a file has changed. Errors name the flag and the file.
func (w *watched[T]) get() (T, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	files, err := w.read()
	if err == nil && files.contents == nil {
		return w.value, nil
	}

	var value T
	if err == nil {
		value, err = w.load(files.contents)
	}
	switch {
	case err == nil:
		w.value = value
		w.seen = files.stamps
		w.loaded = true
		return value, nil
	case w.keepLast && w.loaded:
		// While the files are being replaced, certificate and key may not match. The old ones
		// are still good. The stamps stay as they are, so that the files are read again next time.
		w.log.Warn().Err(err).Msg("the changed certificate files are unusable; serving the previous certificate")
		return w.value, nil
	}

	var none T
	return none, fmt.Errorf("%s %s: %w", w.flags, wording.List(w.paths, len(w.paths)), err)
}

// reloadTimeout is how long a running member waits for a file, before it treats it as unreadable.
const reloadTimeout = 3 * time.Second

// A reading is what a set of files held at one time.
type reading struct {
	stamps   []stamp
	contents [][]byte // nil if no file has changed
}

// read waits for the files without a limit only the first time.
func (w *watched[T]) read() (reading, error) {
	if !w.loaded {
		return readChanged(w.paths, nil)
	}

	seen := w.seen
	return outage.Within(context.Background(), reloadTimeout, strings.Join(w.paths, " or "), func() (reading, error) {
		return readChanged(w.paths, seen)
	})
}

func readChanged(paths []string, seen []stamp) (r reading, err error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return reading{}, wording.WithoutPath(err)
		}
		r.stamps = append(r.stamps, stamp{info.ModTime(), info.Size()})
	}
	if slices.Equal(r.stamps, seen) {
		return r, nil
	}

	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			return reading{}, wording.WithoutPath(err)
		}
		r.contents = append(r.contents, b)
	}
	return r, nil
}

// watchPool reads a bundle of CAs.
func watchPool(flag, path string, log zerolog.Logger) *watched[*x509.CertPool] {
	return &watched[*x509.CertPool]{
		paths: []string{path}, flags: flag,
		load: func(b [][]byte) (*x509.CertPool, error) {
			pool, damaged, err := certificate.ParsePool(b[0])
			if err == nil && damaged != nil {
				log.Warn().Err(damaged).Str("file", path).Msg(flag + ": ignoring certificates that cannot be parsed")
			}
			return pool, err
		},
	}
}

// pairFiles are a certificate and its key, with the flags that named them.
type pairFiles struct{ certFlag, cert, keyFlag, key string }

// watchPair reads a certificate with its key.
func watchPair(f pairFiles, passphrases certificate.Passphrases, log zerolog.Logger) (getPair, error) {
	if f.cert == "" || f.key == "" {
		return nil, fmt.Errorf("%s %q and %s %q: both are required", f.certFlag, f.cert, f.keyFlag, f.key)
	}
	w := &watched[*tls.Certificate]{
		paths: []string{f.cert, f.key}, flags: f.certFlag + ", " + f.keyFlag, keepLast: true, log: log,
		load: func(b [][]byte) (*tls.Certificate, error) {
			return certificate.ParsePair(b[0], b[1], passphrases)
		},
	}
	_, err := w.get()
	return w.get, err
}

// PeerRevoked implements pki.Settings, by --peer-crl-file.
func (f *TLS) PeerRevoked(presented []*x509.Certificate) error { return f.peer.checkRevoked(presented) }

// ClientRevoked implements pki.Settings, by --client-crl-file.
func (f *TLS) ClientRevoked(presented []*x509.Certificate) error {
	return f.client.checkRevoked(presented)
}

// checkRevoked looks up a connection's certificates in the present revocation lists. While the file
// cannot be read, new connections are refused, and open ones stay.
func (s *portFiles) checkRevoked(presented []*x509.Certificate) error {
	if s == nil || s.crl == nil {
		return nil
	}
	lists, err := s.crl.get()
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	return lists.Refuse(presented, s.o.CRLFile)
}
