package dnssrv

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// hostLine tells the user the form of a line in a list of hosts.
const hostLine = "expected NAME ADDRESS [PEER-PORT [CLIENT-PORT]]"

// maxHostList bounds a list of hosts, in bytes.
const maxHostList = 16 << 20

// ParseHostList reads the hosts of a new cluster, one on each line: name, address and, unless
// they are 2380 and 2379, the ports for members and for clients. A # begins a comment. scheme
// is that of all URLs, http or https. Errors name the line.
func ParseHostList(r io.Reader, domain, scheme string) ([]Member, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxHostList+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxHostList {
		return nil, fmt.Errorf("more than %d bytes: %s", maxHostList, hostLine)
	}
	text, err := textfile.Text(content)
	if err != nil {
		return nil, err
	}

	members, err := parseHostLines(textfile.Tidy(text), domain, scheme)
	if err != nil {
		return nil, textfile.Explain(content, err)
	}
	return members, nil
}

func parseHostLines(list, domain, scheme string) ([]Member, error) {
	var members []Member
	lines := bufio.NewScanner(strings.NewReader(list))
	number := 0
	for lines.Scan() {
		number++
		text, _, _ := strings.Cut(lines.Text(), "#")
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}

		m, err := parseHostLine(words, domain, scheme)
		if err == nil {
			err = checkDistinct(members, m)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		members = append(members, m)
	}

	switch {
	case errors.Is(lines.Err(), bufio.ErrTooLong): // reading a string cannot fail otherwise
		return nil, fmt.Errorf("line %d is too long: %s", number+1, hostLine)
	case len(members) == 0:
		return nil, errors.New("no host is listed: " + hostLine)
	}
	return members, nil
}

func parseHostLine(words []string, domain, scheme string) (Member, error) {
	if len(words) < 2 || len(words) > 4 {
		return Member{}, fmt.Errorf("%d fields: %s", len(words), hostLine)
	}

	name := strings.TrimSuffix(normalizeName(words[0]), "."+normalizeName(domain))
	if _, ok := dns.IsDomainName(name); !ok || name != labelOf(Member{Name: name}, false) || name == "ns" {
		return Member{}, fmt.Errorf("%q is not a valid host name in %s: use up to 39 letters, digits and hyphens; ns is reserved", words[0], normalizeName(domain))
	}
	addr, err := netip.ParseAddr(words[1])
	if err != nil || addr.IsUnspecified() || addr.IsMulticast() || addr.Zone() != "" {
		return Member{}, fmt.Errorf("%q is not a valid host address: %s, as in m1 10.0.0.1", words[1], hostLine)
	}

	ports := []string{"2380", strconv.Itoa(defaultClientPort)}
	for i, word := range words[2:] {
		port, err := strconv.ParseUint(word, 10, 16)
		if err != nil || port == 0 {
			return Member{}, fmt.Errorf("port %q is not between 1 and 65535: %s", word, hostLine)
		}
		ports[i] = strconv.FormatUint(port, 10)
	}
	if ports[0] == ports[1] {
		return Member{}, fmt.Errorf("port %s is both the peer port and the client port: use different ports", ports[0])
	}

	urlsAt := func(port string) []string {
		return []string{scheme + "://" + net.JoinHostPort(addr.Unmap().String(), port)}
	}
	return Member{Name: name, PeerURLs: urlsAt(ports[0]), ClientURLs: urlsAt(ports[1])}, nil
}

// checkDistinct returns an error if m shares a name or a URL with one of the others, or if the list is full.
func checkDistinct(others []Member, m Member) error {
	if len(others) == bootstrap.MaxPeers {
		return fmt.Errorf("more than %d hosts, the maximum for a new cluster", bootstrap.MaxPeers)
	}
	for _, o := range others {
		if o.Name == m.Name {
			return fmt.Errorf("%s is listed twice: each host needs a unique name", m.Name)
		}
		for _, u := range slices.Concat(m.PeerURLs, m.ClientURLs) {
			if slices.Contains(o.PeerURLs, u) || slices.Contains(o.ClientURLs, u) {
				_, address, _ := strings.Cut(u, "://")
				return fmt.Errorf("%s uses %s, which %s already uses: each host needs its own address or ports", m.Name, address, o.Name)
			}
		}
	}
	return nil
}
