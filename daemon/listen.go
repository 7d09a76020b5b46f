package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"syscall"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
)

// bind opens all ports. It precedes the first write of a new member, so a port in use leaves no files behind.
func (a *attempt) bind(ctx context.Context) (err error) {
	if a.peers, err = a.listenForPeers(ctx, a.host.Config.ListenPeerURLs); err != nil {
		return err
	}

	ports := listener.Config{
		ClientURLs:  a.host.Config.ListenClientURLs,
		HTTPURLs:    a.host.Config.ListenClientHTTPURLs,
		MetricsURLs: a.host.Config.ListenMetricsURLs,

		DiscoveryURLs: a.host.Config.ListenDiscoveryURLs,
		ConsoleURLs:   a.host.Config.ListenConsoleURLs,
		Listen:        a.listener(ctx),
	}
	clients, err := listener.Listen(ports)
	if err != nil && !a.host.FormsCluster() {
		clients, err = listener.Listen(a.withoutUnavailable(ports))
	}
	if err != nil {
		return err
	}

	a.clients = clients
	a.onClose("client port", func() {
		if a.server == nil {
			_ = clients.Close()
		}
	})
	return a.bindDNS()
}

// withoutUnavailable removes the ports of side features that cannot be opened.
func (a *attempt) withoutUnavailable(ports listener.Config) listener.Config {
	// Each URL is tried alone, in the same field of an otherwise empty configuration.
	var trial listener.Config
	for _, side := range []struct{ urls, tried *[]url.URL }{
		{&ports.MetricsURLs, &trial.MetricsURLs},
		{&ports.DiscoveryURLs, &trial.DiscoveryURLs},
		{&ports.ConsoleURLs, &trial.ConsoleURLs},
	} {
		*side.urls = slices.DeleteFunc(slices.Clone(*side.urls), func(u url.URL) bool {
			trial = listener.Config{Listen: ports.Listen}
			*side.tried = []url.URL{u}

			opened, err := listener.Listen(trial)
			if err != nil {
				return refusedBySystem(err) && a.tolerateBindError(err) == nil
			}
			_ = opened.Close() // nothing was accepted
			return false
		})
	}
	return ports
}

// refusedBySystem distinguishes an unavailable port from an invalid address.
func refusedBySystem(err error) bool { return errors.As(err, new(syscall.Errno)) }

// tolerateBindError handles the failure to open the port of a side feature. It only stops a founding member.
func (a *attempt) tolerateBindError(err error) error {
	if a.host.FormsCluster() {
		return err
	}
	a.addNotice(health.PortClosed.New(health.Args{"error": err}).Notice())
	return nil
}

// listener returns the function that opens a port, unless that was bound in advance.
func (a *attempt) listener(ctx context.Context) func(network, addr string) (net.Listener, error) {
	return func(network, addr string) (net.Listener, error) {
		if ln := a.process.ports.Listener(addr); ln != nil && network == "tcp" {
			return ln, nil
		}
		if listen := a.host.Config.Listen; listen != nil {
			return listen(ctx, network, addr)
		}
		return config.ListenConfig(a.host.Config).Listen(ctx, network, addr)
	}
}

func (a *attempt) listenForPeers(ctx context.Context, urls URLs) (all []net.Listener, _ error) {
	for _, u := range urls {
		network, addr := "tcp", u.Host
		if config.IsSocket(u) {
			network, addr = "unix", config.SocketPath(u)
		}

		ln, err := listener.Bind(a.listener(ctx), network, addr)
		switch {
		case config.IsSocket(u) && err != nil:
			return nil, fmt.Errorf("--listen-peer-urls %s: cannot create the socket file %q: %w; use a path that this user can write to and that no other process uses", u.String(), addr, config.SocketCause(err))
		case errors.Is(err, syscall.EADDRINUSE):
			return nil, fmt.Errorf("--listen-peer-urls %s: the port is already in use; stop the process that uses it, or choose another port", u.String())
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return nil, fmt.Errorf("--listen-peer-urls %s: not an address of this host; use a local address, or 0.0.0.0 for all interfaces", u.String())
		case errors.Is(err, syscall.EACCES):
			return nil, fmt.Errorf("--listen-peer-urls %s: permission denied; use a port above 1023, or grant the privilege to bind this one", u.String())
		case err != nil:
			return nil, fmt.Errorf("--listen-peer-urls %s: %w", u.String(), err)
		}

		if addr, ok := ln.Addr().(*net.TCPAddr); ok && u.Scheme == "http" && !addr.IP.IsLoopback() {
			a.log.Warn().Stringer("address", addr).Msg("serving peer traffic insecurely; anyone who can reach this port can impersonate a member")
		}
		all = append(all, ln)
		a.onClose("peer port", func() { _ = ln.Close() }) // its server has closed it already, if it has started
	}
	return all, nil
}
