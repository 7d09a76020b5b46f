package main

import (
	"cmp"
	"fmt"
	"os"
	"strconv"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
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

	settings := readSettings(line)
	if refusals := settings.Refusals(); len(refusals) > 0 {
		return refusals[0]
	}

	if line.App.Name == cmdline.Conclave { // tools that start etcd on a terminal read its JSON
		settings.UseDefaultLogFormat()
	}
	settings.UseDefaultSecret(daemon.DefaultClusterSecretFile)
	if err := host.ValidateForStart(settings.Config); err != nil {
		return err
	}

	daemon.KeepFilesPrivate()
	raiseTimerSlack()
	if settings.Config.RestoreDryRun {
		return previewRestore(settings.Config)
	}

	settings.Config = session.WithSource(settings)
	mistakes, notes := settings.Report()
	return serve(withReread(settings, line), append(notes, mistakes...))
}

func readSettings(line cmdline.Line) *settings.Settings {
	return settings.Read(line.Flags, os.Environ(), cmdline.DefaultsOf(line.App.Name))
}

// withReread lets the running member see the settings of its next start. They differ if the configuration file or the
// default cluster secret has changed.
func withReread(first *settings.Settings, line cmdline.Line) daemon.Config {
	file := first.File
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return first.Config // a pipe can be read only once
	}

	return config.WithReread(first.Config, func() (daemon.Config, error) {
		next := readSettings(line)
		if len(next.Refusals()) > 0 { // they may quote a secret
			return daemon.Config{}, fmt.Errorf("%s is unreadable or invalid", cmp.Or(file, "a setting"))
		}
		next.UseDefaultSecret(daemon.DefaultClusterSecretFile)
		return next.Config, nil
	})
}
