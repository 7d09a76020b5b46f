package auth_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/commands"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/auth"
)

// A renamed command would lose its row, and be explained as one for administrators.
func TestRequirements_nameCommands(t *testing.T) {
	addedByMain := []string{"dev", "version"}
	for path := range auth.Requirements {
		command := &cli.Command{Subcommands: commands.All()}
		for word := range strings.FieldsSeq(path) {
			if command != nil {
				command = command.Command(word)
			}
		}
		if command == nil && !slices.Contains(addedByMain, path) {
			t.Errorf("there is no command %q", path)
		}
	}
}
