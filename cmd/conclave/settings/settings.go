package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// serverPrefixes are the prefixes of environment variables that set server
// flags, the preferred first.
var serverPrefixes = []string{"CONCLAVE_", "ETCD_"}

// serverExempt are variables with such a prefix that no flag belongs to:
// switches etcd reads elsewhere, and those of readBitnami.
var serverExempt = []string{"ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY", rootPasswordVariable, rootPasswordVariable + "_FILE"}

// Settings is a Config while flags, variables and file are read into it, with the messages
// about them that are logged once there is a logger.
type Settings struct {
	Config   daemon.Config
	given    map[string]string // flags set by any means, with their last values
	Warnings []string          // see Report
	// File is the configuration file, or "".
	File string
	// Hidden are the HiddenDirectories, if no setting names the data directory.
	Hidden []string
	// DataLoss is the one of Warnings that says which data a takeover would leave behind, or "".
	DataLoss string
	// mistakes are those of Warnings that are about ignored input that the user probably relies on.
	mistakes []string
	// noopFlags are the flags given that change nothing.
	noopFlags []string
	// refusals are the reasons why a member must not start with this input.
	refusals []error
	// leftEmpty are the flags whose variable or key exists, but has no value. They keep their defaults, as in etcd.
	leftEmpty []string
	// unknownRestrictions wait for checkRestrictions, which needs all other settings.
	unknownRestrictions []unknownRestriction
	// ignoredBootstrap describes one of origins that is ignored.
	ignoredBootstrap string
}

// New reads flags and environment variables, or the configuration file if one is named. environ
// has the form of os.Environ.
func New(flags []Given, environ []string) (*Settings, error) {
	s := Read(flags, environ, OwnDefaults)
	if err := cmp.Or(s.refusals...); err != nil {
		return nil, err
	}
	return s, nil
}

// Read is like New, but continues after input that it refuses. The caller must check Refusals.
func Read(flags []Given, environ []string, defaults Defaults) *Settings {
	s := &Settings{Config: daemon.NewConfig(), given: map[string]string{}}
	if defaults == EtcdDefaults {
		s.Config = config.AsEtcd(s.Config)
	}

	environ = slices.DeleteFunc(slices.Clone(environ), globals.ServiceVariable.MatchString)
	if err := s.read(flags, environ); err != nil {
		s.refuse(err) // the file is unusable, so no setting is known
		return s
	}

	file, _ := configFile(flags, environ) // read has checked it
	s.File = file
	s.checkRestrictions()
	s.readBitnami(environ, file != "")
	s.refuse(s.chooseDirectory(defaults))
	s.refuse(s.checkIgnoredBootstrap())
	s.refuse(s.checkV2(environ))
	s.noteEmpty()
	s.adjust()
	if s.given["initial-cluster-state"] == daemon.ClusterStateNew { // unlike the default, it says that there is no cluster yet
		s.Config = config.WithAnySecretAge(s.Config)
	}

	if len(s.noopFlags) > 0 {
		s.ignore(noopWarning(s.noopFlags), false)
	}
	return s
}

// adjust replaces the values that only etcd accepts.
func (s *Settings) adjust() {
	adjusted, warnings := config.Adjust(s.Config)
	s.Config = adjusted
	s.Warnings = append(s.Warnings, warnings...)
}

// Refusals returns all reasons why a member must not start with this input, in the order of reading.
func (s *Settings) Refusals() []error { return s.refusals }

// refuse adds err to the refusals, unless it is nil.
func (s *Settings) refuse(err error) {
	if err != nil {
		s.refusals = append(s.refusals, err)
	}
}

// UseDefaultLogFormat chooses the log format for the outputs, unless --log-format is set.
func (s *Settings) UseDefaultLogFormat() {
	if s.given["log-format"] == "" {
		s.Config.LogFormat = string(logging.DefaultFormat(s.Config.LogOutputs))
	}
}

// Override replaces values that were read, even those of a configuration file. The caller must check Refusals.
func (s *Settings) Override(flags []Given) {
	for _, f := range flags {
		flag, _ := Named(f.Name)
		if err := s.set(flag, f.Value); err != nil {
			s.refuse(flagError(flag, f.Value, err))
		}
	}
}

// IsGiven reports whether a flag was set to a value, on the command line, by a variable or by the file.
func (s *Settings) IsGiven(name string) bool { return s.given[name] != "" }

// SameInput reports whether two settings were read from the same file, or from the same values.
func (s *Settings) SameInput(other *Settings) bool {
	return s.File == other.File && maps.Equal(s.given, other.given)
}

// GivenBesides reports whether any flag except these was set, on the command line, by a
// variable or by the file.
func (s *Settings) GivenBesides(names ...string) bool {
	for name := range s.given {
		if !slices.Contains(names, name) {
			return true
		}
	}
	return false
}

func (s *Settings) read(flags []Given, environ []string) error {
	file, err := configFile(flags, environ)
	if err != nil {
		return err
	}

	if file != "" {
		s.Warnings = append(s.Warnings, "loaded server configuration from "+file+
			"; other command line flags and environment variables will be ignored if provided")
		if err := s.readFile(file); err != nil {
			return err
		}
		s.reportShadowed(file, flags, environ)
		s.advertiseListeners()
		return nil
	}

	for _, f := range flags {
		flag, _ := Named(f.Name)
		if earlier, ok := s.given[f.Name]; ok && earlier != f.Value && f.Name != "feature-gates" { // repeated --feature-gates accumulate
			s.ignore(Ignoring([]string{"an earlier --" + f.Name}, "the flag is repeated, and only its last value is used"), false)
		}
		if err := s.set(flag, f.Value); err != nil {
			s.refuse(flagError(flag, f.Value, err))
		}
	}

	for _, name := range Taken() {
		s.refuse(s.readVariable(environ, name))
	}
	s.warnUnknown(environ)
	return nil
}

// set applies one value. --version and --config-file, which have no setter,
// were dealt with before.
func (s *Settings) set(flag Flag, value string) error {
	s.given[flag.Name] = value
	if odd, found := typed.FindOdd(flag.Name, value); found {
		return errors.New("it contains " + textfile.Advice(odd))
	}
	if flag.ignores != nil && flag.ignores(value) {
		s.noopFlags = append(s.noopFlags, flag.Name+"="+value)
		return nil
	}
	if flag.set == nil {
		return nil
	}

	before := s.Config
	if err := flag.set(&s.Config, value); err != nil {
		s.Config = before // so that the value causes no further refusals
		return err
	}

	if flag.noop && value != "" {
		s.noopFlags = append(s.noopFlags, flag.Name)
	}
	s.noopFlags = append(s.noopFlags, noopEntries(flag.Name, value)...)
	return nil
}

// flagError returns the error for a flag's value in the words of Go's flag package, as in etcd.
func flagError(flag Flag, value string, err error) error {
	if ns, ok := errors.AsType[*unsupportedError](err); ok {
		return ns
	}
	if flag.Boolean {
		return exit.Failf(exit.Usage, "invalid boolean value %q for flag -%s: %w", value, flag.Name, err)
	}
	return exit.Failf(exit.Usage, "invalid value %q for flag -%s: %w", bootstrap.HideUsers(value), flag.Name, err)
}

// configFile returns the file named by --config-file or the environment.
func configFile(flags []Given, environ []string) (string, error) {
	for _, f := range slices.Backward(flags) {
		if f.Name == "config-file" {
			return f.Value, nil
		}
	}
	value, _, err := lookupEnv(environ, "config-file")
	return value, err
}

// lookupEnv returns the value and the name of a flag's variable. An empty variable counts as unset. The two
// spellings must not conflict.
func lookupEnv(environ []string, flag string) (value, key string, err error) {
	for _, prefix := range serverPrefixes {
		k := globals.Variable(prefix, flag)
		switch v := getenv(environ, k); {
		case v == "" || v == value:
		case value != "":
			return "", "", fmt.Errorf("%s=%q and %s=%q conflict: unset one of them", key, config.PublicValue(flag, value), k, config.PublicValue(flag, v))
		default:
			value = v
			key = k
		}
	}
	return value, key, nil
}

// hasVariable reports whether a flag's variable exists in either spelling, even if it is empty.
func hasVariable(environ []string, flag string) bool {
	for _, prefix := range serverPrefixes {
		assignment := globals.Variable(prefix, flag) + "="
		if slices.ContainsFunc(environ, func(kv string) bool { return strings.HasPrefix(kv, assignment) }) {
			return true
		}
	}
	return false
}

// getenv finds a variable in a list of KEY=VALUE; the last one counts.
func getenv(environ []string, key string) string {
	for _, kv := range slices.Backward(environ) {
		if v, ok := strings.CutPrefix(kv, key+"="); ok {
			return v
		}
	}
	return ""
}

// readVariable applies the variable of a flag, unless the flag itself is set.
func (s *Settings) readVariable(environ []string, name string) error {
	value, key, err := lookupEnv(environ, name)
	if err != nil {
		return err
	}
	if value == "" && hasVariable(environ, name) {
		s.leftEmpty = append(s.leftEmpty, name)
	}
	if value == "" || name == "version" {
		return nil
	}

	if flag, isSet := s.given[name]; isSet {
		if flag == value { // systemd units often pass the variables of their EnvironmentFile= as flags too
			return nil
		}
		return fmt.Errorf("conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag)): %s and --%s", key, name)
	}
	if key == v2Variable {
		s.ignore(Ignoring([]string{key}, "the v2 API is not available, as in etcd 3.6"), false)
		return nil
	}

	flag, _ := Named(name)
	if err := s.set(flag, value); err != nil {
		if ns, ok := errors.AsType[*unsupportedError](err); ok {
			return fmt.Errorf("%s: %w", key, ns)
		}
		return fmt.Errorf("invalid value %q for %s: %w", bootstrap.HideUsers(value), key, err)
	}
	return nil
}

// warnUnknown warns about variables that have a server prefix but match no flag.
func (s *Settings) warnUnknown(environ []string) {
	known := slices.Clone(serverExempt)
	for _, name := range Taken() {
		for _, prefix := range serverPrefixes {
			known = append(known, globals.Variable(prefix, name))
		}
	}
	for _, f := range globals.Flags() {
		known = append(known, globals.Variable("CONCLAVE_", f.Names()[0]))
	}

	for _, kv := range environ {
		key, value, _ := strings.Cut(kv, "=")
		server := strings.HasPrefix(key, "ETCD_") || strings.HasPrefix(key, "CONCLAVE_")
		if server && !slices.Contains(known, key) {
			// Without a similar name it is probably meant for another program.
			hint := typed.DidYouMean(key, "", known)
			s.ignoreUnknown(key, value, "unrecognized environment variable "+key+hint, hint != "")
		}
	}
}

// Taken returns the names of all flags of the server form.
func Taken() []string {
	out := Names()
	for _, f := range noopFlags {
		out = append(out, f.Name)
	}
	for _, r := range unsupportedFlags {
		out = append(out, r.name)
	}
	for _, name := range experimentalFlags {
		out = append(out, experimentalPrefix+name)
	}
	return append(out, ignoredFlags...)
}

// UseDefaultSecret enables the built-in CA if the secret is in its default location. Without --adopt-ca, it does
// not if other settings configure TLS, or if the member has run without that CA.
func (s *Settings) UseDefaultSecret(path string) {
	_, isSet := s.given["cluster-secret-file"]
	if isSet || s.Config.JoinTokenFile != "" {
		return
	}
	// If the secret cannot be read, report it instead of starting without one.
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return
	}

	withSecret := s.Config
	withSecret.ClusterSecretFile = path
	ownCertificates := (s.Config.ClientTLS.Given() || s.Config.PeerTLS.Given()) && !s.Config.SelfSigned()
	switch {
	case s.Config.AdoptCA:
		s.Config = withSecret
	case host.ReadStage(withSecret) == config.WithoutCA:
		reason := "the member in --data-dir runs without the built-in CA; to adopt it, " + host.AdviceWithoutCA(s.Config)
		s.ignore(Ignoring([]string{path}, reason), !ownCertificates)
	case !ownCertificates:
		s.Config = withSecret
	}
}
