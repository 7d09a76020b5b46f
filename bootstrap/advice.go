package bootstrap

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// HideUsers makes a text with URLs safe for messages and logs: it hides what is between the
// scheme and the last @, which may be a password.
func HideUsers(text string) string {
	scheme := strings.Index(text, "://")
	at := strings.LastIndex(text, "@")
	if scheme < 0 || at < scheme {
		return text
	}
	return text[:scheme] + "://***" + text[at:]
}

// exampleURL is shown if no example can be made from the text.
const exampleURL = "http://10.0.0.1:2380"

// URLAdvice says, as a clause, what to write instead of a text that is not a URL. For common
// mistakes this is the corrected text.
func URLAdvice(text string) string {
	if wide := fullWidthAdvice(text); wide != "" {
		return wide
	}
	if strings.Count(text, "://") > 1 && strings.ContainsAny(text, " ;|") {
		return "separate URLs with commas"
	}
	fixed := fixURL(text)
	if u, err := url.Parse(fixed); err != nil || checkHTTP(u, fixed) != nil || strings.Contains(text, "@") {
		fixed = exampleURL // the text before an @ may be a password
	}
	return "use scheme://host:port, as in " + fixed
}

// fullWidthAdvice names the first full-width character of a text, if it has any.
func fullWidthAdvice(text string) string {
	for _, r := range text {
		if plain := toHalfWidth(r); plain != r {
			return fmt.Sprintf("it contains the full-width character %c (U+%04X): use %c", r, r, plain)
		}
	}
	return ""
}

// toHalfWidth returns the ASCII equivalent of a full-width character, and any other character unchanged.
func toHalfWidth(r rune) rune {
	const first, last, distance = '\uff01', '\uff5e', '\uff01' - '!'
	if r < first || r > last {
		return r
	}
	return r - distance
}

// schemeLike matches a scheme with too few or too many characters after it.
var schemeLike = lazy.Regexp(`^(?i)(https?)(:/{0,2}|/{1,2})`)

// fixURL corrects common mistakes in a URL: quotes around it, wrong characters after the scheme, an IPv6
// address without brackets, a missing port.
func fixURL(text string) string {
	text = strings.Trim(text, "\"'` ")
	scheme := "http"
	if m := schemeLike().FindStringSubmatch(text); m != nil {
		scheme = strings.ToLower(m[1])
		text = text[len(m[0]):]
	}

	host, _, _ := strings.Cut(text, "/")
	if strings.Count(host, ":") > 1 && !strings.Contains(host, "[") {
		// An IPv6 address without brackets: its last group is the port if the part before it is a valid address.
		lastColon := strings.LastIndex(host, ":")
		if _, err := netip.ParseAddr(host[:lastColon]); err == nil {
			host = net.JoinHostPort(host[:lastColon], host[lastColon+1:])
		} else {
			host = "[" + host + "]"
		}
	}
	if _, _, err := net.SplitHostPort(host); err != nil {
		host += ":2380"
	}

	return scheme + "://" + host
}
