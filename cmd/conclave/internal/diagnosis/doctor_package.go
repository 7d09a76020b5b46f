package diagnosis

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// This file has what the doctor knows about hosts with the distribution package.

var packagedFile = settings.Given{Name: "config-file", Value: session.PackagedSettings}

// onlyInstalled reports whether nobody has set up a member since the package was installed, as on a workstation.
func onlyInstalled(packaged *settings.Settings) bool {
	cfg := packaged.Config
	if cfg.ClusterSecretFile == "" || packaged.GivenBesides("config-file", "data-dir", "cluster-secret-file") {
		return false
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "member")); err == nil {
		return false
	}
	_, err := os.Stat(cfg.ClusterSecretFile)
	return errors.Is(err, fs.ErrNotExist)
}

// useServiceCredentials sets the AWS variables of the service's environment file, if the member uses S3.
func useServiceCredentials(c *cli.Context, server *settings.Settings, path string) error {
	if cfg := server.Config; !strings.HasPrefix(cfg.BackupTo, "s3:") && !strings.HasPrefix(cfg.RestoreFrom, "s3:") {
		return nil
	}
	environ, err := session.ReadEnvironmentFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		session.Warn(c, err.Error()+"; if the S3 credentials are in that file, run the doctor as root")
	}
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "AWS_") {
			continue
		}
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}
