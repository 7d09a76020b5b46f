package config

import (
	"strings"
	"testing"
)

func TestPublic_hidesCommands(t *testing.T) {
	const command = "curl -H 'Token: hunter2' https://me:pw@example.com/hosts"
	text := Config{DiscoveryExec: command + "\n", BackupTo: "exec:" + command + "/x"}.Public()
	if strings.Contains(text, "hunter2") || !strings.Contains(text, "DiscoveryExec: ***") {
		t.Errorf("got %s", text)
	}
}
