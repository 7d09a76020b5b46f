package session

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// sharedFlags are flags of both servers and clients. A client's shell may have them as variables.
var sharedFlags = []string{"max-request-bytes", "discovery-srv", "discovery-srv-name", "discovery-srv-server", "discovery-dns"}

// keyFileFlags name the files that may be credentials of systemd, which exist only while the service runs. So the
// commands for a stopped member accept copies.
var keyFileFlags = []string{"key-passphrase-file", "key-file", "peer-key-file"}

// Origin says where the settings of this host's member were found.
type Origin int

// The origins. FromNowhere has the defaults.
const (
	FromNowhere   Origin = iota
	FromCommand          // server flags or variables of this command, or the file that they name
	FromContainer        // the command line of process 1
	FromService          // the files of conclave.service
)

// Member has the settings of this host's member.
type Member struct {
	*settings.Settings
	Origin Origin

	source     string // the file or the other place that has the settings
	unreadable error  // why PackagedEnvironment, which may select other settings, could not be read
}

// Source returns a sentence that says which settings are used.
func (m *Member) Source() string {
	return "Using " + term.Escape(cmp.Or(m.File, m.source, "the default settings")) + "."
}

// NamesDirectory reports whether the settings have --data-dir or --config-file. Without them, the data directory is
// a default one in the working directory, which a service probably does not use.
func (m *Member) NamesDirectory() bool { return m.File != "" || m.IsGiven("data-dir") }

// Search says where FindMember looks.
type Search struct {
	Flags              []settings.Given // the command's server flags
	Container, Service bool
	// NeedsDirectory makes variables select the member only if they lead to a data directory.
	NeedsDirectory bool
}

// FindMember returns the first that exist of: the server flags, the settings of the container's member, the server's
// variables, and the service's settings. The caller must check Refusals.
func FindMember(c *cli.Context, s Search) *Member {
	if s.Container && len(s.Flags) == 0 {
		if server := containerSettings(c); server != nil {
			return &Member{Settings: server, Origin: FromContainer, source: "the settings of process 1"}
		}
	}

	server := settings.Read(s.Flags, os.Environ(), settings.OwnDefaults)
	hasVariables := server.GivenBesides(sharedFlags...)
	if s.NeedsDirectory {
		hasVariables = leadsToMember(server)
	}
	switch {
	case len(s.Flags) > 0:
		return &Member{Settings: server, Origin: FromCommand, source: "the server flags of this command"}
	case hasVariables, len(server.Refusals()) > 0:
		return &Member{Settings: server, Origin: FromCommand, source: "the server variables in the environment"}
	case !s.Service:
		return &Member{Settings: server}
	}

	service := serviceMember()
	if service.Origin == FromNowhere {
		service.Settings = server
	}
	return service
}

// leadsToMember reports whether the settings name a data directory, or have found one that is in use. An unused one
// in the working directory, such as default.etcd, must not hide the service's member.
func leadsToMember(server *settings.Settings) bool {
	dir := server.Config.DataDir
	if dir == "" {
		return false
	}

	named := (&Member{Settings: server}).NamesDirectory()
	return named || len(host.LocalMember(dir)) > 0 || host.WaitingFor(dir) != ""
}

// MemberOptions are the options of MemberSettings.
type MemberOptions struct {
	// Overrides are the server flags that never select the settings, but replace values in those that were found.
	Overrides []string
	// IgnoreFlags is for a command that applies its flags itself, except --config-file.
	IgnoreFlags bool
	// WarnIfUnreadable makes it a warning instead of an error if PackagedEnvironment is needed and cannot be read.
	WarnIfUnreadable bool
}

// MemberSettings returns the settings of this host's member for a command that changes its files. That member is
// stopped, so it is not the container's process 1. The command prints Source, and decides what FromNowhere means.
func MemberSettings(c *cli.Context, o MemberOptions) (*Member, error) {
	var flags, overrides []settings.Given
	for _, flag := range GivenServerFlags(c) {
		switch {
		case o.IgnoreFlags && flag.Name != "config-file":
		case slices.Contains(o.Overrides, flag.Name), slices.Contains(keyFileFlags, flag.Name):
			overrides = append(overrides, flag)
		default:
			flags = append(flags, flag)
		}
	}

	m := FindMember(c, Search{Flags: flags, Service: true})
	m.Override(overrides)
	if denial := m.denial(c, o); denial != nil {
		return nil, *denial
	}

	switch {
	case m.unreadable == nil:
	case o.WarnIfUnreadable:
		Warn(c, fmt.Sprintf("%v; if that file selects other settings for the service, run the command as root, with sudo", m.unreadable))
	default:
		return nil, fmt.Errorf("cannot read the service's settings: %w; run the command as root (with sudo), or pass the member's flags, such as --data-dir", m.unreadable)
	}

	if err := cmp.Or(m.Refusals()...); err != nil {
		return nil, err
	}
	if err := checkTypedDirectories(flags, m.Config); err != nil {
		return nil, err
	}

	m.UseDefaultSecret(daemon.DefaultClusterSecretFile)
	return m, nil
}

// denial returns the problem of a caller who may not even read the directory that the command would change, or nil.
func (m *Member) denial(c *cli.Context, o MemberOptions) *problem.Problem {
	dataDir := m.Config.DataDir
	if o.IgnoreFlags {
		dataDir = cmp.Or(c.String("data-dir"), dataDir)
	}

	dryRun := c.Bool("dry-run") || c.Bool("restore-dry-run")
	if dryRun || len(m.Refusals()) > 0 || ownedByCaller(dataDir) {
		return nil
	}
	return Unreadable(dataDir)
}

// checkTypedDirectories keeps a command from changing another directory than the one typed. A configuration file
// overrides all flags.
func checkTypedDirectories(flags []settings.Given, cfg daemon.Config) error {
	directories := map[string]string{"data-dir": cfg.DataDir, "wal-dir": cfg.WalDir}
	for _, flag := range flags {
		switch used, isDirectory := directories[flag.Name]; {
		case flag.Name == "data-dir" && flag.Value == "":
			return exit.Failf(exit.BadArgs, "--data-dir is empty: specify the member's data directory")
		case isDirectory && filepath.Clean(flag.Value) != filepath.Clean(used):
			return exit.Failf(exit.BadArgs, "--%s %q has no effect, because a configuration file overrides it: "+
				"specify the directory in one place", flag.Name, flag.Value)
		}
	}
	return nil
}
