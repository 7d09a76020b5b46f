package dnssrv

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/dnswait"
)

const (
	// maxDials bounds the addresses tried for one connection.
	maxDials = 8
	// dialStagger is how long an attempt runs before the next address is tried
	// in parallel (RFC 8305, connection attempt delay).
	dialStagger = 250 * time.Millisecond
)

// DialContext connects like net.Dialer.DialContext, but resolves the host with this resolver at
// every call. It tries all addresses, and starts each attempt a moment after the one before.
// network is tcp, tcp4, tcp6 or unix.
func (r *Resolver) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return r.dial(ctx, network, addr, r.LookupHost)
}

func (r *Resolver) dial(ctx context.Context, network, addr string, lookup lookupFunc[netip.Addr]) (net.Conn, error) {
	var dialer net.Dialer
	if !strings.HasPrefix(network, "tcp") {
		return dialer.DialContext(ctx, network, addr)
	}
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, network, service)
	if err != nil {
		return nil, err
	}

	if _, err := netip.ParseAddr(host); err != nil {
		dnswait.Report(ctx, r.noResponseError(host))
	}
	addrs, err := lookup(ctx, host)
	dnswait.Report(ctx, err)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}

	targets := targetsFor(network, addrs, port)
	if len(targets) == 0 {
		return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s has no address for %s", host, network)}
	}
	return dialParallel(ctx, targets, func(ctx context.Context, target string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, target)
	})
}

func targetsFor(network string, addrs []netip.Addr, port int) []string {
	var targets []string
	for _, addr := range addrs {
		wrongFamily := (network == "tcp4" && !addr.Is4()) || (network == "tcp6" && addr.Is4())
		if wrongFamily {
			continue
		}
		targets = append(targets, net.JoinHostPort(addr.String(), strconv.Itoa(port)))
	}
	return targets[:min(len(targets), maxDials)]
}

// dialParallel dials the targets one after the other, without waiting longer than
// dialStagger for one before the next begins. The first connection wins; the
// other attempts are canceled and waited for.
func dialParallel(ctx context.Context, targets []string, dial func(ctx context.Context, target string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	running := 0
	next := 0
	launch := func() {
		target := targets[next]
		next++
		running++
		go func() {
			conn, err := dial(ctx, target)
			results <- result{conn, err}
		}()
	}

	launch()
	stagger := time.Tick(dialStagger)
	var winner net.Conn
	var errs []error
	for running > 0 {
		select {
		case <-stagger:
			if winner == nil && next < len(targets) {
				launch()
			}
		case res := <-results:
			running--
			switch {
			case res.err != nil:
				errs = append(errs, res.err)
				if winner == nil && next < len(targets) && ctx.Err() == nil {
					launch()
				}
			case winner == nil:
				winner = res.conn
				cancel()
			default:
				_ = res.conn.Close()
			}
		}
	}

	if winner != nil {
		return winner, nil
	}

	err := errs[0]
	for _, next := range errs[1:] {
		err = fmt.Errorf("%w; %w", err, next) // errors.Join would break the line
	}
	return nil, err
}
