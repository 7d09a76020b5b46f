package settings

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/daemon"
)

// Ignoring returns the sentence that reports input without an effect, for the server and for commands.
func Ignoring(names []string, why string) string {
	return "ignoring " + strings.Join(names, ", ") + ": " + why
}

// ignore reports input that has no effect. It is a mistake if the user probably relies on it.
func (s *Settings) ignore(text string, mistake bool) {
	s.Warnings = append(s.Warnings, text)
	if mistake {
		s.mistakes = append(s.mistakes, text)
	}
}

// Report returns all messages about the settings, once they are complete. The server logs them,
// and doctor shows them. Mistakes are about ignored input that the user probably relies on.
func (s *Settings) Report() (mistakes, notes []string) {
	mistakes = slices.Clone(s.mistakes)
	for _, d := range dependentFlags {
		if names := s.changed(d.flags); len(names) > 0 && !d.used(s.Config) {
			mistakes = append(mistakes, Ignoring(names, d.why))
		}
	}
	notes = slices.DeleteFunc(slices.Clone(s.Warnings), func(text string) bool { return slices.Contains(s.mistakes, text) })
	return mistakes, append(notes, s.Config.Warnings()...)
}

// changed returns those of the flags that are set to something other than their defaults.
func (s *Settings) changed(names []string) (out []string) {
	for _, name := range names {
		if value, ok := s.given[name]; ok && !sameEffect(name, value, daemon.NewConfig()) {
			out = append(out, "--"+name)
		}
	}
	return out
}

// sameEffect reports whether setting a flag would leave a configuration as it is.
func sameEffect(name, value string, c daemon.Config) bool {
	flag, _ := Named(name)
	after := c
	return flag.set == nil || (flag.set(&after, value) == nil && reflect.DeepEqual(after, c))
}

// SetVariables returns the names of a server flag's variables that have a value.
func SetVariables(environ []string, flag string) (out []string) {
	for _, prefix := range serverPrefixes {
		if key := globals.Variable(prefix, flag); getenv(environ, key) != "" {
			out = append(out, key)
		}
	}
	return out
}

// restrictions are the settings that limit who may connect, or read backups. A member does not start if it would ignore one.
var restrictions = []string{
	"client-cert-auth", "client-cert-optional", "client-cert-allowed-hostname", "client-crl-file", "cluster-secret-file", "first-state",
	"host-whitelist", "peer-client-cert-auth", "peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-crl-file", "trusted-ca-file", "peer-trusted-ca-file",
	"backup-encrypt-to",
	"client-transport-security", "peer-transport-security", // sections of the file
}

// bootstrapSettings are the settings that decide where an empty member gets its cluster or its data. An empty member does
// not start if it would ignore one, because it could form a second cluster or restore another state.
var bootstrapSettings = []string{
	"cluster-size", "discovery", "discovery-dns", "discovery-exec", "discovery-srv", "discovery-token",
	"initial-cluster", "initial-cluster-state", "join-token-file",
	"restore-from", "restore-to", "restore-incarnation", "restore-majority", "restore-copy", "restore-exact-access", "restore-dry-run",
}

// checkIgnoredBootstrap refuses to start an empty member that would ignore one of origins.
func (s *Settings) checkIgnoredBootstrap() error {
	if s.ignoredBootstrap == "" || hasData(s.Config.WithDefaults().DataDir) {
		return nil
	}
	return fmt.Errorf("the data directory is empty, and a setting that chooses its cluster or data would be ignored: %s", s.ignoredBootstrap)
}

// hasData reports whether a directory has the files of a member of conclave or etcd.
func hasData(dir string) bool { return isDir(filepath.Join(dir, "member", "snap")) }

// ignoreUnknown reports an unknown key or variable. If it resembles a restriction, checkRestrictions decides
// whether the member may start.
func (s *Settings) ignoreUnknown(name, value, text string, mistake bool) {
	for _, prefix := range serverPrefixes {
		name = strings.TrimPrefix(name, prefix)
	}
	name = strings.TrimLeft(strings.ToLower(strings.ReplaceAll(name, "_", "-")), "-")
	resembles := func(flag string) bool { return typed.Misspells(name, flag) }

	switch {
	case isOffValue(value):
		s.ignore(text, mistake)
	case resembles("root-password"), resembles("root-password-file"):
		s.refuse(fmt.Errorf("%s: unknown setting; for the password of root, set the variable %s", name, rootPasswordVariable))
	case resembles("backup-encrypt"), resembles("backup-encryption"), resembles("backup-encrypted-to"):
		s.unknownRestrictions = append(s.unknownRestrictions, unknownRestriction{"backup-encrypt-to", value, text})
	case slices.ContainsFunc(restrictions, resembles):
		flag := restrictions[slices.IndexFunc(restrictions, resembles)]
		s.unknownRestrictions = append(s.unknownRestrictions, unknownRestriction{flag, value, text})
	case slices.ContainsFunc(bootstrapSettings, resembles), resembles("data-dir") && hasData(value):
		s.ignoredBootstrap = strings.Replace(text, "ignoring ", "", 1)
		s.ignore(text, mistake)
	default:
		s.ignore(text, mistake)
	}
}

func isOffValue(value string) bool {
	return slices.Contains([]string{"", "false", "null", "~"}, strings.ToLower(value))
}

// reportShadowed reports the flags and variables that the configuration file makes ineffective.
func (s *Settings) reportShadowed(file string, flags []Given, environ []string) {
	var ignored, shared []string // shared are also for client commands
	add := func(name, spelled, value string) {
		isDefault := sameEffect(name, value, daemon.NewConfig()) || value == daemon.DefaultClusterSecretFile || value == "*"
		isOrigin := (slices.Contains(bootstrapSettings, name) && name != "initial-cluster-state") || (name == "data-dir" && hasData(value))
		if isOrigin && !isDefault && s.given[name] == "" {
			s.ignoredBootstrap = fmt.Sprintf("with --config-file, the server reads no other flags or variables; move %s into %s", spelled, file)
		}

		switch {
		case sameEffect(name, value, s.Config):
		case name == "restore-dry-run" && !isDefault:
			s.refuse(fmt.Errorf("with --config-file, the server reads no other flags or variables, and would start instead of making a dry run: move %s into %s, or run it without the file", spelled, file))
		case slices.Contains(restrictions, name) && !isDefault && !enforced(name, value, s.Config):
			s.refuse(fmt.Errorf("%s restricts access, but with --config-file the server reads no other flags or variables: move the setting into %s", spelled, file))
		case name == "initial-cluster-state" && value == daemon.ClusterStateExisting && s.given[name] == "":
			s.Config.InitialClusterState = value // it only keeps an empty host from forming a second cluster
		case isClientFlag(name) && strings.HasPrefix(spelled, "CONCLAVE_"):
			shared = append(shared, spelled)
		case !slices.Contains(ignored, spelled):
			ignored = append(ignored, spelled)
		}
	}

	for _, f := range flags {
		add(f.Name, "--"+f.Name, f.Value)
	}
	for _, name := range Taken() {
		for _, key := range SetVariables(environ, name) {
			add(name, key, getenv(environ, key))
		}
	}

	if len(ignored) > 0 {
		s.ignore(Ignoring(ignored, "with --config-file, the server reads no other flags or variables; move these settings into "+file), true)
	}
	if len(shared) > 0 {
		s.ignore(Ignoring(shared, "with --config-file, these variables only apply to client commands"), false)
	}
	s.warnUnknown(environ)
}

func isClientFlag(name string) bool {
	for _, f := range globals.Flags() {
		if f.Names()[0] == name {
			return true
		}
	}
	return false
}

// dependentFlags are the flags that only have an effect together with other settings, and that the
// server accepts without those.
var dependentFlags = []struct {
	flags []string
	used  func(daemon.Config) bool
	why   string
}{
	{[]string{
		"discovery-user", "discovery-password", "discovery-cert", "discovery-key", "discovery-cacert", "discovery-insecure-transport",
		"discovery-insecure-skip-tls-verify", "discovery-dial-timeout", "discovery-request-timeout", "discovery-keepalive-time", "discovery-keepalive-timeout",
	}, func(c daemon.Config) bool { return c.DiscoveryCluster.Token != "" }, "--discovery-token is not set"},
	{
		[]string{"discovery-token-ttl"}, func(c daemon.Config) bool { return c.EnableDiscovery || len(c.ListenDiscoveryURLs) > 0 },
		"neither --enable-discovery nor --listen-discovery-urls is set",
	},
	{[]string{"log-rotation-config-json"}, func(c daemon.Config) bool { return c.EnableLogRotation }, "--enable-log-rotation is not set"},
	{
		[]string{"audit-level", "audit-anchor-interval"}, func(c daemon.Config) bool { return c.AuditLog != "" || c.AuditLevel == "none" },
		"--audit-log is not set, so no requests are recorded",
	},
	{[]string{"audit-fail-closed"}, func(c daemon.Config) bool { return c.AuditLevel != "none" }, "--audit-level is none, so no requests are recorded"},
	{[]string{"audit-rotation-config-json"}, func(c daemon.Config) bool { return !slices.Contains([]string{"", "-", "syslog"}, c.AuditLog) }, "--audit-log is not a file"},
	{
		[]string{"backup-credentials-file", "backup-credentials-source", "backup-proxy"},
		func(c daemon.Config) bool {
			return strings.HasPrefix(strings.ToLower(c.BackupTo), "s3:") || strings.HasPrefix(strings.ToLower(c.RestoreFrom), "s3:")
		},
		"--backup-to is not an s3:// URL",
	},
	{[]string{"acme-challenge"}, func(c daemon.Config) bool { return c.ClientTLS.ACME.Directory != "" }, "--acme-directory is not set"},
	{[]string{"self-signed-cert-validity"}, daemon.Config.SelfSigned, "neither --auto-tls nor --peer-auto-tls is in use"},
	{[]string{"host-key-file", "recovery-key-file", "server-cert-hosts"}, daemon.Config.BuiltInCA, "this member does not use the built-in CA (--cluster-secret-file)"},
	{
		[]string{"trusted-ca-file", "client-crl-file"},
		func(c daemon.Config) bool { return c.BuiltInCA() || hasCertificate(c.ClientTLS) },
		"the client port has no certificate (--cert-file), so clients are not verified",
	},
	{[]string{"client-cert-user"}, func(c daemon.Config) bool { return c.BuiltInCA() || c.ClientTLS.ClientCertAuth }, "--client-cert-auth is not set"},
	{[]string{"auth-token-ttl"}, func(c daemon.Config) bool { return !strings.HasPrefix(c.AuthToken, "jwt") }, "signed tokens take their lifetime from ttl= in --auth-token"},
	{
		[]string{"bcrypt-cost"}, func(c daemon.Config) bool { return c.BcryptCost >= 4 && c.BcryptCost <= 31 },
		"it must be between 4 and 31",
	},
	{[]string{"compact-hash-check-time"}, func(c daemon.Config) bool { return c.CompactHashCheck }, "the feature gate CompactHashCheck is off"},
}

func hasCertificate(t daemon.TLSFiles) bool {
	return t.CertFile != "" || t.AutoTLS || t.ACME.Directory != ""
}
