package main

import (
	"os"
	"strconv"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
)

// runServer runs a member. It is called for a command line that has flags but no command.
func runServer(line cmdline.Line, std cmdline.Streams) error {
	// etcd ignores -v beside other flags. Alone, it asks for the version.
	if len(line.Flags) == 1 && line.Flags[0].Name == "v" {
		return printServerVersion(std.Out, line.App.Name)
	}
	for _, f := range line.Flags {
		if f.Name != "version" {
			continue
		}
		if yes, err := strconv.ParseBool(f.Value); err != nil {
			return exit.Failf(exit.Usage, "invalid boolean value %q for flag -version: use true or false", f.Value)
		} else if yes {
			return printServerVersion(std.Out, line.App.Name)
		}
	}

	settings := settings.Read(line.Flags, os.Environ(), cmdline.DefaultsOf(line.App.Name))
	if refusals := settings.Refusals(); len(refusals) > 0 {
		return refusals[0]
	}

	if line.App.Name == cmdline.Conclave { // tools that start etcd on a terminal read its JSON
		settings.UseDefaultLogFormat()
	}
	settings.UseDefaultSecret(daemon.DefaultClusterSecretFile)
	if err := settings.Config.Validate(); err != nil {
		return err
	}

	daemon.KeepFilesPrivate()
	raiseTimerSlack()
	if settings.Config.RestoreDryRun {
		return previewRestore(settings.Config)
	}

	mistakes, notes := settings.Report()
	return serve(settings.Config, append(notes, mistakes...))
}
