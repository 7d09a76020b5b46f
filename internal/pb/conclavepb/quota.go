package conclavepb

import "strings"

// Covers reports whether a quota applies to certificates with a name. The name is the user of a
// client certificate, or a host or the common name of a server certificate. The result decides
// what an entry of the log does, so it must be the same in every version of conclave and of Go.
func (q *Quota) Covers(name string) bool {
	names := q.GetNames()
	if q.GetProfile() == "server" {
		name = strings.Map(lowerASCII, name)
		if domain, below := strings.CutPrefix(names, "*"); below {
			// A certificate for *.example.com is good for more hosts than were asked for.
			return strings.HasSuffix(name, domain) && len(name) > len(domain) && name[0] != '*'
		}
		return name == names
	}
	if prefix, begins := strings.CutSuffix(names, "*"); begins {
		return strings.HasPrefix(name, prefix)
	}
	return name == names
}

// lowerASCII is for ASCII alone, as names of hosts are.
func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}
