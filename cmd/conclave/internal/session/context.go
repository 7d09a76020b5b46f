package session

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
)

// SetVariables returns the variables of global flags that are set.
func SetVariables(flags ...string) (names []string) {
	for _, flag := range flags {
		for _, prefix := range globals.Prefixes {
			if name := globals.Variable(prefix, flag); os.Getenv(name) != "" {
				names = append(names, name)
			}
		}
	}
	return names
}

// AnySet reports whether any of the global flags is set, or its variable.
func AnySet(c *cli.Context, flags ...string) bool {
	return slices.ContainsFunc(flags, c.IsSet) || SetVariables(flags...) != nil
}

// locationGiven reports whether a flag or a variable says where the cluster is.
func locationGiven(c *cli.Context) bool {
	return AnySet(c, locationFlags...)
}

// explicitContextKey is the key in the application's metadata that IgnoreCurrentContext sets.
const explicitContextKey = "explicit context only"

// IgnoreCurrentContext makes a command use a context only if --context names one.
func IgnoreCurrentContext(c *cli.Context) { setMetadata(c, explicitContextKey, true) }

// SelectedContext returns the context that applies to a command. Its name is empty if none does.
//
// Endpoints from a flag or a variable disable the context unless --context is on the command line,
// so that its credentials are never sent to another cluster by accident.
func SelectedContext(c *cli.Context) (contexts.Context, error) {
	if c.App.Name != cmdline.Conclave {
		return contexts.Context{}, nil
	}

	store := contexts.Default()
	name := cmdline.Global(c, globals.Context)
	var err error
	switch root := cmdline.Globals(c); {
	case root.IsSet(globals.Context):
		name = root.String(globals.Context) // an empty one, from an unset shell variable, is invalid
	case locationGiven(c) || c.App.Metadata[explicitContextKey] != nil:
		return contexts.Context{}, nil
	case name == "":
		if name, err = store.Current(); name == "" {
			return contexts.Context{}, exit.With(exit.BadArgs, err)
		}
	}

	selected, err := store.Get(name)
	return selected, exit.With(exit.BadArgs, err)
}

// FlagSettings returns the connection settings of the flags alone, after the environment was applied.
// It has no endpoints unless they were specified.
func FlagSettings(c *cli.Context) contexts.Context {
	s := contexts.Context{
		DiscoverySRV: c.String("discovery-srv"), DiscoverySRVName: c.String("discovery-srv-name"), DiscoverySRVServer: c.String("discovery-srv-server"),
		DiscoveryDNS: c.String("discovery-dns"), CACert: c.String("cacert"), Cert: c.String("cert"), Key: c.String("key"),
		KeyPassphraseFile: cmdline.Global(c, "key-passphrase-file"), User: cmdline.Globals(c).String("user"),
	}
	if c.IsSet("endpoints") && !s.UsesDNS() {
		s.Endpoints = endpointsFlag(c)
	}
	return s
}

func endpointsFlag(c *cli.Context) (list []string) {
	for _, ep := range c.StringSlice("endpoints") {
		list = append(list, strings.TrimSpace(ep))
	}
	return list
}

// EffectiveSettings returns the settings of the flags, completed by the selected context and the default
// endpoints. The environment must have been applied. User may contain a password.
func EffectiveSettings(c *cli.Context) (contexts.Context, error) {
	s := FlagSettings(c)
	selected, err := SelectedContext(c)
	if err != nil {
		return s, err
	}
	if variable := locationVariable(c); variable != "" && selected.Name != "" && !selected.Overlaps(s) {
		return s, contextMismatchError(variable, selected, s)
	}

	if s.Endpoints == nil && !s.UsesDNS() {
		s.Endpoints = selected.Endpoints
		s.DiscoverySRV = selected.DiscoverySRV
		s.DiscoveryDNS = selected.DiscoveryDNS
		s.DiscoverySRVName = cmp.Or(s.DiscoverySRVName, selected.DiscoverySRVName)
		s.DiscoverySRVServer = cmp.Or(s.DiscoverySRVServer, selected.DiscoverySRVServer)
	}
	if s.Endpoints == nil && !s.UsesDNS() {
		s.Endpoints = endpointsFlag(c)
	}

	if s.Cert == "" && s.Key == "" { // they belong together
		s.Cert = selected.Cert
		s.Key = selected.Key
	}
	s.Name = selected.Name
	s.CACert = cmp.Or(s.CACert, selected.CACert)
	s.User = cmp.Or(s.User, selected.User)
	s.KeyPassphraseFile = cmp.Or(s.KeyPassphraseFile, selected.KeyPassphraseFile)
	return s, nil
}

// locationVariable returns the variable that decides where the cluster is, or "". The environment must
// have been applied.
func locationVariable(c *cli.Context) string {
	return cmdline.Source(c, locationFlag(FlagSettings(c)))
}

// locationFlag returns the flag that decides where the cluster is.
func locationFlag(s contexts.Context) string {
	switch {
	case s.DiscoverySRV != "":
		return "discovery-srv"
	case s.DiscoveryDNS != "":
		return "discovery-dns"
	}
	return "endpoints"
}

// contextMismatchError returns the error for a variable that points to another cluster than --context. It also
// names the variables with credentials, which are meant for that other cluster.
func contextMismatchError(variable string, named, effective contexts.Context) error {
	set := SetVariables("endpoints", "discovery-srv", "discovery-dns", "cacert", "cert", "key")
	return exit.Failf(exit.BadArgs, "%s points to %s, but context %q is at %s: run \"unset %s\", or pass --%s",
		variable, effective.Location(), named.Name, named.Location(), strings.Join(set, " "), locationFlag(effective))
}

// UnusedContext explains that a variable has disabled the context of an application's last session. It
// returns "" if none has.
func UnusedContext(app *cli.App) string {
	s, ok := app.Metadata[sessionKey].(*Session)
	if !ok || s.Settings.Name != "" || app.Name != cmdline.Conclave || app.Metadata[explicitContextKey] != nil {
		return ""
	}
	name := defaultContext(s.CLI)
	variable := locationVariable(s.CLI)
	if name == "" || variable == "" {
		return ""
	}
	return fmt.Sprintf("context %q is not used, because %s is set", name, variable)
}

// PrintTargetCluster prints the cluster that a command is about to change, if a context selects it. Without
// one, the user has specified the endpoints.
func PrintTargetCluster(c *cli.Context) error {
	selected, err := SelectedContext(c)
	if selected.Name != "" && !locationGiven(c) {
		fmt.Fprintf(c.App.ErrWriter, "Cluster: %s (%s)\n", selected.Name, selected.Location())
	}
	return err
}

// CheckNewContext returns an error if a context cannot be saved under a name.
func CheckNewContext(name string, replace bool) error {
	store := contexts.Default()
	if _, err := store.FilesDir(name); err != nil {
		return exit.With(exit.BadArgs, err)
	}
	existing, err := store.Get(name)
	if replace || errors.Is(err, contexts.ErrNotFound) {
		return nil
	}
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	if user, _ := existing.Certificate(); user != "" {
		return exit.Failf(exit.BadArgs, "context %q already exists, for user %q: choose another name. "+
			"--force replaces it, and deletes any certificate and key that are stored with it", name, user)
	}
	return exit.Failf(exit.BadArgs, "context %q already exists: choose another name, or replace it with --force", name)
}

// ExistingContext returns the context that --if-missing has to check and keep, if there is one.
func ExistingContext(c *cli.Context, name string) (existing contexts.Context, found bool) {
	existing, err := contexts.Default().Get(name) // CheckNewContext reports an unusable one
	return existing, err == nil && c.Bool(IfMissing)
}

// KeptContext returns the message of SaveContext for a context that already exists.
func KeptContext(name string) string { return fmt.Sprintf("Context %q already exists.", name) }

// SaveContext saves a context, and returns a message that says so. It becomes current only if no
// other context is.
func SaveContext(saved contexts.Context) (message string, err error) {
	store := contexts.Default()
	if err := store.Save(saved); err != nil {
		return "", err
	}
	current, err := store.Current()
	if err != nil {
		return "", err
	}
	if current != "" && current != saved.Name {
		return fmt.Sprintf("Saved context %q. The current context is still %q; to switch, run: conclave context use %[1]s", saved.Name, current), nil
	}
	return fmt.Sprintf("Saved context %q, which is now the current context. Next, run: conclave --context %[1]s status", saved.Name), store.Use(saved.Name)
}

// WarnContextDisabled warns if a variable keeps the current context from being used.
func WarnContextDisabled(c *cli.Context) {
	if set := SetVariables("discovery-srv", "discovery-dns", "endpoints", globals.Context); set != nil {
		Warn(c, set[0]+" is set, so commands in this shell do not use the current context")
	}
}
