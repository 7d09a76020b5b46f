package config

import (
	"fmt"
	"path"
	"reflect"
	"strings"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Public returns the configuration for a bug report, with a line for each value that is set. It
// contains names of files and hosts, but no secrets.
func (c Config) Public() string {
	var b strings.Builder
	for field, value := range reflect.ValueOf(c).Fields() {
		if value.Kind() == reflect.Func || value.IsZero() {
			continue
		}
		fmt.Fprintf(&b, "%s: %s\n", field.Name, bootstrap.HideUsers(string(c.WithoutSecrets(fmt.Appendf(nil, "%+v", value.Interface())))))
	}
	return b.String()
}

// WithoutSecrets returns text with the configuration's secrets hidden: passwords, tokens with
// which others could register in a new cluster, and the commands for backups and discovery, which
// may contain some. The cluster secret is only in its file.
func (c Config) WithoutSecrets(text []byte) []byte {
	_, userPassword, _ := strings.Cut(c.DiscoveryCluster.User, ":")
	urlToken := ""
	if c.Discovery != "" {
		urlToken = path.Base(c.Discovery)
	}

	out := string(text)
	for _, secret := range []string{c.RootPassword, c.DiscoveryCluster.Password, userPassword, c.DiscoveryCluster.Token, urlToken, backup.Command(c.BackupTo), strings.TrimSpace(c.DiscoveryExec)} {
		if secret != "" {
			out = strings.ReplaceAll(out, secret, "***")
		}
	}
	return []byte(out)
}

// loggedKeys matches the fields of log lines that have users' keys: the log names the ranges of
// watches.
var loggedKeys = lazy.Regexp(`"(key|range-end)":"(?:[^"\\]|\\.)*"`)

// WithoutKeys returns the text of a log, in either format, with users' keys hidden.
func WithoutKeys(log []byte) []byte {
	return loggedKeys().ReplaceAll(log, []byte(`"$1":"***"`))
}
