package notice

import (
	"context"
	"net"
	"net/url"
	"slices"

	"github.com/conclave-kv/conclave/internal/health"
)

// SharedURL reports a member that advertises the name of its whole cluster. Version 0.6.0 took a floating address
// for the member's own. Its stored URLs stay, because DNS must not change them.
type SharedURL struct {
	*lookup[[]string]
	peerHost   string
	clientURLs []string
}

// NewSharedURL returns the SharedURL of a member whose client URLs are not from its flags. records returns the URLs in
// the SRV records for clients, or nil while the cluster has only one member.
func NewSharedURL(records func(context.Context) []string, peerHost string, clientURLs []string) *SharedURL {
	return &SharedURL{newLookup(records, namesInterval), peerHost, clientURLs}
}

// Notices returns a warning if the member advertises the only record.
func (s *SharedURL) Notices() []*Notice { return s.noticesFor(s.latest()) }

func (s *SharedURL) noticesFor(records []string) []*Notice {
	if len(records) != 1 || !slices.Contains(s.clientURLs, records[0]) {
		return nil
	}
	u, err := url.Parse(records[0])
	if err != nil || s.peerHost == "" || u.Hostname() == s.peerHost {
		return nil
	}

	u.Host = net.JoinHostPort(s.peerHost, u.Port())
	return []*Notice{health.ClientURLShared.New(health.Args{"url": records[0], "own": u.String()}).Notice()}
}
