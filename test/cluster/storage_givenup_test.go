package cluster_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
)

// loseAtEntry returns a stopped member that has given up the value of "account" at a transaction. Its
// database is still from before that entry, as after a crash. intact is the same file with the value.
func loseAtEntry(t *testing.T) (m *testcluster.Member, intact []byte) {
	t.Helper()
	log := new(testkit.Buffer)
	repair := false
	c := testcluster.Start(t, 1, testcluster.Options{Log: log, Configure: func(i int, cfg *daemon.Config) {
		if cfg.AutoRepair = repair; !repair { // afterwards the log must keep the transaction
			shortLog(i, cfg)
		}
	}})

	m = c.Members[0]
	value := strings.Repeat(rand.Text(), 400)
	cli := client(t, m.ClientURL)
	putThrough(t, cli, "account", value)
	writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })
	awaitIdleFiles(t, c, cli)

	intact, err := os.ReadFile(databaseOf(m))
	flipInPlace(t, m, value)
	_, refused := cli.Txn(testContext(t)).If(clientv3.Compare(clientv3.Value("account"), "=", value)).Then(clientv3.OpPut("result", "was equal")).Commit()
	if err != nil || refused == nil || m.AwaitExit() == nil {
		t.Fatalf("the member did not halt: %v, %v", err, refused)
	}

	halted, err := os.ReadFile(databaseOf(m))
	repair = true
	launchAll(m)
	m.Stop()
	if err := errors.Join(err, os.WriteFile(databaseOf(m), halted, 0o600)); err != nil {
		t.Fatal(err)
	}
	return m, intact
}

func TestRecover_valueLostAtAnEntry(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m, _ := loseAtEntry(t)
		to := t.TempDir()
		r, err := offline.Recover(offline.RecoverOptions{
			OldState: databaseOf(m), OldLog: filepath.Join(m.Dir, "member", "wal"), State: filepath.Join(to, "db"), Log: filepath.Join(to, "wal"),
			Members: &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: 9, PeerUrls: []string{m.PeerURL}}}},
		})
		if err != nil || !strings.Contains(r.Warning, `"account"`) {
			t.Fatalf("%+v, %v", r, err)
		}
		if state, err := os.ReadFile(filepath.Join(to, "db")); err != nil || bytes.Contains(state, []byte("was equal")) {
			t.Errorf("the failed transaction was applied: %v", err)
		}
	})
}

// A member has given up a value, and has not learned that the value is lost. Then a copy appears on its disk.
func TestRebuild_givenUpValueStaysAway(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m, intact := loseAtEntry(t)
		note, err := durable.ReadChecked(databaseOf(m) + ".halt")
		note = bytes.Replace(note, []byte(`"losses"`), []byte(`"unheard"`), 1)
		if err := errors.Join(err, durable.WriteChecked(databaseOf(m)+".halt", note, 0o600), os.WriteFile(databaseOf(m)+".damaged", intact, 0o600)); err != nil {
			t.Fatal(err)
		}
		if n, err := rebuild.ReadHaltRecord(databaseOf(m)); err != nil || len(n.Losses) != 0 || len(n.GivenUp) != 1 {
			t.Fatalf("the note is %+v, %v", n, err)
		}
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "a client may have received the result") {
			t.Errorf("the member did not stop at the transaction: %v", err)
		}
	})
}
