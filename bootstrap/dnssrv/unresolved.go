package dnssrv

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// explainUnresolved returns one cause and one remedy for all targets that do not resolve, or "" if there are none.
func (s *Source) explainUnresolved(entries []entry, selfIndex int) string {
	unresolved := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.err == nil })
	if len(unresolved) == 0 {
		return ""
	}
	if text := s.explainMissingDot(unresolved); text != "" {
		return text
	}

	first := unresolved[0]
	var others []string
	for _, e := range unresolved[1:] {
		if e.host != first.host && !slices.Contains(others, e.host) {
			others = append(others, e.host)
		}
	}

	cause := fmt.Sprintf("%s, listed in %s, does not resolve (%s)", first.host, s.service(), reason(first.err))
	remedy := "publish its address or remove the record"
	if len(others) > 0 {
		cause += ", and the same applies to " + strings.Join(others, ", ")
		remedy = "publish their addresses or remove the records"
	}
	if selfIndex == bootstrap.Unknown && len(unresolved) < len(entries) {
		cause += ", and no other record matches this member"
		remedy += ", and check that this member has a record"
	}
	return cause + "; " + remedy
}

// explainMissingDot describes the targets that lack the final dot in the zone file, or returns "" if none does.
func (s *Source) explainMissingDot(unresolved []entry) string {
	mistyped := slices.DeleteFunc(slices.Clone(unresolved), func(e entry) bool {
		return !errors.Is(e.err, ErrNotFound) || intendedTarget(e.host, s.Domain) == ""
	})
	if len(mistyped) == 0 {
		return ""
	}

	host := mistyped[0].host
	text := fmt.Sprintf("%s, listed in %s, does not resolve: the domain is repeated, so the SRV target probably lacks its final dot; "+
		"write it as %q in the zone file", host, s.service(), intendedTarget(host, s.Domain)+".")
	switch others := len(mistyped) - 1; others {
	case 0:
		return text
	case 1:
		return text + ", and correct 1 other record likewise"
	default:
		return text + fmt.Sprintf(", and correct %d other records likewise", others)
	}
}

// intendedTarget returns host without the origin that a zone file appends to a name without a final dot, or "" if
// host does not repeat an origin. The origin is domain, or one of its parents.
func intendedTarget(host, domain string) string {
	for origin := normalizeName(domain); origin != ""; _, origin, _ = strings.Cut(origin, ".") {
		intended, appended := strings.CutSuffix(host, "."+origin)
		if appended && strings.HasSuffix(intended, "."+origin) {
			return intended
		}
	}
	return ""
}
