package session

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/host/access"
)

// The files of conclave.service. Only tests change these paths.
var (
	PackagedSettings    = "/etc/conclave/conclave.yaml"
	PackagedEnvironment = "/etc/conclave/conclave.env" // its EnvironmentFile
)

// serviceMember returns the settings with which conclave.service starts the member: those in PackagedSettings,
// unless PackagedEnvironment configures the member without it. If neither does, Settings is nil.
func serviceMember() *Member {
	environ, err := readEnvironmentFile(PackagedEnvironment)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	if !slices.Contains(environ, "CONCLAVE_CONFIG_FILE="+PackagedSettings) {
		server := settings.Read(nil, environ, settings.OwnDefaults)
		if server.IsGiven("data-dir") || len(server.Refusals()) > 0 {
			return &Member{Settings: server, Origin: FromService, source: PackagedEnvironment}
		}
	}

	m := &Member{unreadable: err}
	if _, err := os.Stat(PackagedSettings); err == nil {
		m.Settings = settings.Read([]settings.Given{{Name: "config-file", Value: PackagedSettings}}, nil, settings.OwnDefaults)
		m.Origin = FromService
	}
	return m
}

// CheckUnit returns an error if the settings are those in the packaged files, but the unit may select others.
func (m *Member) CheckUnit() error {
	if m.Origin != FromService {
		return nil
	}
	return checkCommand(access.ServiceCommand())
}

func checkCommand(service access.Command) error {
	const remedy = `pass the member's --config-file, or all of its flags; "systemctl cat conclave" shows them`
	if service.Arguments != "" {
		return errors.New("conclave.service has its own flags in ExecStart=, which may select other settings: " + remedy)
	}

	for _, path := range service.EnvironmentFiles {
		environ, _ := readEnvironmentFile(path) // a missing file selects nothing
		if path != PackagedEnvironment && slices.ContainsFunc(environ, selectsSettings) {
			return fmt.Errorf("conclave.service also reads %s, which selects other settings: %s", path, remedy)
		}
	}
	return nil
}

func selectsSettings(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return slices.Contains([]string{"CONCLAVE_CONFIG_FILE", "CONCLAVE_DATA_DIR", "ETCD_CONFIG_FILE", "ETCD_DATA_DIR"}, name)
}

// IsService reports whether these are the settings of conclave.service.
func (m *Member) IsService() bool { return m.Origin == FromService || m.File == PackagedSettings }

// UseServiceCredentials sets the AWS variables of PackagedEnvironment in this process, if these are the service's
// settings, and Config.BackupTo or Config.RestoreFrom is in S3.
func (m *Member) UseServiceCredentials(c *cli.Context) error {
	usesS3 := strings.HasPrefix(m.Config.BackupTo, "s3:") || strings.HasPrefix(m.Config.RestoreFrom, "s3:")
	if !m.IsService() || !usesS3 {
		return nil
	}

	environ, err := readEnvironmentFile(PackagedEnvironment)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		Warn(c, err.Error()+"; if the S3 credentials are in that file, run the command as root")
	}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "AWS_") {
			continue
		}
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("%s: %w", PackagedEnvironment, err)
		}
	}
	return nil
}

// readEnvironmentFile returns the variables in an EnvironmentFile of systemd, as NAME=value. As in systemd, the
// last assignment of a name applies.
func readEnvironmentFile(path string) (environ []string, err error) {
	text, err := os.ReadFile(filepath.Clean(path))

	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		name, value, found := strings.Cut(strings.TrimSpace(line), "=")
		isComment := strings.HasPrefix(name, "#") || strings.HasPrefix(name, ";")
		if !found || isComment {
			continue
		}

		prefix := strings.TrimSpace(name) + "="
		environ = slices.DeleteFunc(environ, func(earlier string) bool { return strings.HasPrefix(earlier, prefix) })
		environ = append(environ, prefix+unquote(strings.TrimSpace(value)))
	}
	return environ, err
}

func unquote(value string) string {
	for _, quote := range []string{`"`, `'`} {
		if inner, quoted := strings.CutPrefix(value, quote); quoted {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}
