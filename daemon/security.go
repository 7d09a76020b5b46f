package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/conclavepb"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/wait"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// security has the protection of the two ports. The zero value means plaintext on both.
type security struct {
	settings pki.Settings // nil: plaintext
	renewer  *pki.Renewer // nil without the built-in CA
	renewing bool         // the renewer is running
	joins    *pki.Joins   // nil without the built-in CA
}

// loadCertificates chooses the protection of the ports. It is the built-in CA if there is a
// cluster secret, or if the data directory has certificates from that CA. Otherwise it is the
// operator's certificates, or none.
func (d *Daemon) loadCertificates(context.Context) error {
	own, err := d.host.UsesBuiltInCA()
	if err != nil {
		return err
	}
	if own {
		if d.host.Config.PeerTLS.Given() || d.host.Config.ClientTLS.Given() {
			return fmt.Errorf("certificate flags (such as --cert-file, --peer-cert-file or --auto-tls) are set, but the member in --data-dir %q uses the built-in CA: remove the flags, or restore a snapshot of the cluster, without --keep-cas, into new members that use them",
				d.host.Dir.Path)
		}
		return d.useBuiltInCA()
	}
	if err := d.orderCertificate(); err != nil {
		return err
	}
	files, err := d.host.FileTLS()
	if files != nil {
		d.security.settings = files
	}
	return err
}

func (d *Daemon) useBuiltInCA() error {
	o, err := d.host.RenewerOptions(d.host.ID.MemberID)
	if err != nil {
		return err
	}
	serverHosts := certificate.HostsOf(slices.Concat(d.host.ID.ClientURLs, d.host.ID.PeerURLs, d.host.Config.ListenClientURLs.Strings(), d.host.Config.ListenConsoleURLs.Strings())...)
	if domain := config.SharedDomain(d.host.Config); domain != "" {
		serverHosts = append(serverHosts, domain)
	}
	if d.host.Config.DNSDomain != "" {
		serverHosts = append(append(serverHosts, d.host.Config.DNSDomain), d.dnsHosts()...)
	}
	serverHosts = append(serverHosts, config.ExtraServerHosts(d.host.Config, serverHosts)...)
	o.PeerHosts = append(certificate.HostsOf(d.host.ID.PeerURLs...), d.dnsHosts()...)
	o.ServerHosts, o.Lifetime = serverHosts, d.host.Config.CertificateLifetime
	o.Known, o.Members = d.knownMember, d.clusterMembers
	if d.host.Config.Autopilot {
		o.Reserve, o.RequestJoin = reserveMemberID, d.requestJoin
	}
	renewer, err := pki.NewRenewer(o)
	if err != nil {
		return err
	}
	d.security = security{settings: renewer, renewer: renewer}
	d.security.joins = d.joins()
	return nil
}

// knownMember reports whether the member table has an ID. While this member is starting, it
// also accepts the members that the start has found: its own table may be old, and a joining
// member receives all former versions of it.
func (d *Daemon) knownMember(id uint64) bool {
	if m := d.running.Load(); m != nil && m.View().Applied > 0 {
		members := m.View().Members
		if _, ok := members.Get(id); ok {
			return true
		}
		if d.isReady() || members.Removed(id) {
			return false
		}
	}
	if s := d.stage.Load(); s != nil && slices.ContainsFunc(s.Members().GetServers(), func(m *conclavepb.Server) bool { return m.GetId() == id }) {
		return true
	}
	return slices.ContainsFunc(d.host.ID.Members, func(m bootstrap.Member) bool { return m.ID == id })
}

func (d *Daemon) isReady() bool {
	return wait.Passed(d.ready)
}

func (d *Daemon) startRenewal() {
	if d.security.renewer == nil || d.security.renewing {
		return
	}
	d.security.renewing = true
	d.work.Go(func() {
		if err := d.security.renewer.Run(d.ctx, pkiCluster{d}); err != nil && d.ctx.Err() == nil {
			d.fail(err)
		}
	})
}

func (d *Daemon) awaitCertificate(ctx context.Context) error {
	r := d.security.renewer
	if r == nil {
		return nil
	}
	d.startRenewal()
	for {
		swapped := r.Swapped()
		if _, server := r.Expiry(); !server.IsZero() {
			return nil
		}
		select {
		case <-swapped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// pkiCluster gives package pki access to the running member.
type pkiCluster struct{ d *Daemon }

func (c pkiCluster) Ledger() *ledger.View     { return c.d.member.View().Ledger }
func (c pkiCluster) Changed() <-chan struct{} { return c.d.member.Changed() }
func (c pkiCluster) Level() uint32            { return c.d.member.View().Level }
func (c pkiCluster) IsLeader() bool           { return c.d.member.Leader() == c.d.host.ID.MemberID }

func (c pkiCluster) Propose(ctx context.Context, cmd []byte) error {
	return c.d.member.ProposeLedger(ctx, cmd)
}

func (c pkiCluster) Capable() bool { return c.d.member.TrustCapable() }

func (c pkiCluster) ProposeTrust(ctx context.Context, cmd []byte) error {
	return c.d.member.ProposeTrust(ctx, cmd)
}

// peerServer, peerClient and refusal return settings of the peer port; nil means plaintext.
func (s *security) peerServer() func() *tls.Config {
	if s.settings == nil || s.settings.PeerServer() == nil {
		return nil
	}
	return s.settings.PeerServer
}

func (s *security) peerClient() func(uint64) *tls.Config {
	if s.settings == nil || s.settings.PeerClient(0) == nil {
		return nil
	}
	return s.settings.PeerClient
}

func (s *security) refusal() func(tls.ConnectionState) error {
	if s.settings == nil {
		return nil
	}
	return func(cs tls.ConnectionState) error {
		err := s.settings.Refusal(cs)
		switch {
		case errors.Is(err, certificate.ErrNotMember): // it may become one
			return meshError{err, mesh.ErrNotMember}
		case errors.Is(err, certificate.ErrRevoked):
			return meshError{err, mesh.ErrRevoked}
		}
		return err
	}
}

// meshError is an error of pki that also matches an error of raftstore, so that the other
// side knows what it can do.
type meshError struct {
	error
	kind error
}

func (e meshError) Unwrap() []error { return []error{e.error, e.kind} }

// certificates returns the certificate service, nil without the built-in CA.
func (d *Daemon) certificates() conclavepb.PKIServer {
	if d.security.renewer == nil {
		return nil
	}
	return issuer{d.security.renewer.Issuer(), d.checkEviction, d.hostName}
}
