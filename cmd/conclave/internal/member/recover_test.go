package member

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/daemon"
)

func recoverConfigWith(t *testing.T, member daemon.Config, flags ...string) (cfg daemon.Config) {
	t.Helper()
	command := recoverCommand()
	command.Action = func(c *cli.Context) error {
		cfg = recoverConfig(c, &member)
		return nil
	}

	app := cmdline.NewApp(cmdline.Streams{}, []*cli.Command{command})
	if err := app.Run(append([]string{"conclave", "recover"}, flags...)); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestRecoverConfig_fromTheMember(t *testing.T) {
	member := daemon.NewConfig()
	member.DataDir = "data"
	member.WalDir = "wal"
	member.ClusterSecretFile = "etc/secret"
	member.DiscoverySRV = "example.com"
	member.DiscoverySRVName = "blue"
	member.BackupTo = "invalid:"
	member.KeyPassphraseFile = "missing"

	cfg := recoverConfigWith(t, member)
	if cfg.DataDir != "data" || cfg.WalDir != "wal" || cfg.ClusterSecretFile != "etc/secret" || cfg.DiscoverySRVName != "blue" {
		t.Errorf("lacks the member's settings: %+v", cfg)
	}
	if cfg.BackupTo != "" || cfg.KeyPassphraseFile != "" {
		t.Errorf("has unrelated settings: %+v", cfg)
	}

	cfg = recoverConfigWith(t, member, "--cluster-secret-file", "new/secret")
	if cfg.ClusterSecretFile != "new/secret" || cfg.HostKeyFile != "etc/host.key" {
		t.Errorf("with a new secret: secret %q, host key %q", cfg.ClusterSecretFile, cfg.HostKeyFile)
	}

	if cfg = recoverConfigWith(t, member, "--cluster-secret-file="); cfg.ClusterSecretFile != "" {
		t.Errorf("without a secret: %q", cfg.ClusterSecretFile)
	}

	if err := recoverConfigWith(t, member, "--discovery-dns", "peers.example.com").Validate(); err != nil {
		t.Errorf("with another source of peers: %v", err)
	}
}

func TestRejoinAdvice_onlyWhatApplies(t *testing.T) {
	const add, replaces, autopilot, danger = "member add", "replaces --discovery", "utopilot", "second, empty cluster"

	for name, c := range map[string]struct {
		member *daemon.Config
		want   []string
	}{
		"unknown settings":     {nil, []string{add, replaces, autopilot, danger}},
		"static list":          {&daemon.Config{InitialCluster: "m1=http://m1:2380"}, []string{add, danger}},
		"discovery URL":        {&daemon.Config{Discovery: "https://example.com/token"}, []string{add, replaces, danger}},
		"autopilot":            {&daemon.Config{Autopilot: true, DiscoverySRV: "example.com"}, []string{autopilot, danger}},
		"autopilot with a URL": {&daemon.Config{Autopilot: true, Discovery: "https://example.com/token"}, []string{add}},
		"autopilot, existing":  {&daemon.Config{Autopilot: true, InitialClusterState: daemon.ClusterStateExisting}, []string{autopilot, "as this host"}},
	} {
		advice := rejoinAdvice(c.member)

		var got []string
		for _, part := range []string{add, replaces, autopilot, danger, "as this host"} {
			if strings.Contains(advice, part) {
				got = append(got, part)
			}
		}
		if strings.Join(got, "|") != strings.Join(c.want, "|") {
			t.Errorf("%s: the advice has %q, want %q:\n%s", name, got, c.want, advice)
		}
	}
}

func TestRejoinAdvice_targetSize(t *testing.T) {
	const list = "m1=https://m1:2380,m1=https://m1:2381,m2=https://m2:2380,m3=https://m3:2380"

	for name, c := range map[string]struct {
		member daemon.Config
		want   string
	}{
		"static list":       {daemon.Config{InitialCluster: list}, "3 voters"},
		"list and size":     {daemon.Config{InitialCluster: list, ClusterSize: 2}, "2 voters"},
		"lists only itself": {daemon.Config{InitialCluster: "m1=https://m1:2380"}, "member resize"},
		"only joins":        {daemon.Config{DiscoverySRV: "example.com", InitialClusterState: daemon.ClusterStateExisting}, "member resize"},
	} {
		c.member.Autopilot = true
		if advice := rejoinAdvice(&c.member); !strings.Contains(advice, c.want) {
			t.Errorf("%s: the advice lacks %q:\n%s", name, c.want, advice)
		}
	}
}
