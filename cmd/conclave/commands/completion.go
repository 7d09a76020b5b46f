package commands

import (
	"embed"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// completionScripts are written for the name conclave. Distribution packages ship them unchanged.
//
//go:embed completion
var completionScripts embed.FS

func completionCommand() *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Usage:     "Generate a shell completion script",
		ArgsUsage: "<bash|zsh|fish>",
		Description: "Completes commands, flags, keys, contexts, members, users, roles and leases. Run one of these, or add it to the shell's startup file:\n" +
			"  source <(conclave completion bash)\n" +
			"  source <(conclave completion zsh)       after compinit\n" +
			"  conclave completion fish | source\n" +
			"Completion queries the cluster using the environment and the flags typed so far, for less than half a second.",
		Action: session.Args(1, "completion takes one shell: bash, zsh or fish", runCompletion),
	}
}

func runCompletion(c *cli.Context) error {
	script, err := completionScripts.ReadFile("completion/conclave." + c.Args().First())
	if err != nil {
		return exit.Failf(exit.BadArgs, "no completion for %q: use bash, zsh or fish", c.Args().First())
	}
	if session.JSONFlag(c) && session.AddsJSON(c) {
		return session.PrintResult(c, "", session.Fields{"script": string(script)})
	}
	_, err = io.WriteString(c.App.Writer, strings.ReplaceAll(string(script), "conclave", c.App.Name))
	return err
}
