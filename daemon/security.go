package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/auth/oidc"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/adoption"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/certuse"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/oldclients"
)

// security holds the TLS settings of the peer and client ports, and the services of the built-in CA.
type security struct {
	*attempt
	settings pki.Settings  // nil: plaintext
	sni      *tls.Config   // has the certificate of --sni-cert-file; nil: there is none
	renewer  *pki.Renewer  // nil without the built-in CA
	oldPeers pki.Settings  // of a pending adoption; nil: plaintext
	renewing bool          // the renewer is running
	joins    *pki.Joins    // nil without the built-in CA
	logins   *oidc.Service // nil without the built-in CA

	uses           *certuse.Tracker // nil without the built-in CA
	adoption       *adoption.Service
	oldClients     *oldclients.Port // nil: the member serves no old clients
	oldClientsHeld atomic.Bool      // see holdOldClients
}

// loadCertificates builds the TLS settings of both ports. It uses the built-in CA if there is a cluster
// secret, or if the data directory has certificates from that CA. Otherwise it uses the operator's
// certificates, if there are any.
func (sec *security) loadCertificates(context.Context) error {
	builtIn, err := sec.host.UsesBuiltInCA()
	if err != nil {
		return err
	}
	if sec.sni, err = sec.host.SNITLS(); err != nil {
		return err
	}

	if builtIn {
		hasFiles := sec.host.Config.PeerTLS.Given() || sec.host.Config.ClientTLS.Given()
		if hasFiles && !sec.host.Config.AdoptCA {
			return fmt.Errorf("certificate flags (%s) are set, but the member in --data-dir %q uses the built-in CA: remove the flags, add --adopt-ca to keep them for old clients, or restore a snapshot of the cluster, without --keep-cas, into new members that use them",
				config.CertificateFlags(sec.host.UserConfig), sec.host.Dir.Path)
		}
		if err := sec.useBuiltInCA(); err != nil {
			return err
		}
		return sec.loadOldPeers()
	}

	if err := sec.orderCertificate(); err != nil {
		return err
	}
	files, err := sec.host.FileTLS()
	if files != nil {
		sec.settings = files
	}
	return err
}

func (sec *security) useBuiltInCA() error {
	o, err := sec.host.RenewerOptions(sec.host.ID.MemberID)
	if err != nil {
		return err
	}

	serverHosts := certificate.HostsOf(slices.Concat(sec.host.ID.ClientURLs, sec.host.ID.PeerURLs, sec.host.Config.ListenClientURLs.Strings(), sec.host.Config.ListenConsoleURLs.Strings())...)
	if domain := config.SharedDomain(sec.host.Config); domain != "" {
		serverHosts = append(serverHosts, domain)
	}
	if sec.host.Config.DNSDomain != "" {
		serverHosts = append(append(serverHosts, sec.host.Config.DNSDomain), sec.dnsHosts()...)
	}
	serverHosts = append(serverHosts, config.ExtraServerHosts(sec.host.Config, serverHosts)...)

	o.PeerHosts = append(certificate.HostsOf(sec.host.ID.PeerURLs...), sec.dnsHosts()...)
	o.ServerHosts = serverHosts
	o.Lifetime = sec.host.Config.CertificateLifetime
	o.Known = sec.knownMember
	o.Members = sec.clusterMembers
	if sec.host.Config.Autopilot {
		o.Reserve = reserveMemberID
		o.RequestJoin = sec.requestJoin
		o.IsStandby = sec.isSurplus
	}

	if err := sec.loadOldClients(serverHosts); err != nil {
		return err
	}
	if o.OtherServerCAs, err = sec.host.SNICAs(); err != nil {
		return err
	}
	o.Adopting = sec.host.Adopting()
	o.OldAccess = sec.oldAccess
	o.AuditRotation = sec.auditRotation

	renewer, err := sec.host.NewRenewer(o)
	if err != nil {
		return err
	}
	sec.settings, sec.renewer = sec.withOldClients(renewer), renewer

	c := sec.host.Config
	sec.logins = oidc.New(oidc.Options{
		Cluster: pkiCluster{sec.attempt}, Issue: renewer.Issuer().Issue,
		Credentials: oidc.Credentials{URL: c.LoginKeyURL, TokenFile: c.LoginKeyTokenFile, CAFile: c.LoginKeyCAFile},
	})
	sec.joins = sec.newJoins()
	return nil
}

// knownMember reports whether the member table has an ID. While this member is starting, it also accepts the
// members in its identity, because its table may be out of date: a joining member replays every earlier
// membership.
func (sec *security) knownMember(id uint64) bool {
	if m := sec.running.Load(); m != nil && m.View().Applied > 0 {
		members := m.View().Members
		if _, ok := members.Get(id); ok {
			return true
		}
		if sec.isReady() || members.Removed(id) {
			return false
		}
	}
	if s := sec.repairer.stage.Load(); s != nil && slices.ContainsFunc(s.Members().GetServers(), func(m *conclavepb.Server) bool { return m.GetId() == id }) {
		return true
	}
	return slices.ContainsFunc(sec.host.ID.Members, func(m bootstrap.Member) bool { return m.ID == id })
}

// resumeRenewal calls startRenewal if the CAs exist already. It does not wait for the other members, which may
// refuse the present certificates.
func (sec *security) resumeRenewal(context.Context) error {
	if _, formed := sec.member.View().Ledger.Generation(); formed {
		sec.startRenewal()
	}
	return nil
}

// startRenewal starts the renewer, unless it runs. Revocations are enforced when it returns.
func (sec *security) startRenewal() {
	if sec.renewer == nil || sec.renewing {
		return
	}
	sec.renewing = true
	sec.renewer.Attach(pkiCluster{sec.attempt})
	sec.wg.Go(func() {
		if err := sec.runRenewer(sec.ctx); err != nil && sec.ctx.Err() == nil {
			sec.fail(err)
		}
	})
}

// runRenewer runs the renewer and the tracker once the cluster has the feature level. Until then the renewer only
// follows the ledger: without current certificates, this member might never reach the peers that the raise needs.
func (sec *security) runRenewer(ctx context.Context) error {
	cluster := pkiCluster{sec.attempt}
	belowLevel, raised := context.WithCancel(ctx)
	defer raised()
	sec.wg.Go(func() {
		if sec.member.AwaitLevel(belowLevel) == nil {
			raised()
		}
	})

	err := sec.renewer.Follow(belowLevel, cluster)
	if !errors.Is(err, context.Canceled) || ctx.Err() != nil {
		return err
	}

	sec.background(sec.uses.Run)
	return sec.renewer.Run(ctx, cluster)
}

func (sec *security) awaitCertificate(ctx context.Context) error {
	r := sec.renewer
	if r == nil {
		return nil
	}

	if err := sec.releaseOldClients(); err != nil {
		return err
	}

	sec.startRenewal()
	if sec.host.Adopting() {
		return nil // the client port keeps its old settings until there are CAs
	}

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

// pkiCluster gives packages pki and oidc access to the running member.
type pkiCluster struct{ *attempt }

func (c pkiCluster) Ledger() *ledger.View     { return c.member.View().Ledger }
func (c pkiCluster) Changed() <-chan struct{} { return c.member.Changed() }
func (c pkiCluster) IsLeader() bool           { return c.member.Leader() == c.host.ID.MemberID }

// Propose waits for the feature level, because the peer port takes join requests before the member serves clients.
func (c pkiCluster) Propose(ctx context.Context, cmd []byte) error {
	if err := c.member.AwaitLevel(ctx); err != nil {
		return err
	}
	return c.member.ProposeLedger(ctx, cmd)
}

func (c pkiCluster) CheckLoginRule(r *conclavepb.LoginRule) error {
	return oidc.CheckUser(c.member.View().Auth, r)
}

func (c pkiCluster) BindsTokensTo(caller string) bool {
	v := c.member.View()
	return v.Level >= feature.TokenCreators && v.Auth.Enabled() && v.Auth.User(caller) != nil
}

func (c pkiCluster) CheckJoinToken(t *conclavepb.JoinToken) error {
	return c.member.View().Auth.CheckJoinToken(t)
}

func (c pkiCluster) ChangeLoginRule(ctx context.Context, r *conclavepb.LoginRuleChange) error {
	return c.member.ChangeLoginRule(ctx, r)
}

// secureMesh sets the TLS settings of the mesh, and its checks of certificates.
func (sec *security) secureMesh(o *mesh.Config) {
	o.ServerTLS = sec.peerPortTLS()
	o.ClientTLS = sec.peerClient()
	o.Refusal = sec.peerVerifier()
	if sec.settings != nil {
		o.Revoked = sec.settings.PeerRevoked
	}
	if sec.renewer != nil {
		o.PeerID = sec.renewer.PeerID
		o.Renew = sec.renewer.Refused
	}
	sec.addOldTransport(o)
}

// peerClient returns the TLS settings for dialing peers, or nil for plaintext.
func (sec *security) peerClient() func(uint64) *tls.Config {
	settings := sec.activeSettings()
	if settings == nil || settings.PeerClient(0) == nil {
		return nil
	}
	return settings.PeerClient
}

func (sec *security) peerVerifier() func(tls.ConnectionState) error {
	if sec.settings == nil {
		return nil
	}
	return func(cs tls.ConnectionState) error {
		err := sec.settings.Refusal(cs)
		switch {
		case errors.Is(err, certificate.ErrNotMember): // it may become one
			return meshError{err, mesh.ErrNotMember}
		case errors.Is(err, certificate.ErrRevoked):
			return meshError{err, mesh.ErrRevoked}
		}
		return err
	}
}

// meshError is an error of package certificate that also matches one of package mesh, so that the refused peer
// learns the kind of refusal.
type meshError struct {
	error
	kind error
}

func (e meshError) Unwrap() []error { return []error{e.error, e.kind} }

// certificates returns the certificate service, nil without the built-in CA.
func (sec *security) certificates() api.Issuer {
	if sec.renewer == nil {
		return nil
	}
	return trackedIssuer{issuer{sec.renewer.Issuer(), sec.logins, sec.checkEviction, sec.hostName}, sec.uses}
}

// peerPortTLS returns the TLS settings of the peer port. The port uses TLS if any of its URLs
// requires it. As in etcd, certificates are ignored for plain URLs, with a warning.
func (sec *security) peerPortTLS() func() *tls.Config {
	settings := sec.activeSettings()
	if _, secure := config.FirstSecure(sec.host.Config.ListenPeerURLs); !secure || settings == nil || settings.PeerServer() == nil {
		return nil
	}
	return settings.PeerServer
}
