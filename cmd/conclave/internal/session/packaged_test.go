package session

import (
	"os"
	"testing"
)

func TestServiceSettings_followTheEnvironmentFile(t *testing.T) {
	t.Chdir(t.TempDir())

	for environment, dataDir := range map[string]string{
		"": "usual",
		"CONCLAVE_CONFIG_FILE=usual.yaml\nCONCLAVE_DATA_DIR=backup":  "usual",
		"CONCLAVE_CONFIG_FILE=other.yaml":                            "other",
		"#CONCLAVE_CONFIG_FILE=usual.yaml\n ETCD_DATA_DIR = 'a b'\n": "a b",
	} {
		for path, text := range map[string]string{"env": environment, "usual.yaml": "data-dir: usual", "other.yaml": "data-dir: other"} {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		server, err := serviceSettings("env", "usual.yaml")
		if err != nil {
			t.Fatal(err)
		}
		if server.Config.DataDir != dataDir {
			t.Errorf("with %q, the data directory is %q, want %q", environment, server.Config.DataDir, dataDir)
		}
	}
}
