package config

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The flags of a restore may stay in a member's configuration after their files are gone.
func TestValidate_opensNothingForARestore(t *testing.T) {
	gone := filepath.Join(t.TempDir(), "gone")
	c := Config{RestoreFrom: "s3://backups?endpoint=http://127.0.0.1:1", RestoreKeyFile: gone, BackupCredentialsFile: gone, RestoreTo: "yesterday"}
	if err := c.validateBackup(); err != nil {
		t.Error(err)
	}
	if err := c.validateRestore(); err != nil {
		t.Error(err)
	}
}

// A member with data starts despite an outage, but not with a malformed setting. Any other host refuses both.
func TestValidate_backupFaults(t *testing.T) {
	const server = "https://127.0.0.1:1" // nothing connects to it
	const bucket = "s3://backups?endpoint=" + server
	withData := t.TempDir()
	empty := filepath.Join(withData, "member", "identity.json")
	if err := errors.Join(os.Mkdir(filepath.Dir(empty), 0o700), os.WriteFile(empty, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "other") // these must not replace a file
	t.Setenv("AWS_SECRET_ACCESS_KEY", "other")
	t.Setenv("AWS_ENDPOINT_URL_STS", server)

	for name, tt := range map[string]struct {
		config     Config
		cas, token string
		starts     bool
	}{
		"empty credentials":      {config: Config{BackupCredentialsFile: empty}, starts: true},
		"unreadable credentials": {config: Config{BackupCredentialsFile: withData}, starts: true},
		"missing relative file":  {config: Config{BackupCredentialsFile: "missing"}, starts: true},
		"empty CA file":          {cas: empty, starts: true},
		"unreadable token":       {config: Config{BackupCredentialsSource: "web-identity"}, token: withData, starts: true},
		"no token variable":      {config: Config{BackupCredentialsSource: "web-identity"}},
		"empty public keys":      {config: Config{BackupCredentialsFile: empty, BackupEncryptTo: []string{empty}}},
		"malformed retention":    {config: Config{BackupCredentialsFile: empty, BackupKeep: "some"}},
		"malformed proxy":        {config: Config{BackupProxy: "http://127.0.0.1:0"}, cas: empty},
	} {
		t.Setenv("AWS_CA_BUNDLE", tt.cas)
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", tt.token)
		c := tt.config
		c.BackupTo = bucket
		c.DataDir = withData
		if err := c.validateBackup(); (err == nil) != tt.starts {
			t.Errorf("%s, with data: %v", name, err)
		}

		c.DataDir = t.TempDir()
		c.InitialClusterState = ClusterStateExisting
		if c.validateBackup() == nil {
			t.Errorf("%s: a host without data starts", name)
		}
	}

	if (Config{DataDir: withData, BackupTo: "exec:upload '"}).validateBackup() == nil {
		t.Error("a member starts with a malformed command")
	}
}
