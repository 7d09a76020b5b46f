package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki/acme"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// orderCertificate starts to order the certificate of the client port, if that is configured.
func (sec *security) orderCertificate() error {
	a := sec.host.Config.ClientTLS.ACME
	if a.Directory == "" {
		return nil
	}

	o := acme.Options{
		Directory: a.Directory, CAFile: a.CAFile, Email: a.Email, EABFile: a.EABFile, Challenge: a.Challenge, Listen: config.ChallengeAddr(a),
		Dir: filepath.Join(sec.host.Dir.Path, "acme"), Now: sec.host.Now, Log: sec.log,
	}
	if !sec.host.Fresh {
		o.OnFiles = sec.reportACMEFiles
	}

	if len(a.Hosts) == 0 {
		a.Hosts = certificate.HostsOf(sec.host.ID.ClientURLs...)
	}
	for _, h := range a.Hosts { // remove duplicates, as in certificates
		if h = strings.ToLower(strings.TrimSuffix(h, ".")); !slices.Contains(o.Hosts, h) {
			o.Hosts = append(o.Hosts, h)
		}
	}
	if len(o.Hosts) == 0 {
		return errors.New("--acme-directory: no host name for the certificate; set --acme-hosts, or use a host name in --advertise-client-urls")
	}

	if err := sec.checkChallengePort(o.Listen); err != nil {
		return err
	}

	cert, err := acme.New(o)
	if err != nil {
		return err
	}
	sec.host.ACME = cert
	sec.wg.Go(func() { cert.Run(sec.ctx) })
	return nil
}

// reportACMEFiles keeps a notice while the files for orders are unusable.
func (sec *security) reportACMEFiles(err error) {
	if err == nil {
		sec.notices.Remove(health.ACMEFileUnusable)
		return
	}
	sec.addNotice(health.ACMEFileUnusable.New(health.Args{"error": err}).Notice())
}

// acmeNotices reports a client port that still waits for its first certificate.
func (a *attempt) acmeNotices() []*notice.Notice {
	if a.host.ACME == nil {
		return nil
	}
	if _, err := a.host.ACME.Certificate(); err == nil {
		return nil
	}
	return []*notice.Notice{health.ACMENoCertificate.New(nil).Notice()}
}

// checkChallengePort tests the address for ACME challenges. If the system refuses it, only a founding member fails to
// start, because any other may have a certificate already. A failure on the default address is only a warning.
func (sec *security) checkChallengePort(address string) error {
	err := tryListen(sec.ctx, address)
	if err == nil {
		return nil
	}

	explicit := sec.host.Config.ClientTLS.ACME.Listen != ""
	if explicit && (sec.host.FormsCluster() || !refusedBySystem(err)) {
		return fmt.Errorf("--listen-acme %s: %w; specify an address and port that this process can listen on", address, err)
	}

	// It is only a note, because an ACME server that has authorized the names in advance needs no port.
	n := health.ACMEPortClosed.New(health.Args{"error": err}).Notice()
	sec.notices.Add(n)
	sec.log.Warn().Err(err).Msg(n.Message)
	return nil
}

// tryListen tests an address that is otherwise first used at a renewal. A port in use is not an
// error: members on one host may take turns.
func tryListen(ctx context.Context, address string) error {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil
	}
	if err != nil {
		return err
	}
	return ln.Close()
}
