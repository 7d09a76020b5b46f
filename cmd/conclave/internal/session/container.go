package session

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// containerSettings returns the settings of the member that is this container's main process, or nil if there is none.
// `docker exec` and `kubectl exec` pass on that process's variables and working directory, but not its flags.
//
// Only process 1 is considered: any user can start another process with a command line of their choice.
func containerSettings(c *cli.Context) *settings.Settings {
	text, err := os.ReadFile("/proc/1/cmdline")
	if err != nil {
		return nil
	}
	argv := strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
	return commandLineSettings(c.App, argv, os.Environ())
}

// commandLineSettings returns the settings of the member that a command line starts, or nil if it starts none.
func commandLineSettings(app *cli.App, argv, environ []string) *settings.Settings {
	if slices.Index(argv, "--") == 1 && len(argv) > 2 { // an init process, as with `docker run --init`
		argv = argv[2:]
	}
	program := filepath.Base(argv[0])
	if !cmdline.Serves(program) {
		return nil
	}

	line, err := cmdline.Arrange(app, argv[1:])
	if err != nil || len(line.Words) > 0 {
		return nil
	}

	server := settings.Read(line.Flags, environ, cmdline.DefaultsOf(program))
	if len(server.Refusals()) > 0 {
		return nil
	}
	server.Config.DataDir = server.Config.WithDefaults().DataDir
	return server
}
