package config

import (
	"fmt"
	"path"
	"reflect"
	"slices"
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
		if !field.IsExported() || value.Kind() == reflect.Func || value.IsZero() {
			continue
		}
		fmt.Fprintf(&b, "%s: %s\n", field.Name, bootstrap.HideUsers(string(c.WithoutSecrets(fmt.Appendf(nil, "%+v", value.Interface())))))
	}
	return b.String()
}

// secretSettings are the settings with secrets: passwords, tokens with which others could register in a new cluster,
// and the commands for backups and discovery, which may contain some. The cluster secret is only in its file.
var secretSettings = []struct {
	flag    string // empty if only a variable sets it
	value   func(Config) string
	secrets func(value string) []string
}{
	{"", func(c Config) string { return c.RootPassword }, wholeValue},
	{"discovery-password", func(c Config) string { return c.DiscoveryCluster.Password }, wholeValue},
	{"discovery-user", func(c Config) string { return c.DiscoveryCluster.User }, loginSecrets},
	{"discovery-token", func(c Config) string { return c.DiscoveryCluster.Token }, wholeValue},
	{"discovery", func(c Config) string { return c.Discovery }, func(url string) []string { return []string{path.Base(url)} }},
	{"discovery-exec", func(c Config) string { return c.DiscoveryExec }, wholeValue},
	{"backup-to", func(c Config) string { return c.BackupTo }, func(to string) []string { return []string{backup.Command(to)} }},
}

func wholeValue(value string) []string { return []string{strings.TrimSpace(value)} }

// loginSecrets returns the secrets in USER[:PASSWORD].
func loginSecrets(login string) []string {
	if _, password, found := strings.Cut(login, ":"); found {
		return []string{login, password}
	}
	return nil
}

// secrets returns those of the configuration.
func (c Config) secrets() (all []string) {
	for _, s := range secretSettings {
		if value := s.value(c); value != "" {
			all = append(all, s.secrets(value)...)
		}
	}
	return all
}

// secretsOfFlag returns the secrets in the value of a flag.
func secretsOfFlag(flag, value string) []string {
	for _, s := range secretSettings {
		if s.flag == flag && value != "" {
			return s.secrets(value)
		}
	}
	return nil
}

// hide replaces the secrets in text. It begins with the longest, because a command may contain a token.
func hide(text string, secrets []string) string {
	longestFirst := func(a, b string) int { return len(b) - len(a) }
	for _, secret := range slices.SortedFunc(slices.Values(secrets), longestFirst) {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}

// WithoutSecrets returns text with the configuration's secrets hidden.
func (c Config) WithoutSecrets(text []byte) []byte { return []byte(hide(string(text), c.secrets())) }

// PublicValue returns the value of a flag for a message, with its secrets hidden.
func PublicValue(flag, value string) string {
	return bootstrap.HideUsers(hide(value, secretsOfFlag(flag, value)))
}

// ArgumentFilter returns a function that hides the secrets in an argument of the command line args. That can have
// secrets which c lacks, because a configuration file or a repeated flag overrides them.
func ArgumentFilter(c Config, args []string) func(arg []byte) []byte {
	secrets := c.secrets()
	for i, arg := range args {
		flag, value, hasValue := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if !hasValue && i+1 < len(args) {
			value = args[i+1]
		}
		if strings.HasPrefix(arg, "-") && flag != "" {
			secrets = append(secrets, secretsOfFlag(flag, value)...)
		}
	}
	return func(arg []byte) []byte { return []byte(bootstrap.HideUsers(hide(string(arg), secrets))) }
}

// loggedKeys matches the fields of log lines that have users' keys: the log names the ranges of
// watches.
var loggedKeys = lazy.Regexp(`"(key|range-end)":"(?:[^"\\]|\\.)*"`)

// WithoutKeys returns the text of a log, in either format, with users' keys hidden.
func WithoutKeys(log []byte) []byte {
	return loggedKeys().ReplaceAll(log, []byte(`"$1":"***"`))
}
