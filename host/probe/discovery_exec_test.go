package probe

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
)

func TestDoctor_commandInheritsBackupVariables(t *testing.T) {
	for _, name := range backupVariables {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "hunter2")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")

	const bucket, unset = "s3://bucket/prefix", "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_ENDPOINT_URL;"
	const cli = `test -z "$(env | grep ^AWS_.*=hunter2)" && echo 127.0.0.1:1`
	for _, c := range []struct{ command, backupTo, state string }{
		{cli, bucket, doctor.Failed},
		{"true", bucket, doctor.Failed},
		{"echo 127.0.0.1:1", bucket, doctor.OK},
		{unset + cli, bucket, doctor.OK},
		{cli, "", doctor.OK},
	} {
		cfg := config.NewConfig()
		cfg.ClusterSize = 1
		cfg.DiscoveryExec = c.command
		cfg.BackupTo = c.backupTo
		own := []string{"http://127.0.0.1:1"}
		cfg.AdvertisePeerURLs, _ = config.ParseURLs(own[0])

		results := []doctor.Result{diagnose(t, cfg, own, bootstrap.Member{ID: 1, Name: "m1", PeerURLs: own})["discovery-exec"]}
		cfg.DataDir = t.TempDir() // before the first start
		all := doctor.Run(t.Context(), doctor.Command, doctor.Patient{
			Host: New(t.Context(), cfg, false), Members: func(context.Context) []doctor.Member { return nil },
		})
		results = append(results, all[slices.IndexFunc(all, func(r doctor.Result) bool { return r.Check == "discovery-exec" })])

		inherits := c.backupTo != "" && !strings.HasPrefix(c.command, unset)
		for i, got := range results {
			text := got.Note + strings.Join(got.Problems, "")
			if got.State != c.state || strings.Contains(text, unset) != inherits || strings.Contains(text, "hunter2") {
				t.Errorf("%s, %d: got %+v, want %s", c.command, i, got, c.state)
			}
		}
	}
}
