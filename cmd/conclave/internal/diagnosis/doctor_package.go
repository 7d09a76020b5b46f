package diagnosis

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// This file has what the doctor knows about hosts with the distribution package.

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
