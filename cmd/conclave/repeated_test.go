package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

func TestRepeatedFlag_refusedWithoutItsValues(t *testing.T) {
	enterJunkDir(t)
	endpoint := refusingEndpoint(t, status.Error(codes.Internal, "the command connected"))

	for command, flags := range singleFlags {
		for _, name := range flags {
			args := slices.Concat([]string{"--endpoints", endpoint}, strings.Fields(command), []string{"--" + name, "7771", "--" + name + "=7772"})
			var out bytes.Buffer
			code := runAs(cmdline.Conclave, args, cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out})

			refused := code == exit.BadArgs && strings.Contains(out.String(), "--"+name+" is repeated")
			if !refused || strings.Contains(out.String(), "777") {
				t.Errorf("%s --%s: exit code %d: %s", command, name, code, &out)
			}
		}
	}
}

func TestRepeatedFlag_spellingsAndPlaces(t *testing.T) {
	for args, refused := range map[string]bool{
		"cert revoke --user bob --user adm:pw":                     true,
		"cert --user adm:pw rev --user bob":                        true,
		"cert revoke --user bob --user=":                           true,
		"cert revoke --user bob --user eve --user bob":             true,
		"--member m1 cert revoke --member m2":                      true,
		"apply --prune -fa.yaml --file b.yaml":                     true,
		"audit search --by bob --by eve":                           true,
		"audit search --about bob --about eve":                     true,
		"audit search --kind put --kind delete":                    false,
		"cert revoke --user bob --user=bob":                        false,
		"--user a:pw --user b:pw cert revoke --user bob":           false,
		"apply -f a.yaml --user a --user b --cert a --cert b":      false,
		"cert issue bob --lifetime 1h --lifetime 2h":               false,
		"snapshot restore s.db --data-dir a --data-dir b":          false,
		"user add bob --new-user-password a --new-user-password b": false,
	} {
		line, err := cmdline.Arrange(newProgram(cmdline.Conclave, cmdline.Streams{}), strings.Fields(args))
		if err != nil {
			t.Fatalf("%s: %v", args, err)
		}
		if err := checkRepeated(line); (err != nil) != refused {
			t.Errorf("%s: got %v, want refused = %t", args, err, refused)
		}
	}
}

// A command's own --user hides the global one, so a login at the end of the line would be sent as a name.
func TestRepeatedFlag_coversEveryOwnUserFlag(t *testing.T) {
	app := newProgram(cmdline.Conclave, cmdline.Streams{})
	eachCommand(app.Commands, nil, func(words []string, c *cli.Command) {
		command := strings.Join(words, " ")
		if command == "auth explain" { // it changes nothing, and never sends a possible password as a name
			return
		}

		hasUser := slices.ContainsFunc(c.Flags, func(f cli.Flag) bool { return f.Names()[0] == "user" })
		if hasUser && !slices.Contains(singleFlags[command], "user") {
			t.Errorf("singleFlags lacks --user of %s", command)
		}
	})
}
