package config

import (
	"errors"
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

func TestPublic_skipsUnexportedFields(t *testing.T) {
	if text := AsEtcd(Config{Name: "m1"}).Public(); text != "Name: m1\n" {
		t.Errorf("got %q", text)
	}
}

func TestValidate_conflictHidesTokens(t *testing.T) {
	c := NewConfig()
	c.Discovery = "https://discovery.test/hunter2"
	c.DiscoveryCluster.Token = "hunter3"
	if err := c.Validate(); !errors.Is(err, ErrPeerSources) || strings.Contains(err.Error(), "hunter") {
		t.Errorf("got %v", err)
	}
}
