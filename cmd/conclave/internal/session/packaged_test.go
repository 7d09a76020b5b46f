package session

import (
	"flag"
	"os"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// installService writes the service's files, and "other.yaml", to a new working directory.
func installService(t *testing.T, environment, settings string) {
	t.Helper()
	t.Chdir(t.TempDir())

	oldEnvironment, oldSettings := PackagedEnvironment, PackagedSettings
	t.Cleanup(func() { PackagedEnvironment, PackagedSettings = oldEnvironment, oldSettings })
	PackagedEnvironment, PackagedSettings = "env", "usual.yaml"

	for path, text := range map[string]string{"env": environment, "usual.yaml": settings, "other.yaml": "data-dir: other"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestServiceMember_followsTheEnvironmentFile(t *testing.T) {
	for environment, dataDir := range map[string]string{
		"": "usual",
		"CONCLAVE_CONFIG_FILE=usual.yaml\nCONCLAVE_DATA_DIR=backup":  "usual",
		"CONCLAVE_CONFIG_FILE=other.yaml":                            "other",
		"#CONCLAVE_CONFIG_FILE=usual.yaml\n ETCD_DATA_DIR = 'a b'\n": "a b",
	} {
		installService(t, environment, "data-dir: usual")

		if got := serviceMember().Config.DataDir; got != dataDir {
			t.Errorf("with %q, the data directory is %q, want %q", environment, got, dataDir)
		}
	}
}

func TestMemberSettings_overridesDoNotSelect(t *testing.T) {
	installService(t, "", "data-dir: usual\nrestore-cas: keep")

	for _, c := range []struct {
		flag, value, dataDir string
		origin               Origin
		named                bool
	}{
		{"restore-to", "10:42", "usual", FromService, true},
		{"name", "m1", "", FromCommand, false},
		{"data-dir", "typed", "typed", FromCommand, true},
		{"config-file", "other.yaml", "other", FromCommand, true},
	} {
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		flags.String(c.flag, "", "")
		flags.String("restore-cas", "", "")
		if err := flags.Parse([]string{"--" + c.flag, c.value, "--restore-cas", "new"}); err != nil {
			t.Fatal(err)
		}

		m, err := MemberSettings(cli.NewContext(cli.NewApp(), flags, nil), MemberOptions{Overrides: []string{"restore-to", "restore-cas"}})
		if err != nil {
			t.Fatal(err)
		}

		if m.Origin != c.origin || m.NamesDirectory() != c.named {
			t.Errorf("--%s: origin %d, names a directory: %t", c.flag, m.Origin, m.NamesDirectory())
		}
		if m.Config.DataDir != c.dataDir || m.Config.RestoreCAs != "new" {
			t.Errorf("--%s: data-dir %q, restore-cas %q", c.flag, m.Config.DataDir, m.Config.RestoreCAs)
		}
	}
}

func TestFindMember_leftoverDirectory(t *testing.T) {
	installService(t, "", "data-dir: usual")
	testkit.Must(t, os.MkdirAll("default.etcd/member/snap", 0o700))
	testkit.Must(t, os.WriteFile("default.etcd/member/snap/db", []byte("data"), 0o600))
	search := Search{Service: true, NeedsDirectory: true}

	if got := FindMember(nil, search).Config.DataDir; got != "usual" {
		t.Errorf("the data directory is %q, want the service's", got)
	}

	t.Setenv("ETCD_DATA_DIR", "default.etcd")
	if got := FindMember(nil, search).Config.DataDir; got != "default.etcd" {
		t.Errorf("the data directory is %q, want the variable's", got)
	}
}

func TestUseServiceCredentials(t *testing.T) {
	want := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "a=b", "AWS_REGION": "shell", "CONCLAVE_CERT": "shell"}
	for name := range want {
		t.Setenv(name, "shell")
	}
	installService(t, "AWS_ACCESS_KEY_ID=id\n AWS_SECRET_ACCESS_KEY = 'a=b'\r\n#AWS_REGION=x\nCONCLAVE_CERT=backup.pem", "backup-to: s3://bucket")

	if err := serviceMember().UseServiceCredentials(nil); err != nil {
		t.Fatal(err)
	}

	for name, value := range want {
		if got := os.Getenv(name); got != value {
			t.Errorf("%s = %q, want %q", name, got, value)
		}
	}
}

func TestCheckVariables(t *testing.T) {
	const packaged, variables = "CONCLAVE_CONFIG_FILE=usual.yaml", "CONCLAVE_DATA_DIR=data"

	for name, c := range map[string]struct {
		environment, inUnit, otherFile, unset string
		refused                               bool
	}{
		"packaged":                      {environment: packaged},
		"variables":                     {environment: variables, inUnit: `GOGC=50 "A=b c"`},
		"credentials":                   {environment: packaged, otherFile: "AWS_CONFIG_FILE=/etc/aws"},
		"the file overrides variables":  {environment: packaged, inUnit: "CONCLAVE_DATA_DIR=other CONCLAVE_CONFIG_FILE=other.yaml"},
		"the unit names the file":       {inUnit: packaged},
		"nothing names the file":        {refused: true},
		"the unit has the directory":    {inUnit: `"CONCLAVE_DATA_DIR=/srv/my data"`, refused: true},
		"the unit has another variable": {environment: variables, inUnit: "ETCD_WAL_DIR=/srv/log", refused: true},
		"a later file":                  {environment: packaged, otherFile: "CONCLAVE_CONFIG_FILE=other.yaml", refused: true},
		"unset":                         {environment: packaged, unset: "CONCLAVE_CONFIG_FILE", refused: true},
	} {
		installService(t, c.environment, "data-dir: usual")
		testkit.Must(t, os.WriteFile("other.env", []byte(c.otherFile), 0o600))
		service := access.Unit{
			"Environment": {c.inUnit}, "UnsetEnvironment": {c.unset},
			"EnvironmentFiles": {"env (ignore_errors=no)", "*.env (ignore_errors=no)", "missing (ignore_errors=yes)"},
		}

		if err := serviceMember().checkVariables(service); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
