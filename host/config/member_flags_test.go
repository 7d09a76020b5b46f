package config

import (
	"os"
	"strings"
	"testing"
)

func TestMemberFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	cwd, _ := os.Getwd()
	member := func(dataDir, file string, isService bool) Config {
		c := NewConfig()
		c.Name = "m1"
		c.DataDir = dataDir
		return WithSource(c, file, isService)
	}
	withFlags := member("data", "", false)
	withFlags.ClusterSecretFile = "/keys/cluster.secret"

	for _, test := range []struct {
		member        Config
		command, want string
	}{
		{NewConfig(), "reset", ""},
		{member("/data", "/etc/conclave/conclave.yaml", true), "reset", ""},
		{member("/data", "m1.yaml", false), "reset", "--config-file CWD/m1.yaml"},
		{member("data", "m1.yaml", false), "reset", "--data-dir CWD/data"},
		{member("/data", "m1.yaml", false), "restore", "--config-file CWD/m1.yaml"},
		{withFlags, "reset --forget-cluster", "--data-dir CWD/data --host-key-file /keys/host.key --name m1"},
		{withFlags, "recover", "--data-dir CWD/data --cluster-secret-file /keys/cluster.secret"},
		{withFlags, "recover --data-dir DIR", ""},
		{withFlags, "restore", ""},
		{withFlags, "snapshot restore BACKUP --keep-cas", ""},
	} {
		got := strings.Join(MemberFlags(test.member)(strings.Fields(test.command)), " ")
		if want := strings.ReplaceAll(test.want, "CWD", cwd); got != want {
			t.Errorf("%s: got %q, want %q", test.command, got, want)
		}
	}
}
