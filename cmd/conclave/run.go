package main

import (
	"context"
	"crypto/fips140"
	"errors"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/commands"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/dev"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// runAs executes a command line as the named program (conclave, etcd, etcdctl or etcdutl), and returns
// the exit code. An error is one line on standard error, followed by its remedies.
func runAs(name string, args []string, std cmdline.Streams) int {
	if name == cmdline.Conclave { // etcd's programs print the same bytes everywhere
		std.Out, std.Err = term.Protect(std.Out), term.Protect(std.Err)
	}
	line, err := cmdline.Arrange(newProgram(name, std), args)
	if err == nil {
		err = dispatch(line, std)
	}
	if err != nil && !errors.Is(err, exit.ErrSilent) {
		session.PrintProblem(std.Err, line.App, "Error: ", explain(line, err))
	}
	return exit.Code(err)
}

// dispatch chooses between the server form (no command word) and a command.
func dispatch(line cmdline.Line, std cmdline.Streams) error {
	app := line.App
	if line.Help {
		return printHelp(std.Out, line)
	}
	if len(line.Words) == 0 && cmdline.Serves(app.Name) {
		dev.HoldLifeline()
		return reportExit(std.Err, runServer(line, std))
	}
	if !line.Leaf() {
		return printHelp(std.Out, line)
	}

	if fips140.Enforced() && line.Words[0].Name != "version" {
		return config.ErrFIPSOnly
	}
	if err := checkRepeated(line); err != nil {
		return err
	}

	commands.ReportIgnored(line)
	out := cmdline.NewOutput(std.Out)
	app.Writer = out
	err := app.RunContext(context.Background(), line.Argv())
	if err == nil {
		err = out.Err()
	}
	session.FinishRefreshing(app, err)
	return err
}
