package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
)

// Endpoints are the client URLs a domain publishes, in the records' order.
type Endpoints struct {
	TLS   []string // https://host:port, from _etcd-client-ssl._tcp
	Plain []string // http://host:port, from _etcd-client._tcp
}

// ClientEndpoints looks up where clients of domain connect; name is
// --discovery-srv-name or empty. It fails only when neither kind of record is
// found. Whether plaintext endpoints may be used is for the caller to decide:
// with etcdctl's --insecure-discovery=false they are dropped. The search list of
// resolv.conf completes the domain, and both kinds come from the same completion.
func ClientEndpoints(ctx context.Context, r *Resolver, domain, name string) (Endpoints, error) {
	if err := checkDomain(domain, name); err != nil {
		return Endpoints{}, err
	}

	var found Endpoints
	err := r.search(ctx, domain, func(full string) (err error) {
		found, err = endpointsIn(ctx, r, full, name)
		return err
	})

	switch {
	case err == nil:
		return found, nil
	case errors.Is(err, ErrUnavailable), !errors.Is(err, ErrNotFound):
		return Endpoints{}, fmt.Errorf("--discovery-srv %s: %w", domain, err)
	}
	return Endpoints{}, fmt.Errorf("--discovery-srv %s has no client records: %w", domain, err)
}

// endpointsIn looks up both kinds of records in a fully qualified domain.
func endpointsIn(ctx context.Context, r *Resolver, domain, name string) (Endpoints, error) {
	var found Endpoints
	var errTLS, errPlain error

	found.TLS, errTLS = endpoints(ctx, r, domain, serviceFor("etcd-client", true, name), "https")
	found.Plain, errPlain = endpoints(ctx, r, domain, serviceFor("etcd-client", false, name), "http")
	if errTLS == nil || errPlain == nil {
		return found, nil
	}
	return Endpoints{}, fmt.Errorf("%w, and %w", errTLS, errPlain)
}

func endpoints(ctx context.Context, r *Resolver, domain, service, scheme string) ([]string, error) {
	records, err := r.LookupSRV(ctx, service, domain)
	if err != nil {
		return nil, err
	}

	urls := make([]string, 0, len(records))
	for _, record := range records {
		host, err := hostName(record.Target)
		if err != nil || record.Port == 0 {
			continue // "." says that the service is not offered here (RFC 2782)
		}
		if u := scheme + "://" + net.JoinHostPort(host, strconv.Itoa(int(record.Port))); !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}

	if len(urls) == 0 {
		return nil, &LookupError{Name: serviceName(service, domain), Reason: "no record has a host and a port", Err: ErrNotFound}
	}
	return urls, nil
}
