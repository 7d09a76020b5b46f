package session

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

func TestCommandLineSettings_dataDirectory(t *testing.T) {
	app := cmdline.NewApp(cmdline.Streams{}, []*cli.Command{{Name: "gateway"}})
	for _, c := range []struct{ command, environ, want string }{
		{"/usr/bin/conclave --name=m1 --data-dir /data", "", "/data"},
		{"/sbin/docker-init -- /usr/bin/conclave --data-dir=/data", "", "/data"},
		{"conclave --name=m1", "CONCLAVE_DATA_DIR=/data", "/data"},
		{"conclave", "", "default.conclave"},
		{"/usr/local/bin/etcd -name s1", "", "s1.etcd"},
		{"conclave gateway", "CONCLAVE_DATA_DIR=/data", ""},
		{"conclave --unknown", "", ""},
		{"conclave --config-file=missing.yaml", "", ""},
		{"/sbin/init --data-dir=/data", "", ""},
		{"/sbin/docker-init --", "", ""},
		{"", "", ""},
	} {
		got := ""
		if server := commandLineSettings(app, strings.Split(c.command, " "), strings.Fields(c.environ)); server != nil {
			got = server.Config.DataDir
		}

		if got != c.want {
			t.Errorf("%s %s: the data directory is %q, want %q", c.environ, c.command, got, c.want)
		}
	}
}
