package daemon

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore/mesh"
	"github.com/conclave-kv/conclave/web"
)

// serve creates the server for clients. It admits them when Ready is closed.
func (d *Daemon) serve(context.Context) error {
	c := &d.host.Config
	o := api.Options{
		Backend:           d.member,
		Listeners:         d.clients,
		Registry:          d.registry,
		Log:               d.log,
		Ready:             d.ready,
		Audit:             d.audit,
		Discovery:         d.discovery(),
		SignedTokens:      d.signedTokens(),
		Certificates:      d.certificates(),
		Guests:            d.clientGuests(),
		CertificateUser:   d.certificateUser(),
		Profiling:         c.EnablePprof || c.LogLevel == "debug",
		NoGateway:         !c.EnableGRPCGateway,
		Console:           d.console(),
		Overview:          reuse(d.overview),
		History:           reuse(d.clusterHistory),
		TakeBackup:        d.takeBackup,
		Resize:            d.member.Resize,
		AcceptCopy:        d.member.AcceptCopy,
		LearnersServe:     c.Autopilot, // discovery leads clients to standbys too
		ReadReplica:       c.ServeAsLearner,
		Origins:           c.CORS,
		Hosts:             c.HostWhitelist,
		Names:             hostNames(c.AdvertiseClientURLs, c.ListenClientURLs, c.ListenClientHTTPURLs),
		MaxRequestBytes:   int(c.MaxRequestBytes),
		BackendChecksSize: true,
		MaxTxnOps:         int(c.MaxTxnOps),
		MaxStreams:        c.MaxConcurrentStreams,
		KeepaliveMinTime:  cmp.Or(c.KeepAliveMinTime, -1),
		KeepaliveInterval: cmp.Or(c.KeepAliveInterval, -1),
		KeepaliveTimeout:  cmp.Or(c.KeepAliveTimeout, -1),
		ElectionTimeout:   c.ElectionTimeout,
		RequestTimeout:    c.RequestTimeout(),

		WatchProgressInterval: c.WatchProgressInterval,
		SlowRequest:           cmp.Or(c.WarnRequest, -1),
		GRPCServer:            c.ClientServer == ClientServerGRPC,
		HandlingSeconds:       c.Metrics == MetricsExtensive,
	}
	if s := d.security.settings; s != nil {
		o.TLS, o.Revoked = s.ClientServer(), s.ClientRevoked
	}
	server, err := api.New(o)
	if err != nil {
		return err
	}
	d.server = server
	d.registry.MustRegister(expiryCollector{d})
	d.onCloseIndependent("client port", d.closing("client port", server.Close))
	d.work.Go(func() { d.history.Run(d.ctx, d.sampleLoad) })
	d.work.Go(func() {
		if err := server.Serve(); err != nil {
			d.fail(err)
		}
	})
	return nil
}

// console returns the handler for the console's files; nil if the console is disabled.
func (d *Daemon) console() http.Handler {
	if !d.host.Config.EnableConsole && len(d.host.Config.ListenConsoleURLs) == 0 {
		return nil
	}
	return web.Handler()
}

// discovery returns the service that forms other clusters, with tokens in this cluster's state;
// nil if it is disabled.
func (d *Daemon) discovery() api.Discovery {
	if !d.host.Config.EnableDiscovery && len(d.host.Config.ListenDiscoveryURLs) == 0 {
		return nil
	}
	return discovery.NewService(d.member.Tokens(), d.host.Config.DiscoveryTokenTTL, d.log)
}

// readyPollInterval is the time between a start's checks whether it may serve clients, in case a
// notification is missing.
const readyPollInterval = 10 * time.Second

// awaitReady admits clients once three conditions are met. There is a leader, this member has
// published its name and URLs and has caught up with the leader, and the client port has its
// certificate.
func (d *Daemon) awaitReady(ctx context.Context) error {
	// If the CAs exist already, do not wait for the other members before renewing certificates:
	// they may refuse the present ones.
	if _, formed := d.member.View().Ledger.Generation(); formed {
		d.startRenewal()
	}
	again := time.Tick(readyPollInterval)
	for {
		changed, leader, links := d.member.Changed(), d.member.LeaderChanged(), d.mesh.Changed()
		if d.knownToCluster() && d.caughtUp(ctx) {
			break
		}
		if err := d.checkSameCluster(); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-leader:
		case <-links:
		case <-again:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	d.status.setWaiting("the initial corruption check")
	if err := d.member.CheckAtStart(ctx); err != nil {
		return fmt.Errorf("--data-dir %q: %w", d.host.Dir.Path, err)
	}
	d.status.setWaiting("a certificate for the client port")
	if err := d.awaitCertificate(ctx); err != nil {
		return err
	}
	pki.ForgetJoined(d.host.Dir.Path)
	d.readyAt = time.Now()
	d.markReady()
	d.watchExpiry()
	return nil
}

// knownToCluster reports whether the member table has this member's name.
func (d *Daemon) knownToCluster() bool {
	if d.node.Receiving() {
		d.status.setWaiting("the leader's snapshot to be received and loaded")
		return false
	}
	if d.member.Leader() == 0 {
		d.status.setWaiting("a leader")
		d.status.setMissing(d.unreachablePeers())
		return false
	}
	view := d.member.View()
	self, ok := view.Members.Get(d.host.ID.MemberID)
	if ok && self.Name == d.host.ID.Name && view.ClusterVersion != "" {
		return true
	}
	if d.first.want != nil && view.ClusterVersion == "" {
		d.status.setWaiting("the cluster to apply --first-state")
		return false
	}
	d.status.setWaiting("this member's name and URLs to be published")
	return false
}

// unreachablePeers returns the peers that are not connected, and why.
func (d *Daemon) unreachablePeers() string {
	var texts []string
	for _, p := range d.mesh.Peers() {
		if !p.Inbound && !p.Outbound {
			texts = append(texts, p.WhyMissing())
		}
	}
	return strings.Join(texts, "; ")
}

// caughtUp waits until this member has everything that any member acknowledged, and reports
// whether it does. After a restart the log alone does not show which of its last entries are
// committed. Without this wait, a serializable read could return older data than before the
// restart.
func (d *Daemon) caughtUp(ctx context.Context) bool {
	d.status.setWaiting("this member to catch up with the leader")
	ctx, cancel := context.WithTimeout(ctx, d.host.Config.RequestTimeout())
	defer cancel()
	_, err := d.member.MemberList(ctx, true)
	return err == nil
}

// ID returns this member's ID. Call it once Ready is closed.
func (d *Daemon) ID() uint64 { return d.served().host.ID.MemberID }

// Leader returns the ID of the leader that this member knows, 0 if none. Call it once Ready is
// closed.
func (d *Daemon) Leader() uint64 {
	if m := d.current().running.Load(); m != nil {
		return m.Leader()
	}
	return 0
}

// HashKV returns etcd's hash of the key-value history at this member's newest revision, for
// comparing members.
func (d *Daemon) HashKV() (revision int64, hash uint32, err error) {
	h, err := d.served().machine.HashKV(0)
	return h.Revision, h.Sum, err
}

// checkSameCluster returns an error if a majority of the known peers belongs to another cluster.
// Then the data directory is in the wrong place.
func (d *Daemon) checkSameCluster() error {
	peers := d.mesh.Peers()
	var texts []string
	for _, p := range peers {
		if errors.Is(p.LastError, mesh.ErrOtherCluster) || errors.Is(p.LastError, certificate.ErrForeign) {
			texts = append(texts, strings.Join(p.URLs, ",")+": "+p.LastError.Error())
		}
	}
	if len(peers) == 0 || len(texts) <= len(peers)/2 {
		return nil
	}
	return fmt.Errorf("--data-dir %q belongs to cluster %s, but its peers belong to a different cluster (%s); specify this member's own directory; to move this host to their cluster, keep this directory, run \"conclave member add\" there, and start with an empty one and --initial-cluster-state existing", d.host.Dir.Path, hex(d.host.ID.ClusterID), strings.Join(texts, "; "))
}

// hostNames returns the hosts of the URLs, in lower case.
func hostNames(lists ...URLs) []string {
	var out []string
	for _, urls := range lists {
		for _, u := range urls {
			out = append(out, strings.ToLower(u.Hostname()))
		}
	}
	return out
}

// certificateUser returns the function that finds users in clients' certificates, nil if the
// port requires none.
func (d *Daemon) certificateUser() func(*x509.Certificate) string {
	if d.security.renewer == nil && !d.host.Config.ClientTLS.ClientCertAuth {
		return nil
	}
	user := token.CertificateUser(cmp.Or(d.host.Config.ClientCertUser, config.DefaultClientCertUser))
	if d.security.renewer == nil {
		return user
	}
	return func(cert *x509.Certificate) string {
		if !d.security.renewer.Names(cert) {
			return "" // another user has the name by now
		}
		return user(cert)
	}
}

func (d *Daemon) signedTokens() bool {
	jwt, err := config.JWT(d.host.Config)
	return jwt != nil && err == nil
}
