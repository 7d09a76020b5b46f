package session

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/host"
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
	environ, err := access.ReadEnvironmentFile(PackagedEnvironment)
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

// CheckUnit returns an error if the settings are those in the packaged files, but systemd or a host record shows that
// the member may use others.
func (m *Member) CheckUnit() error {
	if m.Origin != FromService {
		return nil
	}

	h, err := host.Describe(m.Config, zerolog.Nop())
	if err != nil {
		return err
	}

	service, err := access.PackagedService(m.File, h.Config.DataDir, h.Config.WalDir)
	if err != nil {
		return err
	}
	if err := m.checkVariables(service); err != nil {
		return err
	}
	return h.CheckDirectory(host.DoubtName)
}

// checkVariables returns an error unless the variables of the service, which may be nil, lead to these settings.
func (m *Member) checkVariables(service access.Unit) error {
	if service == nil || m.unreadable != nil { // MemberSettings has reported the latter
		return nil
	}

	environ, err := service.Environ()
	if err != nil {
		return access.OtherSettings(access.PackagedUnit, "has variables that cannot be read (%v)", err)
	}

	actual := settings.Read(nil, environ, settings.OwnDefaults)
	if !actual.SameInput(serviceMember().Settings) { // m has the command's overrides
		return access.OtherSettings(access.PackagedUnit, "does not take them from %s alone", cmp.Or(m.File, m.source))
	}
	return nil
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

	environ, err := access.ReadEnvironmentFile(PackagedEnvironment)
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
