package session

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// sessionKey is the key of a command's last session in the metadata of its App.
const sessionKey = "session"

// setMetadata keeps a value until the command ends.
func setMetadata(c *cli.Context, key string, value any) {
	if c.App.Metadata == nil {
		c.App.Metadata = map[string]any{}
	}
	c.App.Metadata[key] = value
}

// CredentialFlags are the global flags that decide as whom a command acts.
var CredentialFlags = []string{"cert", "key", "user", "password", "auth-jwt-token"}

// Identity is the user as whom a command acts, according to its credentials.
type Identity struct {
	User   string // empty for a token, and for a certificate that has no common name
	Source string // the flag, variable or context with the credentials; empty if there are none
}

func (id Identity) String() string {
	switch {
	case id.Source == "":
		return "an anonymous user"
	case id.User == "":
		return "the user of " + id.Source
	}
	return fmt.Sprintf("user %q (from %s)", id.User, id.Source)
}

// IdentityOf returns the identity of a command that uses a context, which may be empty. A login takes precedence
// over a certificate. The environment must have been applied.
func IdentityOf(c *cli.Context, saved contexts.Context) Identity {
	source := func(flag string) string { return cmp.Or(cmdline.Source(c, flag), "--"+flag) }
	switch g, flags := cmdline.Globals(c), FlagSettings(c); {
	case g.String("auth-jwt-token") != "":
		return Identity{"", source("auth-jwt-token")}
	case flags.User != "" && g.String("password") != "":
		return Identity{flags.User, source("user")}
	case flags.User != "":
		name, _, _ := strings.Cut(flags.User, ":")
		return Identity{name, source("user")}
	case flags.Cert != "" && saved.User == "":
		name, _ := flags.Certificate()
		return Identity{name, source("cert")}
	}
	return SavedIdentity(saved)
}

// SavedIdentity returns the identity of a context's own credentials.
func SavedIdentity(saved contexts.Context) Identity {
	if saved.User == "" && saved.Cert == "" {
		return Identity{}
	}
	name, _ := saved.Certificate()
	return Identity{cmp.Or(saved.User, name), fmt.Sprintf("context %q", saved.Name)}
}

// identify sets the session's identity. It warns if a variable replaces the user of the context, because
// unlike a flag it is not visible in the command.
func (s *Session) identify() {
	saved, _ := SelectedContext(s.CLI) // EffectiveSettings has read it
	s.Identity = IdentityOf(s.CLI, saved)
	savedIdentity := SavedIdentity(saved)
	variables := SetVariables("cert", "key", "user", "auth-jwt-token")
	replaced := savedIdentity.Source != "" && (savedIdentity.User != s.Identity.User || savedIdentity.User == "")
	firstSession := s.CLI.App.Metadata[sessionKey] == nil // some commands connect twice
	if firstSession && replaced && slices.Contains(variables, s.Identity.Source) {
		Warn(s.CLI, fmt.Sprintf(`acting as %s, not as %s; to use the context's credentials, run "unset %s"`, s.Identity, savedIdentity, strings.Join(variables, " ")))
	}
}

// UseCertificate replaces the session's client certificate, also in the commands that messages recommend.
func (s *Session) UseCertificate(cert, key string) {
	s.TLS.Cert = cert
	s.TLS.Key = key
	s.Settings.Cert = cert
	s.Settings.Key = key
	s.ownCert = true
	name, _ := s.Settings.Certificate()
	if s.Auth == nil {
		s.Identity = Identity{name, cert}
	}
}

// Caller describes the identity with which a command connected, for messages.
func Caller(app *cli.App) string {
	if s, ok := app.Metadata[sessionKey].(*Session); ok {
		return s.Identity.String()
	}
	return "the current user"
}
