package bootstrap

import (
	"cmp"
	"slices"
	"strings"
)

// ParseInitialCluster reads a value of --initial-cluster, "name=url,name=url,...", by etcd's
// rules: a repeated name adds a URL to that member, empty items are passed over. Unlike etcd,
// it refuses an empty name and a repeated URL at once; in etcd they fail later. The peers are
// sorted by name, and their URLs are canonical and sorted. Errors are ErrRefused.
func ParseInitialCluster(text string) ([]Peer, error) { return parseCluster(text, false) }

// ParseRunningCluster is ParseInitialCluster for the members of a cluster that runs, as "member
// add" prints them: those that never started have no name ("=url"). Each such URL becomes a
// peer of its own without a name, before the others. Plan.Join groups them into members.
func ParseRunningCluster(text string) ([]Peer, error) { return parseCluster(text, true) }

func parseCluster(text string, running bool) ([]Peer, error) {
	if quoted := strings.TrimSpace(text); len(quoted) > 1 && quoted[0] == quoted[len(quoted)-1] && strings.Contains("\"'`", quoted[:1]) {
		return nil, Refusef("--initial-cluster %q is enclosed in literal quotes; remove them", HideUsers(quoted))
	}

	byName := make(map[string][]string)
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		if item == "" {
			continue
		}
		name, value, found := strings.Cut(item, "=")
		if !found {
			return nil, Refusef("--initial-cluster: %q is not name=url; %s", HideUsers(item),
				cmp.Or(fullWidthAdvice(item), "put the member's name before each URL, as in m1="+exampleURL))
		}

		name = strings.TrimSpace(name)
		unstarted := running && name == ""
		if err := CheckName(name); err != nil && !unstarted {
			return nil, Refusef("--initial-cluster: item %q: %w; use name=url%s", HideUsers(item), err, hintRunning(name))
		}
		u, err := parseURL(strings.TrimSpace(value))
		if err != nil {
			return nil, Refusef("--initial-cluster: %s: %w", name, err)
		}
		byName[name] = append(byName[name], u.String())
	}
	if len(byName) == 0 {
		return nil, Refusef("--initial-cluster %q lists no members; use name=url,name=url", text)
	}

	peers := make([]Peer, 0, len(byName))
	for name, urls := range byName {
		slices.Sort(urls)
		if name == "" {
			for _, u := range urls {
				peers = append(peers, Peer{PeerURLs: []string{u}})
			}
			continue
		}
		peers = append(peers, Peer{Name: name, PeerURLs: urls})
	}
	slices.SortStableFunc(peers, func(a, b Peer) int { return cmp.Compare(a.Name, b.Name) })

	if err := checkPeers(peers, running); err != nil {
		return nil, Refusef("--initial-cluster: %w", err)
	}
	return peers, nil
}

// hintRunning returns a hint for an empty name, which is valid only in the list of a running cluster.
func hintRunning(name string) string {
	if name != "" {
		return ""
	}
	return `, or add --initial-cluster-state existing if "member add" printed the list`
}
