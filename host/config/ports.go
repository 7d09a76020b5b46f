package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Ports are sockets that were bound before a member starts, because its URLs must be known first.
// They stay open until the member uses them, so no other process can take a port in between.
type Ports struct {
	bound map[string]net.Listener // by the host:port in the URL
}

// BindPorts binds the peer and client URLs of c that have port 0. It returns c with the assigned
// ports in these URLs, and in the advertised URLs and this member's InitialCluster entries that
// have port 0. Pass the Ports to Daemon.UsePorts, or close them.
//
// Run does this itself. Call it only if other members need the URLs before this one starts.
func (c Config) BindPorts(ctx context.Context) (Config, *Ports, error) {
	p := &Ports{bound: map[string]net.Listener{}}
	defaulted := c.WithDefaults()
	for _, side := range []struct {
		flag                            string
		listen, advertise               *URLs
		defaultListen, defaultAdvertise URLs // with defaults
	}{
		{"listen-peer-urls", &c.ListenPeerURLs, &c.AdvertisePeerURLs, defaulted.ListenPeerURLs, defaulted.AdvertisePeerURLs},
		{"listen-client-urls", &c.ListenClientURLs, &c.AdvertiseClientURLs, defaulted.ListenClientURLs, defaulted.AdvertiseClientURLs},
	} {
		var assigned URLs
		listen := slices.Clone(side.defaultListen)
		ports := map[string]string{} // http and https share a socket
		for i, u := range listen {
			if IsSocket(u) || u.Port() != "0" {
				continue
			}

			if ports[u.Host] == "" {
				ln, err := ListenConfig(c).Listen(ctx, "tcp", u.Host)
				if err != nil {
					p.Close()
					return c, nil, fmt.Errorf("--%s %s: %w", side.flag, u.String(), SocketCause(err))
				}
				ports[u.Host] = strconv.Itoa(ln.Addr().(*net.TCPAddr).Port)
				p.bound[net.JoinHostPort(u.Hostname(), ports[u.Host])] = ln
			}

			listen[i].Host = net.JoinHostPort(u.Hostname(), ports[u.Host])
			assigned = append(assigned, listen[i])
		}
		if len(assigned) == 0 {
			continue
		}

		*side.listen = listen
		if advertised := side.defaultAdvertise.withPortsOf(assigned); !slices.Equal(advertised, side.defaultAdvertise) {
			*side.advertise = advertised // also if it is a default: a restart must announce the new port
		}
		if side.listen == &c.ListenPeerURLs {
			c.InitialCluster = withOwnPorts(c.InitialCluster, cmp.Or(c.Name, DefaultName), assigned)
		}
	}
	return c, p, nil
}

// withPortsOf replaces port 0 with that of a bound URL: the one with the same scheme and host, or
// else the first with the same scheme.
func (u URLs) withPortsOf(bound URLs) URLs {
	out := slices.Clone(u)
	for i, v := range u {
		if IsSocket(v) || v.Port() != "0" {
			continue
		}
		match, ok := bound.withScheme(v.Scheme)
		for _, b := range bound {
			if b.Scheme == v.Scheme && b.Hostname() == v.Hostname() {
				match = b
			}
		}
		if ok {
			out[i].Host = net.JoinHostPort(v.Hostname(), match.Port())
		}
	}
	return out
}

// withOwnPorts is withPortsOf for one member's entries of --initial-cluster.
func withOwnPorts(cluster, name string, bound URLs) string {
	entries := strings.Split(cluster, ",")
	for i, entry := range entries {
		text, own := strings.CutPrefix(strings.TrimSpace(entry), name+"=")
		if u, err := parseURL(text); own && err == nil && u.Port() == "0" {
			entries[i] = URLs{u}.withPortsOf(bound).clusterEntries(name)
		}
	}
	return strings.Join(entries, ",")
}

// Close closes the sockets.
func (p *Ports) Close() {
	for _, ln := range p.bound {
		_ = ln.Close() // its server may have closed it already
	}
}

// ListenConfig returns a ListenConfig with the configured socket options. Go sets SO_REUSEADDR
// itself.
func ListenConfig(c Config) *net.ListenConfig {
	var l net.ListenConfig
	if c.SocketReusePort {
		l.Control = func(network, _ string, conn syscall.RawConn) (err error) {
			if !strings.HasPrefix(network, "tcp") {
				return nil // socket files have no such option
			}
			controlErr := conn.Control(func(fd uintptr) {
				err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
			})
			return errors.Join(controlErr, err)
		}
	}
	return &l
}

// SocketCause returns why a socket could not be opened, without the operation and the address.
func SocketCause(err error) error {
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Err != nil {
		return op.Err
	}
	return err
}

// Listener returns the socket that was bound for a host:port, or nil. The port stays bound until both the
// result and p are closed, so a member keeps it while it restarts for a repair.
func (p *Ports) Listener(addr string) net.Listener {
	bound, ok := p.bound[addr].(*net.TCPListener)
	if !ok {
		return nil
	}
	file, err := bound.File()
	if err != nil {
		return bound // no descriptor is left; a restart binds the port again
	}
	defer file.Close() //nolint:errcheck // the listener has its own descriptor
	ln, err := net.FileListener(file)
	if err != nil {
		return bound
	}
	return ln
}
