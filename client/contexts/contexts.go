package contexts

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ErrNotFound means that no context has a name.
var ErrNotFound = errors.New("does not exist")

// Context is the location of one cluster, and the credentials for it. The fields are named after
// the global flags.
type Context struct {
	Name string `json:"name"`

	Endpoints          []string `json:"endpoints,omitempty"`
	DiscoveryDNS       string   `json:"discovery_dns,omitempty"`
	DiscoverySRV       string   `json:"discovery_srv,omitempty"`
	DiscoverySRVName   string   `json:"discovery_srv_name,omitempty"`
	DiscoverySRVServer string   `json:"discovery_srv_server,omitempty"`

	CACert            string `json:"cacert,omitempty"`
	Cert              string `json:"cert,omitempty"`
	Key               string `json:"key,omitempty"`
	KeyPassphraseFile string `json:"key_passphrase_file,omitempty"`
	User              string `json:"user,omitempty"`

	// IDTokenCommand prints an OIDC token, with which commands replace Cert when it has expired. It runs in IDTokenDir.
	IDTokenCommand string `json:"id_token_command,omitempty"`
	IDTokenDir     string `json:"id_token_dir,omitempty"`

	// DevDir is the directory of the development cluster that registered the context, if one did.
	DevDir string `json:"dev_dir,omitempty"`
}

// UsesDNS reports whether the endpoints come from DNS.
func (c Context) UsesDNS() bool { return c.DiscoverySRV != "" || c.DiscoveryDNS != "" }

// Location returns the DNS name or the endpoints, for messages.
func (c Context) Location() string {
	switch {
	case c.DiscoverySRV != "":
		return "SRV records of " + c.DiscoverySRV
	case c.DiscoveryDNS != "":
		return "addresses of " + c.DiscoveryDNS
	}
	return strings.Join(c.Endpoints, ",")
}

// Overlaps reports whether two contexts have the same DNS name, or an endpoint in common.
func (c Context) Overlaps(other Context) bool {
	if c.UsesDNS() || other.UsesDNS() {
		return c.DiscoverySRV == other.DiscoverySRV && c.DiscoveryDNS == other.DiscoveryDNS
	}
	return slices.ContainsFunc(c.Endpoints, func(a string) bool {
		return slices.ContainsFunc(other.Endpoints, func(b string) bool { return address(a) == address(b) })
	})
}

// address returns an endpoint without its scheme.
func address(endpoint string) string {
	if _, rest, ok := strings.Cut(endpoint, "://"); ok {
		endpoint = rest
	}
	return strings.TrimSuffix(endpoint, "/")
}

// Setting is one value of a context, with the global flag that it stands for.
type Setting struct {
	Flag, Value string
	IsFile      bool
}

// Settings returns the values that are set.
func (c Context) Settings() []Setting {
	return slices.DeleteFunc([]Setting{
		{"endpoints", strings.Join(c.Endpoints, ","), false},
		{"discovery-dns", c.DiscoveryDNS, false},
		{"discovery-srv", c.DiscoverySRV, false},
		{"discovery-srv-name", c.DiscoverySRVName, false},
		{"discovery-srv-server", c.DiscoverySRVServer, false},
		{"cacert", c.CACert, true},
		{"cert", c.Cert, true},
		{"key", c.Key, true},
		{"key-passphrase-file", c.KeyPassphraseFile, true},
		{"user", c.User, false},
	}, func(s Setting) bool { return s.Value == "" })
}

// CheckSame returns an error that names a setting in which a saved context differs from want.
func (c Context) CheckSame(want Context) error {
	if err := want.makeAbsolute(); err != nil {
		return err
	}

	for _, s := range c.Settings() {
		if !slices.Contains(want.Settings(), s) {
			return fmt.Errorf("it has --%s %s", s.Flag, s.Value)
		}
	}
	for _, s := range want.Settings() {
		if !slices.Contains(c.Settings(), s) {
			return fmt.Errorf("it has no --%s", s.Flag)
		}
	}
	return nil
}

// makeAbsolute makes the paths of the files absolute.
func (c *Context) makeAbsolute() (err error) {
	for _, path := range c.files() {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	return nil
}

// Certificate returns the name and the expiry of the client certificate, if it is readable.
func (c Context) Certificate() (name string, notAfter time.Time) {
	text, _ := os.ReadFile(c.Cert) // commands that connect report this
	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		return "", notAfter
	}
	return cert.Subject.CommonName, cert.NotAfter
}

// Leaf returns the client certificate, or nil unless it is in a readable, regular file.
func (c Context) Leaf() *x509.Certificate {
	if info, err := os.Stat(c.Cert); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return nil
	}
	text, _ := os.ReadFile(c.Cert) // commands that connect report both errors
	cert, _ := certificate.FirstCertificate(text)
	return cert
}

// Owns reports whether a file is stored with this context of the default store. A symbolic link is not.
func (c Context) Owns(path string) bool {
	dir, err := Default().FilesDir(c.Name)
	if err != nil || filepath.Dir(path) != dir {
		return false
	}
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular()
}

// IsStored reports whether a file is in the directory of some context.
func IsStored(path string) bool { return exists(filepath.Join(filepath.Dir(path), settingsFile)) }

func (c *Context) files() []*string {
	return []*string{&c.CACert, &c.Cert, &c.Key, &c.KeyPassphraseFile}
}

var validName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$`)

func checkName(name string) error {
	if !validName().MatchString(name) {
		return fmt.Errorf("invalid context name %q: use up to 63 letters, digits and ._@-, starting with a letter or digit", name)
	}
	return nil
}

// Check returns an error if the context is incomplete, or may contain a password. The error does
// not quote such a value.
func (c Context) Check() error {
	switch {
	case len(c.Endpoints) == 0 && !c.UsesDNS():
		return errors.New("a context requires --endpoints, --discovery-srv or --discovery-dns")
	case c.DiscoverySRV != "" && c.DiscoveryDNS != "":
		return errors.New("a context takes only one of --discovery-srv and --discovery-dns")
	case hasUser(c.DiscoveryDNS):
		return errors.New("a context does not store passwords: remove the user from --discovery-dns")
	case slices.Contains(c.Endpoints, ""):
		return errors.New("--endpoints contains an empty endpoint")
	case strings.Contains(c.User, ":"):
		return errors.New("a context does not store passwords: pass --user without a colon")
	case slices.ContainsFunc(c.Endpoints, hasUser):
		return errors.New("a context does not store passwords: remove the user from --endpoints")
	}
	return checkName(c.Name)
}

// hasUser reports whether an endpoint has an @ that is not part of a socket's path.
func hasUser(endpoint string) bool {
	return strings.Contains(endpoint, "@") && !strings.HasPrefix(endpoint, "unix:") && !strings.HasPrefix(endpoint, "unixs:")
}

// Store is the directory with one user's contexts. The zero Store has none, and cannot save any.
type Store struct{ Dir string }

// Default returns the store in $XDG_CONFIG_HOME/conclave, or else in ~/.config/conclave.
func Default() Store {
	if dir := os.Getenv("XDG_CONFIG_HOME"); filepath.IsAbs(dir) {
		return Store{filepath.Join(dir, "conclave")}
	}
	if home, err := os.UserHomeDir(); err == nil && filepath.IsAbs(home) {
		return Store{filepath.Join(home, ".config", "conclave")}
	}
	return Store{}
}

// FilesDir returns the directory of a context. Files in it are deleted with the context.
func (s Store) FilesDir(name string) (string, error) {
	if s.Dir == "" {
		return "", errors.New("cannot locate the configuration directory: set HOME or XDG_CONFIG_HOME")
	}
	return filepath.Join(s.Dir, "contexts", name), checkName(name)
}

const settingsFile = "context.json"

// stored is the content of settingsFile. Its paths are absolute, as version 0.3.0 requires.
type stored struct {
	Context
	SavedIn string `json:"saved_in,omitempty"` // Store.Dir at that time; 0.3.0 does not write it
}

// relocate points the files that were moved or copied with the store to their new place.
func (s Store) relocate(c *stored) {
	for _, path := range c.files() {
		oldDir := c.SavedIn
		dir := filepath.Dir(*path)
		if oldDir == "" && (filepath.Base(dir) == c.Name || !exists(*path)) {
			oldDir = filepath.Dir(filepath.Dir(dir)) // if --save-context stored the file
		}
		if relative, ok := strings.CutPrefix(*path, oldDir+"/"); ok && oldDir != "" && exists(filepath.Join(s.Dir, relative)) {
			*path = filepath.Join(s.Dir, relative)
		}
	}
}

func (s Store) currentPath() string { return filepath.Join(s.Dir, "current-context") }

// Get returns a context. If there is none of that name, the error wraps ErrNotFound.
func (s Store) Get(name string) (Context, error) {
	dir, err := s.FilesDir(name)
	if err != nil {
		return Context{}, err
	}
	path := filepath.Join(dir, settingsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Context{}, fmt.Errorf("context %q %w; see conclave context list", name, ErrNotFound)
	}

	var c stored
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	c.Name = name
	if err == nil {
		err = c.Check()
	}
	if err != nil {
		return Context{}, fmt.Errorf("cannot use context %q in %s: %w", name, path, err)
	}

	s.relocate(&c)
	return c.Context, nil
}

// List returns the usable contexts sorted by name, and an error for the others.
func (s Store) List() ([]Context, error) {
	if s.Dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(filepath.Join(s.Dir, "contexts"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	var list []Context
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if c, getErr := s.Get(e.Name()); getErr == nil {
			list = append(list, c)
		} else if !errors.Is(getErr, ErrNotFound) {
			err = errors.Join(err, getErr)
		}
	}
	return list, err
}

// Save creates or replaces a context. It stores absolute paths, and deletes the files that were stored with
// the replaced context unless a context still uses them.
func (s Store) Save(c Context) error {
	if err := c.Check(); err != nil {
		return err
	}
	dir, err := s.FilesDir(c.Name)
	if err != nil {
		return err
	}

	if err := c.makeAbsolute(); err != nil {
		return err
	}

	text, err := json.MarshalIndent(stored{c, s.Dir}, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	replaced, _ := s.Get(c.Name) // a new or damaged context has no known files
	if err := durable.WriteFile(filepath.Join(dir, settingsFile), append(text, '\n'), 0o600); err != nil {
		return err
	}

	for _, path := range replaced.files() {
		if filepath.Dir(*path) == dir && s.unused(*path) {
			if err := durable.Remove(*path); err != nil {
				return fmt.Errorf("delete a file of the replaced context: %w", err)
			}
		}
	}
	return nil
}

// unused reports whether a file exists, and no usable context refers to it by any path.
func (s Store) unused(path string) bool {
	file, err := os.Stat(path)
	if err != nil {
		return false
	}

	list, _ := s.List() // as in Remove
	for _, c := range list {
		for _, used := range c.files() {
			if info, err := os.Stat(*used); err == nil && os.SameFile(file, info) {
				return false
			}
		}
	}
	return true
}

// Current returns the name of the current context, or "". A home directory that cannot be entered,
// as is common for a service, has none.
func (s Store) Current() (string, error) {
	if s.Dir == "" || !exists(s.currentPath()) {
		return "", nil
	}
	text, err := os.ReadFile(s.currentPath())
	if err != nil {
		return "", fmt.Errorf("read the current context: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Use makes a context current. With an empty name, none is current.
func (s Store) Use(name string) error {
	if name == "" {
		if s.Dir == "" || !exists(s.currentPath()) {
			return nil
		}
		return durable.Remove(s.currentPath())
	}
	if _, err := s.Get(name); err != nil {
		return err
	}
	return durable.WriteFile(s.currentPath(), []byte(name+"\n"), 0o600)
}

// Remove deletes a context and its directory, unless another context uses a file in it. If it was
// current, none is current afterwards.
func (s Store) Remove(name string) error {
	dir, err := s.FilesDir(name)
	if err != nil {
		return err
	}
	if !exists(dir) {
		return fmt.Errorf("context %q %w; see conclave context list", name, ErrNotFound)
	}

	others, _ := s.List() // a damaged context must remain removable
	for _, other := range others {
		if other.Name != name && slices.ContainsFunc(other.files(), func(path *string) bool { return filepath.Dir(*path) == dir }) {
			return fmt.Errorf("context %q uses the certificate files of %q: remove it first", other.Name, name)
		}
	}

	current, err := s.Current()
	if err == nil && current == name {
		err = s.Use("")
	}
	if err != nil {
		return err
	}

	return os.RemoveAll(dir)
}
