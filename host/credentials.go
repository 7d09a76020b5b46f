package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/vault"
)

// UsesBuiltInCA reports whether the built-in CA protects this member.
func (h *Host) UsesBuiltInCA() (bool, error) {
	if h.Config.ClusterSecretFile != "" {
		return true, nil
	}
	_, err := os.Stat(h.Dir.PKIPath())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Secret returns the cluster secret, nil if no file is set.
func (h *Host) Secret() (*vault.Secret, error) {
	if h.Config.ClusterSecretFile == "" {
		return nil, nil
	}
	_, err := os.Stat(h.Config.ClusterSecretFile)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && h.OldPeersOpen() && h.Config.ClusterSecretFile == config.DefaultClusterSecretFile:
		return nil, fmt.Errorf("%w %s: no such file; copy the same secret to every member. "+
			"The etcd.service of conclave-etcd-compat cannot read that directory: use another one (docs/secure.md)",
			vault.ErrSecretFile, h.Config.ClusterSecretFile)
	case missing && h.hasPKI():
		return nil, fmt.Errorf("%w %s: no such file. --data-dir %s belongs to an existing cluster, so a new secret cannot replace it: "+
			"copy the file from another member, or start with --cluster-secret-file= to use the host key or --recovery-key-file",
			vault.ErrSecretFile, h.Config.ClusterSecretFile, h.Dir.Path)
	}
	return vault.LoadSecret(h.Config.ClusterSecretFile)
}

// checkSecretDecrypts returns an error unless the cluster secret decrypts the keys of these CAs.
func (h *Host) checkSecretDecrypts(trust *conclavepb.Trust) error {
	secret, err := h.Secret()
	switch {
	case err != nil:
		return err
	case secret == nil:
		return errors.New("this host has no cluster secret")
	}
	_, err = vault.Keychain{Secret: secret}.Open(trust)
	return err
}

// hasOtherSecretOf reports whether the cluster secret belongs to the cluster of these CAs, but does not
// decrypt their keys. It was then replaced, and may have leaked.
func (h *Host) hasOtherSecretOf(trust *conclavepb.Trust) bool {
	secret, err := h.Secret()
	if err != nil || secret == nil {
		return false
	}
	sameCluster := slices.ContainsFunc(trust.GetGenerations(), func(g *conclavepb.Generation) bool { return g.GetTrustDomain() == secret.TrustDomain() })
	return sameCluster && h.checkSecretDecrypts(trust) != nil
}

func (h *Host) hasPKI() bool {
	_, err := os.Lstat(h.Dir.PKIPath())
	return err == nil
}

// RenewerOptions returns the keys and files with which the built-in CA issues certificates to a member.
func (h *Host) RenewerOptions(member uint64) (o pki.RenewerOptions, err error) {
	o = pki.RenewerOptions{SecretFile: h.Config.ClusterSecretFile, HostKeyFile: config.HostKeyFile(h.Config), DataDir: h.Dir.Path, Member: member, Now: h.Now, Log: h.Log}
	if o.Secret, err = h.Secret(); err == nil && h.Config.RecoveryKeyFile != "" {
		o.Recovery, err = vault.LoadRecoveryKey(h.Config.RecoveryKeyFile)
	}
	return o, err
}

// FileTLS returns the TLS settings from the operator's own certificates, or nil if there are none.
func (h *Host) FileTLS() (*filetls.TLS, error) {
	if !h.Config.PeerTLS.Given() && !h.Config.ClientTLS.Given() {
		return nil, nil
	}
	options, err := h.fileOptions()
	if err != nil {
		return nil, err
	}
	return filetls.New(options)
}

func (h *Host) fileOptions() (filetls.Options, error) {
	minVersion, maxVersion := h.Config.TLSVersions()
	suites, err := h.Config.CipherSuiteIDs()
	if err != nil {
		return filetls.Options{}, err
	}

	names := dnssrv.System{Resolver: h.Resolver}
	options := filetls.Options{
		LookupHost:       names.LookupHost,
		LookupAddr:       names.LookupAddr,
		Peer:             filePort(h.Config.PeerTLS),
		Client:           h.clientPort(),
		SkipPeerSANCheck: h.Config.PeerTLS.SkipClientSANVerify,
		Passphrases:      certificate.Passphrases(h.Config.KeyPassphraseFile),
		MinVersion:       minVersion,
		MaxVersion:       maxVersion,
		CipherSuites:     suites,
		Now:              h.Now,
		Log:              h.Log,
	}
	options.Peer.SelfSigned = h.selfSignedFiles(h.Config.PeerTLS, "peer", h.Config.ListenPeerURLs, h.Config.AdvertisePeerURLs)
	options.Client.SelfSigned = h.selfSignedFiles(h.Config.ClientTLS, "client", h.Config.ListenClientURLs, h.Config.ListenClientHTTPURLs, h.Config.AdvertiseClientURLs)
	if h.Config.PeerTLS.TrustedCAFile == "" {
		options.PeerServerName = config.SharedDomain(h.Config)
	}
	return options, nil
}

func filePort(t config.TLSFiles) filetls.Port {
	return filetls.Port{
		CertFile: t.CertFile, KeyFile: t.KeyFile,
		ClientCertFile: t.ClientCertFile, ClientKeyFile: t.ClientKeyFile,
		TrustedCAFile: t.TrustedCAFile, ClientCertAuth: t.ClientCertAuth, CRLFile: t.CRLFile,
		AllowedCNs: t.AllowedCNs, AllowedHostnames: t.AllowedHostnames,
	}
}

// clientPort returns the certificate files of the client port. It returns none if the certificate comes from
// an ACME server and no order has been started, as in a process that only queries other members.
func (h *Host) clientPort() filetls.Port {
	port := filePort(h.Config.ClientTLS)
	switch {
	case h.Config.ClientTLS.ACME.Directory == "":
	case h.ACME == nil:
		return filetls.Port{}
	default:
		port.Source = h.ACME
	}
	return port
}

// selfSignedFiles returns the place of a port's self-signed certificate, as in etcd, and its
// hosts. It returns nil if the port has none.
func (h *Host) selfSignedFiles(t config.TLSFiles, port string, urls ...config.URLs) *filetls.SelfSigned {
	if !config.SelfSigned(t) {
		return nil
	}
	var hosts []string
	for _, u := range urls {
		hosts = append(hosts, certificate.HostsOf(u.Strings()...)...)
	}
	return &filetls.SelfSigned{
		Dir:      filepath.Join(h.Dir.Path, "fixtures", port),
		Hosts:    slices.Compact(hosts),
		Validity: time.Duration(h.Config.SelfSignedCertValidity) * 365 * 24 * time.Hour,
	}
}

// PeerTLS returns the TLS settings for requests to other hosts, or nil for plaintext.
func (h *Host) PeerTLS(plan bootstrap.Plan) (pki.Settings, error) {
	switch builtIn, err := h.UsesBuiltInCA(); {
	case err != nil:
		return nil, err
	case builtIn && !h.OldPeersOpen():
		o, err := h.RenewerOptions(plan.Self)
		if err != nil {
			return nil, err
		}

		o.PeerHosts = certificate.HostsOf(plan.PeerURLs...)
		o.ServerHosts = certificate.HostsOf(plan.PeerURLs...)
		if h.Fresh && h.Dir.MemberDeleted() { // a start would set its certificates aside, so look where there are none
			o.DataDir = filepath.Dir(h.Dir.StatePath())
		}
		o.Adopting = h.Adopting()
		o.Known = func(uint64) bool { return true }
		o.ReadOnly = true

		renewer, err := h.NewRenewer(o)
		if err != nil {
			return nil, err
		}
		return renewer, nil
	default:
		files, err := h.FileTLS()
		if files == nil {
			return nil, err
		}
		return files, err
	}
}
