package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// errNoList is returned for a command as the store: its backups cannot be listed.
var errNoList = errors.New("backups stored by a command cannot be listed")

// errNoSpace means that another backup does not fit.
var errNoSpace = errors.New("not enough space")

// errLocked means that the store protects a backup from deletion for now.
var errLocked = errors.New("the backup is locked")

// Store keeps backups. It ignores everything else in the same place.
type Store interface {
	// List returns the complete backups of all clusters, in any order. Error: errNoList.
	List(context.Context) ([]Stored, error)
	// Put stores a backup of about size bytes. The backup gets its name only when it is
	// complete. Put returns nil only after it compared what is stored with what it read.
	Put(ctx context.Context, name Name, from io.Reader, size int64) error
	// Open reads a backup.
	Open(context.Context, Name) (io.ReadCloser, error)
	Delete(context.Context, Name) error
}

// The destinationSyntax of --backup-to.
const (
	destinationSyntax = "a directory (/PATH, or file:///PATH?shared=true if all members share it), s3://BUCKET/PREFIX or exec:COMMAND"
	commandPrefix     = "exec:"
)

// Command returns the command line of an exec: URL, and "" for other URLs.
func Command(to string) string {
	line, ok := strings.CutPrefix(to, commandPrefix)
	if !ok {
		return ""
	}
	return line
}

// Directory returns the directory of a store that keeps files, and "" for other stores.
func Directory(s Store) string {
	d, _ := s.(directory)
	return d.path
}

// Validate returns an error if the store can never work on this host as it is configured: a
// command is malformed, a directory is a file, or the member's own directory cannot be
// written. Faults that may pass, such as a full disk, a missing or hanging mount or an unreachable
// server, are left to the Keeper to report.
func (o Options) Validate(ctx context.Context) error {
	switch s := o.Store.(type) {
	case command:
		return s.validate(ctx)
	case directory:
		ctx, cancel := context.WithTimeout(ctx, mountTimeout)
		defer cancel()
		return s.validate(ctx)
	}
	return nil
}

// mountTimeout bounds how long a directory delays a start.
const mountTimeout = 5 * time.Second

func (d directory) validate(ctx context.Context) error {
	_, err := outage.Call(ctx, d.path, func() (os.FileInfo, error) { return os.Stat(d.path + "/.") }) // fails for a file
	permanent := errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.ENAMETOOLONG)
	if d.private && !permanent {
		if _, err = d.List(ctx); err == nil {
			err = d.probe(ctx, Name{})
		}
		permanent = errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, os.ErrNotExist)
	}
	if permanent {
		return fmt.Errorf("cannot write to %s: %w; specify a directory that this user can write to (under systemd, list it in ReadWritePaths=)", d.path, err)
	}
	return nil
}

// Access says how to reach an S3 store. The zero value uses the keys in AWS's variables and no proxy.
type Access struct {
	// CredentialsSource is "static" (the default), "web-identity", "container" or "instance".
	// Only the selected source is ever contacted.
	CredentialsSource string
	// CredentialsFile has static keys in AWS's format.
	CredentialsFile string
	// Proxy is the URL of an HTTP proxy, or "environment" for HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	Proxy string

	dial func(ctx context.Context, network, address string) (net.Conn, error) // confines tests to their servers
}

// OpenStore is Access.OpenStore with static keys: from keyFile or, if that is empty, from the environment.
func OpenStore(to, keyFile string) (s Store, own bool, err error) {
	return Access{CredentialsFile: keyFile}.OpenStore(to)
}

// OpenStore returns the store that a URL names, without connecting to it. own reports whether
// each member has such a store for itself. Errors do not repeat the URL, which may contain secrets.
func (a Access) OpenStore(to string) (s Store, own bool, err error) {
	if strings.Contains(a.Proxy, "@") { // for every kind of store, because flags are not secret
		return nil, false, errProxy
	}

	if strings.HasPrefix(to, commandPrefix) {
		if strings.TrimSpace(Command(to)) == "" {
			return nil, false, errors.New("the command is missing: use exec:COMMAND")
		}
		return command{Command(to)}, false, nil
	}

	u, err := url.Parse(to)
	switch {
	case err != nil:
		return nil, false, errors.New("not a valid URL: use " + destinationSyntax)
	case u.User != nil:
		return nil, false, errors.New("the URL must not contain credentials, because other users can see it: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --backup-credentials-file")
	case u.Fragment != "":
		return nil, false, errors.New("escape # as %23 in the URL")
	}

	switch u.Scheme {
	case "", "file":
		return openDirectory(u)
	case "s3":
		if err := checkQueryParams(u, "endpoint", "region"); err != nil {
			return nil, false, err
		}
		b, err := newBucket(u, a)
		if err == nil || outage.Is(err) { // an outage must not hide a malformed setting
			err = cmp.Or(a.checkRequests(b.endpoint), err)
		}
		return b, false, err
	}
	return nil, false, errors.New("use " + destinationSyntax)
}

// checkRequests refuses settings with which no request can be sent to an endpoint.
func (a Access) checkRequests(endpoint *url.URL) error {
	setting := "--backup-proxy"
	proxy := a.Proxy
	if proxy == proxyFromEnvironment { // net/http ignores a variable that it cannot parse
		setting = strings.ToUpper(endpoint.Scheme) + "_PROXY"
		proxy = cmp.Or(os.Getenv(setting), os.Getenv(strings.ToLower(setting)))
	}
	static := cmp.Or(a.CredentialsSource, sourceStatic) == sourceStatic && a.CredentialsFile == ""
	switch {
	case !dialable(endpoint.Host):
		return errors.New("the endpoint must have a host name, and a port from 1 to 65535 or none")
	case proxy != "" && !dialable(proxy):
		return errors.New(setting + " is not a valid URL: use http://HOST:PORT or https://HOST:PORT, and percent-encode the special characters of a password")
	case static && strings.ContainsAny(os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SESSION_TOKEN"), "\r\n"): // they are sent in headers
		return errors.New("AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN contains a line break: remove it")
	}
	return nil
}

// dialable reports whether a URL, whose scheme is optional, has a host and no invalid port.
func dialable(address string) bool {
	if !strings.Contains(address, "://") {
		address = "//" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		return false
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	return err == nil && port > 0
}

func openDirectory(u *url.URL) (s Store, own bool, err error) {
	if u.Host != "" || !filepath.IsAbs(u.Path) {
		return nil, false, errors.New("the directory must be an absolute path: use " + destinationSyntax)
	}
	if err := checkQueryParams(u, "shared"); err != nil {
		return nil, false, err
	}
	shared := false
	if q := u.Query(); q.Has("shared") {
		if shared, err = strconv.ParseBool(q.Get("shared")); err != nil {
			return nil, false, errors.New("use shared=true or shared=false")
		}
	}
	return directory{path: filepath.Clean(u.Path), private: !shared}, !shared, nil
}

// checkQueryParams returns an error if the query of a URL has other parameters than names.
func checkQueryParams(u *url.URL, names ...string) error {
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return errors.New("invalid query string: use NAME=VALUE pairs separated by &")
	}
	for name := range q {
		if !slices.Contains(names, name) {
			return fmt.Errorf("unknown parameter %q: this kind of URL accepts %s", name, strings.Join(names, " and "))
		}
	}
	return nil
}
