package probe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Hosts implements doctor.Host.
func (p *Prober) Hosts(ctx context.Context) (failed []error) {
	known, err := p.Peers(ctx)
	if err != nil {
		return nil
	}

	d := p.dryRun()
	var results []chan error
	for _, m := range known.Members {
		for _, u := range m.PeerURLs {
			host := doctor.HostOf(u)
			if host == "" || d.etcd.isLearner(u) {
				continue
			}

			result := make(chan error, 1)
			results = append(results, result)
			go func() { result <- d.resolve(ctx, host, m.Name) }()
		}
	}

	for _, result := range results {
		if err := <-result; err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// resolve looks up the host of a member. It gives up before the check does, so that its error names the DNS servers.
func (d *dryRun) resolve(ctx context.Context, host, member string) error {
	const timeout = 8 * time.Second

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	_, err := d.host.Resolver.LookupHost(ctx, host)
	if err == nil {
		return nil
	}

	advice := "correct the name, or publish its address in DNS or /etc/hosts"
	if errors.Is(err, dnssrv.ErrUnavailable) {
		advice = "check that the DNS servers are running and accept queries from this host, or add the name to /etc/hosts"
	}
	return fmt.Errorf("%s of %s does not resolve on this host: %w; %s", host, member, err, advice)
}

// Ports implements doctor.Host. It opens none of the ports: otherwise a start at the same time
// would find them in use.
func (p *Prober) Ports(ctx context.Context) (failed []error) {
	d := p.dryRun()
	if d.peersErr != nil {
		return nil // the URLs to listen on may depend on the peers
	}
	if p.survey().err != nil {
		return nil // the member itself may use the ports, and cannot be asked
	}
	running, err := p.runsHere()
	if err != nil {
		return []error{err}
	}

	c := d.host.Config
	for _, l := range config.Listeners(c) {
		for _, u := range l.URLs {
			if config.IsSocket(u) || u.Port() == "0" {
				continue
			}
			if err := checkPort(ctx, u.Host, running); err != nil {
				failed = append(failed, d.portError(l.Flag, u.String(), err))
			}
		}
	}

	if addr, err := dnssrv.ParseListen(c.ListenDNS); err == nil && addr.Port() != 0 {
		if err := checkPort(ctx, c.ListenDNS, running); err != nil {
			failed = append(failed, d.portError("listen-dns", c.ListenDNS, err))
		}
	}
	return failed
}

// sidePorts are the flags of the ports that a member with data starts without.
var sidePorts = []string{"listen-metrics-urls", "listen-discovery-urls", "listen-console-urls", "listen-dns"}

func (d *dryRun) portError(flag, address string, err error) error {
	err = fmt.Errorf("--%s %s: %w", flag, address, err)
	if d.host.Fresh || d.takesOver() || !slices.Contains(sidePorts, flag) {
		return err
	}
	return health.SidePortUnavailable.From(fmt.Errorf("the member would start without %w", err))
}

// runsHere reports whether the member already runs. It returns an error if another member runs
// at its address.
func (p *Prober) runsHere() (bool, error) {
	if p.TakesOver() && p.etcdRuns() {
		return true, nil
	}

	h := p.dryRun().host
	for _, a := range p.survey().answers {
		if !a.Own || a.State == doctor.Closed {
			continue
		}
		if !responds(a) && !pki.MemberRuns(h.Dir.Path) { // it may run with a certificate that is rejected
			continue
		}

		if id := strconv.FormatUint(h.ID.MemberID, 16); a.Member != nil && a.Member.Raft.MemberId != id {
			return false, fmt.Errorf("this member's address %s is already in use by member %s (%s); stop that process, or choose another port",
				a.URL, a.Member.Raft.MemberId, a.Member.Raft.Name)
		}
		return true, nil
	}
	return false, nil
}

// checkPort returns an error if the member could not listen on address. If it is already running, the port may be in use.
func checkPort(ctx context.Context, address string, running bool) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil // a URL without a port is refused with the settings
	}

	// Bind to an ephemeral port, which shows that the address is local without occupying the member's port.
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return errors.New("not an address of this host; use a local address, or 0.0.0.0 for all interfaces")
	}
	if err == nil {
		_ = ln.Close() // only the bind mattered
	}

	if running {
		return nil
	}
	if config.IsWildcard(host) {
		host = "localhost"
	}

	dialer := net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return nil // the port is free
	}
	_ = conn.Close()
	return errors.New("the port is already in use; stop the process that uses it, or choose another port")
}

// Files implements doctor.Host.
func (p *Prober) Files() []doctor.File {
	d := p.dryRun() // Peers reports its error
	c := d.host.Config
	var out []doctor.File
	if _, err := d.host.Secret(); err != nil {
		out = append(out, doctor.File{Flag: "cluster-secret-file", Path: c.ClusterSecretFile, Err: err})
	} else if s := p.survey(); s.err != nil && !errors.Is(s.err, doctor.ErrAddressUnknown) {
		out = append(out, doctor.File{Flag: "cluster-secret-file", Path: c.ClusterSecretFile, Err: s.err})
	}

	if !p.remote {
		out = append(out, d.unusableSNIFiles()...)
	}

	clientHosts, peerHosts := d.advertisedHosts()
	for _, f := range []struct {
		flag, path string
		advertised []string // the hosts it is for
	}{
		{"cert-file", c.ClientTLS.CertFile, clientHosts}, {"client-cert-file", c.ClientTLS.ClientCertFile, nil},
		{"trusted-ca-file", c.ClientTLS.TrustedCAFile, nil},
		{"peer-cert-file", c.PeerTLS.CertFile, peerHosts}, {"peer-client-cert-file", c.PeerTLS.ClientCertFile, nil},
		{"peer-trusted-ca-file", c.PeerTLS.TrustedCAFile, nil},
	} {
		if f.path != "" {
			out = append(out, readCertificates(f.flag, f.path, f.advertised, d.host.Now()))
		}
	}
	return out
}

// unusableSNIFiles loads the second server certificate as a start does.
func (d *dryRun) unusableSNIFiles() (out []doctor.File) {
	c := d.host.Config
	if _, err := d.host.SNITLS(); err != nil {
		out = append(out, doctor.File{Flag: "sni-cert-file", Path: c.SNICertFile, Err: err})
	}
	if _, err := d.host.SNICAs(); err != nil && c.BuiltInCA() {
		out = append(out, doctor.File{Flag: "sni-ca-file", Path: c.SNICAFile, Err: err})
	}
	return out
}

// advertisedHosts returns the hosts for which the member's certificates must be valid. Its URLs may come from
// discovery or from the data directory.
func (d *dryRun) advertisedHosts() (client, peer []string) {
	c := d.host.Config
	id := d.host.ID
	plaintext := func(u string) bool { return !config.IsSecure(u) }

	clientURLs := c.AdvertiseClientURLs.Strings()
	hasOtherCertificate := c.SNICertFile != "" || c.AdoptCA
	if len(id.ClientURLs) > 0 && !hasOtherCertificate {
		clientURLs = slices.DeleteFunc(slices.Clone(id.ClientURLs), plaintext)
	}

	peerURLs := c.AdvertisePeerURLs.Strings()
	verifiesDomain := c.PeerTLS.TrustedCAFile == "" && config.SharedDomain(c) != ""
	if len(id.PeerURLs) > 0 && !verifiesDomain {
		peerURLs = slices.DeleteFunc(slices.Clone(id.PeerURLs), plaintext)
	}

	return certificate.HostsOf(clientURLs...), certificate.HostsOf(peerURLs...)
}

func readCertificates(flag, path string, hosts []string, now time.Time) doctor.File {
	out := doctor.File{Flag: flag, Path: path, Authorities: strings.HasSuffix(flag, "trusted-ca-file")}
	text, err := os.ReadFile(filepath.Clean(path))
	if err == nil {
		out.Found, err = certificate.Describe(text, now)
	}
	if err != nil {
		out.Err = fmt.Errorf("--%s %s: %w; specify a certificate file that this user can read", flag, path, err)
		return out
	}

	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		out.Err = fmt.Errorf("--%s %s: %w", flag, path, err)
		return out
	}
	for _, host := range hosts {
		if cert.VerifyHostname(host) != nil {
			out.Lacks = append(out.Lacks, host)
		}
	}
	return out
}

// Spaces implements doctor.Host.
func (p *Prober) Spaces() []doctor.Space {
	data := spaceAt("data-dir", p.dir.Path)
	if data.Err == nil {
		data.Err = checkDiskWritable(durable.LockPath(p.dir.Path), p.dir.StatePath())
	}
	if p.cfg.WalDir == "" {
		return []doctor.Space{data}
	}

	log := spaceAt("wal-dir", p.cfg.WalDir)
	if log.Err == nil {
		log.Err = checkDiskWritable(segmentsIn(p.dir.WAL)...)
	}
	return []doctor.Space{data, log}
}

// checkDiskWritable opens the first existing file for writing, without creating, changing or locking it. After a disk
// error, ext4 refuses that, although access(2) and the mount flags still allow writes.
func checkDiskWritable(files ...string) error {
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		switch {
		case err == nil:
			return f.Close()
		case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.EIO):
			return err
		}
	}
	return nil // other checks report missing files and permissions
}

// segmentsIn returns the paths of the log's files.
func segmentsIn(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), "*.wal") // the pattern is valid
	for i, name := range names {
		names[i] = filepath.Join(dir, name)
	}
	return names
}

// spaceAt returns the space at a directory, or at its nearest existing parent if it does not
// exist yet.
func spaceAt(flag, path string) doctor.Space {
	s := doctor.Space{Flag: flag, Path: path}
	dir, err := filepath.Abs(path)
	if err != nil {
		s.Err = err
		return s
	}

	for {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}

	if s.Err = unix.Access(dir, unix.W_OK|unix.X_OK); s.Err != nil {
		return s
	}
	if s.Free, s.Err = durable.Free(dir); s.Err != nil {
		return s
	}
	s.Inodes, s.Err = durable.InodesOf(dir)
	return s
}

// Keys implements doctor.Host.
func (p *Prober) Keys() (doctor.Keys, error) {
	h := p.dryRun().host // Peers reports its error
	out := doctor.Keys{SecretFile: h.Config.ClusterSecretFile, RecoveryKeyFile: h.Config.RecoveryKeyFile, HostKeyFile: config.HostKeyFile(h.Config)}
	builtIn, err := h.UsesBuiltInCA()
	out.BuiltIn = builtIn || h.Config.JoinTokenFile != ""
	if err != nil || !builtIn {
		return out, err
	}

	o, err := h.RenewerOptions(0)
	if err != nil {
		return out, err
	}
	keychain := vault.Keychain{Secret: o.Secret, Recovery: o.Recovery}
	if keychain.Host, err = vault.LoadHostKey(config.HostKeyFile(h.Config)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}

	if ev := p.survey().evidence; ev.MayHeal() && start.Decide(ev).Action == start.Heal {
		return out, nil // a start sets this copy of the CAs aside
	}
	status, err := pki.InspectKeys(h.Dir.Path, keychain)
	if errors.Is(err, pki.ErrNoMirror) {
		return out, nil
	}

	out.HasCAs = true
	out.ClusterHasSecret = status.ClusterHasSecret
	out.Revived = status.Revived
	out.SecretCurrent = status.SecretCurrent
	out.SecretReplaced = status.SecretReplaced
	out.Opens = status.Opens
	out.HostKeyOpens = status.HostKeyOpens
	return out, err
}

// Unasked implements doctor.Host.
func (p *Prober) Unasked() error { return p.survey().err }
