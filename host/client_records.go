package host

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
)

// UnmatchedRecords returns the URLs in the SRV records for clients that match none of the members' client URLs, by
// name or by address. It leaves out hosts that may yet join, and what DNS cannot decide.
func (h *Host) UnmatchedRecords(ctx context.Context, clientURLs []string) (unmatched []url.URL) {
	found, err := dnssrv.ClientEndpoints(ctx, h.Resolver, h.Config.DiscoverySRV, h.Config.DiscoverySRVName)
	if err != nil {
		return nil
	}

	records := slices.Concat(found.TLS, found.Plain)
	for _, text := range records[:min(len(records), bootstrap.MaxPeers)] {
		record, err := url.Parse(text)
		if err != nil || slices.Contains(clientURLs, text) {
			continue
		}
		if !slices.ContainsFunc(clientURLs, func(u string) bool { return h.mayMatchURL(ctx, record, u) }) {
			unmatched = append(unmatched, *record)
		}
	}
	if len(unmatched) == 0 {
		return nil
	}

	// A host that discovery lists, but that is not a member, may be about to join.
	listed := h.listedNames(ctx)
	return slices.DeleteFunc(unmatched, func(record url.URL) bool {
		isMember := slices.ContainsFunc(clientURLs, func(u string) bool { return DNSName([]string{u}) == record.Hostname() })
		return !isMember && slices.Contains(listed, record.Hostname())
	})
}

// mayMatchURL is false if a record is known to have another port or address than a client URL.
func (h *Host) mayMatchURL(ctx context.Context, record *url.URL, clientURL string) bool {
	u, err := url.Parse(clientURL)
	if err != nil || u.Port() != record.Port() {
		return false
	}

	published, recordErr := h.Resolver.LookupPublished(ctx, record.Hostname())
	advertised, memberErr := h.Resolver.LookupPublished(ctx, u.Hostname())
	return overlap(published, advertised) || errors.Is(errors.Join(recordErr, memberErr), dnssrv.ErrUnavailable)
}
