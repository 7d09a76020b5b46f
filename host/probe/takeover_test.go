package probe

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestConvertible_versions(t *testing.T) {
	for version, want := range map[string]bool{
		"3.4.0": true, "3.7.0-rc.1": true, "3.3.25": false, "3.8.0": false, "3.40.0": false, "2.4.0": false, "": false,
	} {
		if got := convertible(version); got != want {
			t.Errorf("%q: got %v", version, got)
		}
	}
}

func TestEtcdDirectory_listsAllObstacles(t *testing.T) {
	cfg := config.NewConfig()
	cfg.DataDir = t.TempDir()
	cfg.WalDir = t.TempDir()
	database := datadir.At(cfg.DataDir, "").StatePath()
	testkit.Must(t, os.MkdirAll(filepath.Dir(database), 0o700))
	testkit.Must(t, os.WriteFile(database, nil, 0o600))
	testkit.Must(t, os.Truncate(database, 2*spaceAt("data-dir", cfg.DataDir).Free)) // a sparse file
	testkit.Must(t, os.WriteFile(filepath.Join(cfg.WalDir, "0000000000000000-0000000000000000.wal"), nil, 0o600))
	testkit.Must(t, os.Mkdir(filepath.Join(cfg.DataDir, "member.etcd"), 0o700))
	testkit.Must(t, os.Mkdir(cfg.WalDir+".etcd", 0o700))

	f := New(t.Context(), cfg, false).EtcdDirectory(t.Context())
	testhealth.Provoked(t, "takeover-blocked", f.Conditions...)
	problems := strings.Join(f.Problems, "\n")
	for _, want := range []string{"member.etcd has", cfg.WalDir + ".etcd has", "free space on that disk"} {
		if !strings.Contains(problems, want) {
			t.Errorf("no %q in:\n%s", want, problems)
		}
	}
}

func TestIsStoppedLearner(t *testing.T) {
	const learner, voter = "http://127.0.0.1:1", "http://127.0.0.1:2"
	etcd := etcdMember{learners: []bootstrap.Member{{PeerURLs: []string{learner}}}}
	for answer, want := range map[doctor.Answer]bool{
		{URL: learner, State: doctor.Closed}:   true,
		{URL: learner, State: doctor.Distrust}: false,
		{URL: voter, State: doctor.Closed}:     false,
	} {
		if got := etcd.isStoppedLearner(answer); got != want {
			t.Errorf("%+v: got %v", answer, got)
		}
	}
}
