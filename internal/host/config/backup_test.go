package config

import (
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
