package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/web"
)

// serve creates the server for clients. It admits them when Ready is closed.
func (a *attempt) serve(context.Context) error {
	server, err := api.New(a.serverOptions())
	if err != nil {
		return err
	}
	a.server = server
	a.registry.MustRegister(expiryCollector{a.security})
	a.onCloseIndependent("client port", a.logOnError("client port", server.Close))
	a.wg.Go(func() { a.reporter.history.Run(a.ctx, a.reporter.sampleLoad) })
	a.wg.Go(func() {
		if err := server.Serve(); err != nil {
			a.fail(err)
		}
	})
	return nil
}

// serverOptions connects the server for clients with the settings and the other parts of the process.
func (a *attempt) serverOptions() api.Options {
	c := &a.host.Config
	o := api.Options{
		Backend:             a.member,
		Listeners:           a.clients,
		Registry:            a.registry,
		Log:                 a.log,
		Memory:              a.process.memory,
		Ready:               a.ready,
		Leaving:             a.isLeaving,
		Audit:               a.audit,
		SearchAudit:         a.auditSearch().Search,
		Discovery:           a.discovery(),
		SignedTokens:        a.signedTokens(),
		Certificates:        a.security.certificates(),
		Adoption:            a.security.adoption,
		Adopted:             a.security.adopted,
		OldClients:          a.security.oldClients,
		CertificateUses:     a.security.uses,
		Guests:              a.security.clientGuests(),
		CertificateUser:     a.security.certificateUser(),
		ExternalCertificate: a.security.externalCertificate,
		RetiredCAs:          a.security.retiredClientCAs,
		CertificateOptional: c.ClientCertOptional,
		Profiling:           c.EnablePprof || c.LogLevel == "debug",
		HideSecrets:         config.ArgumentFilter(a.host.Config, os.Args),
		NoGateway:           !c.EnableGRPCGateway,
		Console:             a.console(),
		Overview:            withCache(a.reporter.overview),
		History:             withCache(a.reporter.clusterHistory),
		TakeBackup:          a.backups.takeHandler(),
		LearnersServe:       c.Autopilot, // discovery leads clients to standbys too
		ReadReplica:         c.ServeAsLearner,
		Origins:             c.CORS,
		Hosts:               c.HostWhitelist,
		Names:               hostNames(slices.Concat(c.AdvertiseClientURLs, c.ListenClientURLs, c.ListenClientHTTPURLs)),
		MaxRequestBytes:     int(c.MaxRequestBytes),
		MaxTxnOps:           int(c.MaxTxnOps),
		MaxStreams:          c.MaxConcurrentStreams,
		KeepaliveMinTime:    cmp.Or(c.KeepAliveMinTime, -1),
		KeepaliveInterval:   cmp.Or(c.KeepAliveInterval, -1),
		KeepaliveTimeout:    cmp.Or(c.KeepAliveTimeout, -1),
		ElectionTimeout:     c.ElectionTimeout,
		RequestTimeout:      c.RequestTimeout(),

		WatchProgressInterval: c.WatchProgressInterval,
		SlowRequest:           cmp.Or(c.WarnRequest, -1),
		GRPCServer:            c.ClientServer == ClientServerGRPC,
		HandlingSeconds:       c.Metrics == MetricsExtensive,
	}
	if s := a.security.settings; s != nil {
		o.TLS = host.WithSNI(s.ClientServer(), a.security.sni)
		o.Revoked = s.ClientRevoked
	}
	return o
}

// console returns the handler for the console's files; nil if the console is disabled.
func (a *attempt) console() http.Handler {
	if !a.host.Config.EnableConsole && len(a.host.Config.ListenConsoleURLs) == 0 {
		return nil
	}
	return web.Handler()
}

// discovery returns the service that forms other clusters, with tokens in this cluster's state;
// nil if it is disabled.
func (a *attempt) discovery() api.Discovery {
	if !a.host.Config.EnableDiscovery && len(a.host.Config.ListenDiscoveryURLs) == 0 {
		return nil
	}
	return discovery.NewService(a.member.Tokens(), a.host.Config.DiscoveryTokenTTL, a.log)
}

// readyPollInterval is how often awaitReady checks again if no event wakes it.
const readyPollInterval = 10 * time.Second

// awaitReady admits clients once four conditions are met. There is a leader, the cluster has a feature level at which
// this version serves, this member has published its name and URLs and has caught up with the leader, and the client
// port has its certificate.
func (a *attempt) awaitReady(ctx context.Context) error {
	poll := time.Tick(readyPollInterval)
	for {
		changed := a.member.Changed()
		leaderChanged := a.member.LeaderChanged()
		linksChanged := a.mesh.Changed()
		if a.knownToCluster() && a.caughtUp(ctx) {
			break
		}
		select {
		case <-changed:
		case <-leaderChanged:
		case <-linksChanged:
		case <-poll:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	if err := a.checkRootPassword(); err != nil {
		return err
	}

	a.status.setWaiting("the initial corruption check")
	if err := a.member.CheckAtStart(ctx); err != nil {
		return fmt.Errorf("--data-dir %q: %w", a.host.Dir.Path, err)
	}

	a.status.setWaiting("a certificate for the client port")
	if err := a.security.awaitCertificate(ctx); err != nil {
		return err
	}

	pki.ForgetJoined(a.host.Dir.Path)
	a.markReady()
	a.security.watchExpiry()
	return nil
}

// knownToCluster reports whether the cluster can serve, and its member table has this member's name.
func (a *attempt) knownToCluster() bool {
	if a.node.Receiving() {
		a.status.setWaiting("the leader's snapshot to be received and loaded")
		return false
	}
	if a.member.Leader() == 0 {
		a.status.setWaiting("a leader")
		a.status.setMissing(cmp.Or(a.watcher.noLeaderReason(), a.unreachablePeers()))
		return false
	}

	view := a.member.View()
	if !view.Served() {
		a.status.setWaiting("the feature level to be raised")
		a.status.setMissing(a.member.RaiseObstacle())
		return false
	}

	self, ok := view.Members.Get(a.host.ID.MemberID)
	if ok && self.Name == a.host.ID.Name && view.ClusterVersion != "" {
		return true
	}

	if a.firstState.Want != nil && view.ClusterVersion == "" {
		a.status.setWaiting("the cluster to create its initial users")
		return false
	}
	a.status.setWaiting("this member's name and URLs to be published")
	return false
}

// unreachablePeers returns the peers that are not connected, and why.
func (a *attempt) unreachablePeers() string {
	var texts []string
	for _, p := range a.mesh.Peers() {
		if !connected(p) {
			texts = append(texts, p.WhyMissing())
		}
	}
	return strings.Join(texts, "; ")
}

// caughtUp waits until this member has applied every acknowledged write, and reports whether it succeeded.
// After a restart, the log alone does not show which of its last entries are committed. Without this wait, a
// serializable read could return older data than before the restart.
func (a *attempt) caughtUp(ctx context.Context) bool {
	a.status.setWaiting("this member to catch up with the leader")
	ctx, cancel := context.WithTimeout(ctx, a.host.Config.RequestTimeout())
	defer cancel()
	_, err := a.member.MemberList(ctx, true)
	return err == nil
}

// hostNames returns the hosts of the URLs, in lower case.
func hostNames(urls URLs) (names []string) {
	for _, u := range urls {
		names = append(names, strings.ToLower(u.Hostname()))
	}
	return names
}

func (a *attempt) signedTokens() bool {
	jwt, err := config.JWT(a.host.Config)
	return jwt != nil && err == nil
}
