package bootstrap

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// maxName is the longest member name in bytes. etcd states no limit; names
// travel in every member list and become file and log fields.
const maxName = 255

// CheckName returns why a text cannot be a member's name, or nil. Commas and equal signs would
// break the name's own --initial-cluster entry. The error is a clause; the caller puts the
// flag's name in front.
func CheckName(name string) error {
	switch {
	case name == "":
		return errors.New("member name is empty")
	case len(name) > maxName:
		return fmt.Errorf("member name of %d bytes is longer than %d", len(name), maxName)
	case strings.ContainsAny(name, ",=/\\"):
		return fmt.Errorf("member name %q contains one of , = / \\", name)
	case strings.ContainsFunc(name, notPrintable):
		return fmt.Errorf("member name %q contains a space or an unprintable character", name)
	}
	return nil
}

func notPrintable(r rune) bool {
	return !unicode.IsPrint(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar
}

// ParseURLs reads a list of peer or client URLs as etcd does and returns them in canonical
// form, sorted, each once. A URL has the scheme http or https, a host and a port, and nothing
// else; or unix or unixs, and a path. Errors are ErrRefused and begin with flag, such as
// "--initial-advertise-peer-urls".
func ParseURLs(flag string, texts []string) ([]string, error) {
	if len(texts) == 0 {
		return nil, Refusef("%s is empty; specify at least one URL, such as https://host:2380", flag)
	}
	urls := make([]string, 0, len(texts))
	for _, text := range texts {
		u, err := parseURL(strings.TrimSpace(text))
		if err != nil {
			return nil, Refusef("%s: %w", flag, err)
		}
		urls = append(urls, u.String())
	}
	slices.Sort(urls)
	return slices.Compact(urls), nil
}

func parseURL(text string) (*url.URL, error) {
	if strings.Contains(text, "@") {
		// Not echoed: what stands before the @ may be a password.
		return nil, errors.New("a URL contains @; specify only scheme, host and port, as in https://host:2380")
	}

	u, err := url.Parse(text)
	if err == nil { // other members parse the printed form, in which a zone may be invalid
		_, err = url.Parse(u.String())
	}
	if err != nil {
		// url.Error would say the URL twice.
		if inner, ok := errors.AsType[*url.Error](err); ok {
			err = inner.Err
		}
		return nil, fmt.Errorf("URL %q is malformed (%w): %s", text, err, URLAdvice(text))
	}

	switch u.Scheme {
	case "unix", "unixs":
		if u.Host == "" && u.Path == "" {
			return nil, fmt.Errorf("URL %q has no socket path; use unix://path", text)
		}
		return u, nil
	case "http", "https":
		return u, checkHTTP(u, text)
	}
	return nil, fmt.Errorf("URL scheme must be http, https, unix, or unixs: %q; %s", text, URLAdvice(text))
}

func checkHTTP(u *url.URL, text string) error {
	host, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return fmt.Errorf(`URL address does not have the form "host:port": %q; add the port, as in %s`, text, fixURL(text))
	}
	if host == "" {
		return fmt.Errorf("unexpected empty host (%q); specify a host name or address that other hosts can reach", text)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port of URL %q is not between 1 and 65535", text)
	}
	if strings.ContainsFunc(host, notPrintable) || strings.ContainsAny(host, ",=") {
		return fmt.Errorf("host of URL %q contains an invalid character", text)
	}
	if u.Path != "" || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" {
		return fmt.Errorf("URL must not contain a path: %q; remove everything after the port", text)
	}
	return nil
}
