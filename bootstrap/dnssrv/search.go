package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// search calls try with each fully qualified domain that the search list makes of domain, in
// libc's order, until try succeeds or refuses.
//
// A domain is skipped only if it is known to have no records. After a timeout or SERVFAIL, a
// later entry of the search list could name another cluster, so only the domain as it was
// given is still tried.
func (r *Resolver) search(ctx context.Context, domain string, try func(full string) error) error {
	original := normalizeName(domain)
	domains := r.searchDomains(domain)
	// A top-level domain has no such records, and many private resolvers fail when asked for one.
	singleLabel := !strings.Contains(original, ".") && len(domains) > 1

	var lookupErr, notFoundErr error
	var tried []string
	for _, full := range domains {
		tryAfterFailure := full == original && !singleLabel
		if lookupErr != nil && !tryAfterFailure {
			continue
		}
		err := try(full)
		tried = append(tried, full)
		switch {
		case err == nil, errors.Is(err, bootstrap.ErrRefused):
			return err
		case ctx.Err() != nil && lookupErr == nil:
			return err
		case lookupErr != nil, singleLabel && full == original: // keep the earlier error, which is more informative
		case isInconclusive(err):
			lookupErr = err
		case notFoundErr == nil, full == original: // prefer the error for the domain as it was specified
			notFoundErr = err
		}
	}

	switch {
	case lookupErr != nil:
		return lookupErr
	case len(tried) > 1:
		return fmt.Errorf("%w (domains searched: %s)", notFoundErr, strings.Join(tried, ", "))
	}
	return notFoundErr
}

// searchDomains lists the domains to try, at least one. As in libc, ndots counts the dots of the
// whole name of an SRV record.
func (r *Resolver) searchDomains(domain string) []string {
	const service = "_service._tcp."
	conf, err := r.conf.get()
	if err != nil || r.server != "" { // the lookup reports the error
		return []string{normalizeName(domain)}
	}
	var domains []string
	for _, name := range conf.names(service + domain) {
		full := normalizeName(strings.TrimPrefix(name, service))
		if !slices.Contains(domains, full) && (full == normalizeName(domain) || checkDomain(full, "") == nil) {
			domains = append(domains, full)
		}
	}
	return domains
}

// isInconclusive reports whether any lookup in err leaves open that the records exist.
func isInconclusive(err error) bool {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(several.Unwrap(), isInconclusive)
	}
	lookup, ok := errors.AsType[*LookupError](err)
	return ok && !lookup.declined && errors.Is(lookup, ErrUnavailable)
}
