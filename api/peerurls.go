package api

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Bounds of the peer URLs of one member, which are in every membership entry of the log.
const (
	maxPeerURLs     = 16
	maxPeerURLBytes = 1024
)

// peerURLs checks the peer URLs of a new or changed member. It sorts them, and removes
// duplicates. etcd also accepts URLs without a host, which cannot be dialed.
func peerURLs(texts []string) ([]string, bool) {
	if len(texts) == 0 || len(texts) > maxPeerURLs {
		return nil, false
	}
	var urls []string
	for _, text := range texts {
		u, ok := peerURL(strings.TrimSpace(text))
		if !ok {
			return nil, false
		}
		urls = append(urls, u)
	}
	slices.Sort(urls)
	return slices.Compact(urls), true
}

func peerURL(text string) (string, bool) {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxPeerURLBytes {
		return "", false
	}
	if u.User != nil || strings.ContainsAny(text, "?#, ") { // credentials, a query, a fragment, or a separator
		return "", false
	}

	switch u.Scheme {
	case "unix", "unixs":
		return u.String(), strings.Trim(u.Host+u.Path, "/") != "" // a socket file
	case "http", "https":
	default:
		return "", false
	}
	if u.Path != "" {
		return "", false
	}

	host, port, err := net.SplitHostPort(u.Host)
	if err != nil || host == "" {
		return "", false
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", false
	}
	return u.String(), true
}
