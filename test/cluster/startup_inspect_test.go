package cluster_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	startpkg "github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/daemon"
	hostpkg "github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/host/reset"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A singleHost has the only member of a cluster with the built-in CA. A test changes its files and flags while it
// is stopped.
type singleHost struct {
	*testcluster.Member
	t         *testing.T
	data, wal string // --data-dir and --wal-dir
}

func newSingleHost(t *testing.T) *singleHost {
	h := &singleHost{t: t}
	h.data = h.newPath()
	configure := func(_ int, cfg *daemon.Config) { cfg.DataDir, cfg.WalDir = h.data, h.wal }
	h.Member = testcluster.New(t, 1, testcluster.Options{Secure: true, Configure: configure}).Members[0]
	h.runOnce()
	return h
}

func (h *singleHost) newPath() string   { return filepath.Join(h.t.TempDir(), "dir") }
func (h *singleHost) dir() *datadir.Dir { return datadir.At(h.data, h.wal) }

func (h *singleHost) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// runOnce runs the member until the host record describes this start.
func (h *singleHost) runOnce() {
	h.Launch()
	h.AwaitReady()
	stored, err := hostpkg.New(h.Config(), zerolog.Nop())
	h.check(err)
	testkit.Until(h.t, "the host record", func() bool {
		id, _, _ := h.dir().Load()
		r, _ := stored.Membership(h.Name)
		sameCluster := r != nil && id.StateHasIncarnation && r.Incarnation == id.Incarnation
		return sameCluster && r.StartCount == id.StartCount
	})
	h.Stop()
}

func (h *singleHost) copyData() string {
	to := h.newPath()
	h.check(exec.Command("cp", "-a", h.data, to).Run())
	return to
}

func (h *singleHost) replace(path, by string) {
	h.check(os.RemoveAll(path))
	h.check(os.Rename(by, path))
}

func (h *singleHost) moveLog() {
	to := h.newPath()
	h.replace(to, h.dir().WAL)
	h.wal = to
}

func (h *singleHost) deleteMember() { h.check(os.RemoveAll(filepath.Join(h.data, "member"))) }

// restore restores the database of the data directory from, and uses the result.
func (h *singleHost) restore(from, data, wal string) {
	_, err := datadir.Restore(datadir.RestoreConfig{
		Snapshot: datadir.At(from, "").StatePath(), SkipHash: true, NewCAs: true, DataDir: data, WalDir: wal,
		Name: h.Name, PeerURLs: h.PeerURL, InitialCluster: h.Config().InitialCluster, Token: h.Config().InitialClusterToken,
	})
	h.check(err)
	h.data = data
	h.wal = wal
}

func (h *singleHost) diagnose() error {
	return probe.New(h.t.Context(), h.Config(), false).Directory(h.t.Context())
}

var dataMistakes = map[string]struct {
	want    string
	mistake func(*singleHost)
}{
	"the old directory after a move": {"has since run from \"", func(h *singleHost) {
		old := h.data
		h.data = h.copyData()
		h.runOnce()
		h.data = old
	}},
	"a volume that was rolled back": {"a later copy at the same path", func(h *singleHost) {
		old := h.copyData()
		h.runOnce()
		h.replace(h.data, old)
	}},
	"the volume from before a restore": {"a cluster that replaced this one", func(h *singleHost) {
		old := h.newPath()
		h.replace(old, h.data)
		h.restore(old, h.data, "")
		h.runOnce()
		h.replace(h.data, old)
	}},
	"a foreign database": {"is the database of another cluster", func(h *singleHost) {
		h.replace(h.dir().StatePath(), newSingleHost(h.t).dir().StatePath())
	}},
	"a foreign log": {"belongs to another data directory", func(h *singleHost) { h.wal = newSingleHost(h.t).dir().WAL }},
	"a forgotten --wal-dir": {"last ran with --wal-dir", func(h *singleHost) {
		h.moveLog()
		h.runOnce()
		h.wal = ""
	}},
	"--wal-dir without the log": {"last ran without --wal-dir", func(h *singleHost) { h.wal = h.newPath() }},
	"a restore without --wal-dir": {"was restored without --wal-dir", func(h *singleHost) {
		h.restore(h.data, h.newPath(), "")
		h.wal = h.newPath()
		h.check(os.MkdirAll(filepath.Join(h.wal, "lost+found"), 0o700))
	}},
	"--wal-dir only for the restore": {"was restored with --wal-dir", func(h *singleHost) {
		h.restore(h.data, h.newPath(), h.newPath())
		h.wal = ""
	}},
}

func TestInspect_startDoctorAndRecoverNameTheSameCause(t *testing.T) {
	for name, tt := range dataMistakes {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				h := newSingleHost(t)
				tt.mistake(h)

				diagnosed, _ := errors.AsType[startpkg.Problem](h.diagnose())
				if !strings.Contains(diagnosed.Reason, tt.want) || len(diagnosed.Remedies) == 0 {
					t.Fatalf("the doctor: %v", h.diagnose())
				}

				h.Launch()
				started := h.AwaitExit()
				_, recovered := recovery.Recover(t.Context(), h.Config(), recovery.Options{}, zerolog.Nop())
				for who, err := range map[string]error{"the start": started, "recover": recovered, "the doctor afterwards": h.diagnose()} {
					if p, _ := errors.AsType[startpkg.Problem](err); p.Error() != diagnosed.Error() {
						t.Errorf("%s: %v\nthe doctor: %v", who, err, diagnosed)
					}
				}
			})
		})
	}
}

func TestInspect_legitimateWork(t *testing.T) {
	for name, work := range map[string]func(*singleHost){
		"a move":                   func(h *singleHost) { h.data = h.copyData() },
		"a new disk at the path":   func(h *singleHost) { h.replace(h.data, h.copyData()) },
		"a move of the log":        (*singleHost).moveLog,
		"a restore with --wal-dir": func(h *singleHost) { h.restore(h.data, h.newPath(), h.newPath()) },
		"a restore, then a move of the log": func(h *singleHost) {
			h.restore(h.data, h.newPath(), "")
			h.moveLog()
		},
		"a database that the log rebuilds": func(h *singleHost) { h.check(os.Remove(h.dir().StatePath())) },
		"a new cluster after deleting member and the host record": func(h *singleHost) {
			h.deleteMember()
			resetHost(h.t, h.Member, reset.Options{ForgetCluster: true, KeepData: true})
			h.ChangePeerURL() // for another member ID than that of the certificates
		},
		"a restore after deleting member": func(h *singleHost) {
			old := h.copyData()
			h.deleteMember()
			h.restore(old, h.data, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				h := newSingleHost(t)
				work(h)

				h.check(h.diagnose())
				_, err := probe.New(t.Context(), h.Config(), false).Membership(t.Context())
				h.check(err)
				h.runOnce()
				h.check(h.diagnose())
			})
		})
	}
}

// An unreadable database is treated as unknown, so that startup proceeds to repair it.
func TestInspect_unreadableDatabase(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := newSingleHost(t)
		h.Launch()
		h.AwaitReady()
		h.check(h.diagnose())
		h.Stop()
		h.check(os.Truncate(h.dir().StatePath(), 10_000))
		h.check(h.diagnose())
	})
}
