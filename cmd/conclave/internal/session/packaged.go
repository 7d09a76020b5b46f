package session

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// PackagedEnvironment is the EnvironmentFile of conclave.service.
const PackagedEnvironment = "/etc/conclave/conclave.env"

// ServiceSettings returns the settings with which conclave.service starts the member.
func ServiceSettings() (*settings.Settings, error) {
	return serviceSettings(PackagedEnvironment, PackagedSettings)
}

// serviceSettings returns the settings in usualFile, unless the environment file configures the member without it.
func serviceSettings(environmentFile, usualFile string) (*settings.Settings, error) {
	environ, _ := ReadEnvironmentFile(environmentFile) // only root may be able to read it

	if !slices.Contains(environ, "CONCLAVE_CONFIG_FILE="+usualFile) {
		server, err := settings.New(nil, environ)
		if err != nil || server.Config.DataDir != "" {
			return server, err
		}
	}
	return settings.New([]settings.Given{{Name: "config-file", Value: usualFile}}, nil)
}

// ReadEnvironmentFile returns the variables in an EnvironmentFile of systemd, as NAME=value.
func ReadEnvironmentFile(path string) (environ []string, err error) {
	text, err := os.ReadFile(filepath.Clean(path))

	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		name, value, found := strings.Cut(strings.TrimSpace(line), "=")
		isComment := strings.HasPrefix(name, "#") || strings.HasPrefix(name, ";")
		if found && !isComment {
			environ = append(environ, strings.TrimSpace(name)+"="+unquote(strings.TrimSpace(value)))
		}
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
