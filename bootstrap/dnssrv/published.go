package dnssrv

import (
	"context"
	"errors"
)

// A Service is one of etcd's SRV names.
type Service struct {
	Name      string
	Published bool
}

// Services are the four SRV names of a cluster.
type Services struct {
	Server, ServerTLS, Client, ClientTLS Service
}

// LookupServices finds out which SRV names a domain publishes; name is --discovery-srv-name or empty. All come
// from the same completion by the search list. Errors unwrap to ErrNotFound, if there is none, or to ErrUnavailable.
func LookupServices(ctx context.Context, r *Resolver, domain, name string) (found Services, err error) {
	services := map[string]*Service{
		serviceFor("etcd-server", false, name): &found.Server,
		serviceFor("etcd-server", true, name):  &found.ServerTLS,
		serviceFor("etcd-client", false, name): &found.Client,
		serviceFor("etcd-client", true, name):  &found.ClientTLS,
	}

	err = r.search(ctx, domain, func(full string) error {
		var result error = &LookupError{Name: full, Reason: "no SRV records of etcd", Err: ErrNotFound}
		for service, s := range services {
			_, err := endpoints(ctx, r, full, service, "")
			if err != nil && !isAbsent(err) {
				return err
			}
			if result != nil && errors.Is(err, ErrUnavailable) {
				result = err // a refusal matters only if nothing is published
			}

			*s = Service{Name: serviceName(service, full), Published: err == nil}
			if s.Published {
				result = nil
			}
		}
		return result
	})
	return found, err
}
