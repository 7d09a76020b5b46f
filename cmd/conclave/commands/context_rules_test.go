package commands

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

func TestContextRules_nameCommands(t *testing.T) {
	for _, path := range slices.Concat(destructiveCommands, proxyCommands) {
		if line, err := cmdline.Arrange(newApp(cmdline.Streams{}), strings.Fields(path)); err != nil || !line.Leaf() {
			t.Errorf("%q is not a command: %v", path, err)
		}
	}
}

func TestIsAdminCommand_onlyAccessAndMembers(t *testing.T) {
	for path, want := range map[string]bool{
		"cert issue": true, "cert ca rotate": true, "join-token create": true,
		"user add": true, "role add": true, "auth enable": true, "member list": true,

		"cert renew": false, "cert request": false, "del": false, "export": false, "snapshot save": false,
		"console": false, "gateway start": false, "grpc-proxy start": false,
	} {
		if got := isAdminCommand(path); got != want {
			t.Errorf("%s may act as root: %t, want %t", path, got, want)
		}
	}
}
