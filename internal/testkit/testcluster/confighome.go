package testcluster

import (
	"os"
	"path/filepath"
)

// SetConfigHome makes this process and its children keep contexts in dir instead of the user's
// configuration directory. With os.DevNull there are none. The go command keeps its settings.
func SetConfigHome(dir string) {
	if usual, err := os.UserConfigDir(); err == nil && os.Getenv("GOENV") == "" {
		_ = os.Setenv("GOENV", filepath.Join(usual, "go", "env")) // fails only for malformed names
	}
	_ = os.Setenv("XDG_CONFIG_HOME", dir)
}
