package commands

import (
	"slices"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// withoutIfMissing has the commands that look as if they created a key, a certificate or a context, and why
// they have no --if-missing.
var withoutIfMissing = map[string]string{
	"cert ca import":        "it installs a certificate that another CA has issued",
	"cluster-secret rotate": "it replaces the secret",
	"join-token create":     "a token works once",
	"member add":            "it creates a member",
	"role add":              "it creates a role",
	"user add":              "it keeps a valid certificate without the flag",
}

func TestIfMissing_onEveryCreatingCommand(t *testing.T) {
	shared, _ := session.IfMissingFlag().(*cli.BoolFlag)

	var check func(commands []*cli.Command, parent string)
	check = func(commands []*cli.Command, parent string) {
		for _, command := range commands {
			path := parent + command.Name
			check(command.Subcommands, path+" ")

			creates := slices.Contains([]string{"new", "keygen", "init", "add", "create", "issue", "request"}, command.Name)
			hasFlag := false
			for _, f := range command.Flags {
				name := f.Names()[0]
				creates = creates || slices.Contains([]string{"out", "dir", "save-context", "cert-out"}, name)
				if flag, ok := f.(*cli.BoolFlag); ok && name == shared.Name {
					hasFlag = flag.Usage == shared.Usage
				}
			}

			if _, exempt := withoutIfMissing[path]; creates && hasFlag == exempt {
				t.Errorf("%s needs either session.IfMissingFlag or a row in withoutIfMissing", path)
			}
		}
	}
	check(All(), "")
}
