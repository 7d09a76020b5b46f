package discovery

import (
	"cmp"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// equivalentURLs returns equivalent forms of a discovery URL, the one to register with first. u is the
// parsed form of given, with a clean path.
//
// Member IDs are hashes of the URL as a member spelled it, in etcd and in every version of
// conclave. A member can therefore recognize another one's spelling only by trying it. The common
// spellings are the same list for all members, and a member that was given one of them keeps it.
// Any other spelling registers with the normalized URL, but still recognizes itself.
func equivalentURLs(given string, u url.URL) []string {
	host := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	hosts := []string{host, host + "."}
	if addr, err := netip.ParseAddr(host); err == nil && addr.Is6() {
		hosts = []string{"[" + addr.String() + "]"}
	}

	standard := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	port := cmp.Or(u.Port(), standard)
	if n, err := strconv.ParseUint(port, 10, 16); err == nil {
		port = strconv.FormatUint(n, 10)
	}
	ports := []string{":" + port}
	if port == standard {
		ports = []string{"", ":" + port}
	}

	var common []string
	for _, host := range hosts {
		for _, port := range ports {
			u.Host = host + port
			common = append(common, u.String(), u.String()+"/")
		}
	}

	if i := slices.Index(common, given); i >= 0 {
		common[0], common[i] = common[i], common[0]
		return common
	}
	return append(common, given)
}
