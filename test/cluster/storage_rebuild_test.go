package cluster_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func databaseOf(m *testcluster.Member) string { return filepath.Join(m.Dir, "member", "snap", "db") }

// shortLog makes a member drop the entries that its state file has.
func shortLog(_ int, cfg *daemon.Config) { cfg.SnapshotCount, cfg.SnapshotCatchUpEntries = 5, 1 }

// writeUntilTruncated writes until every member has applied the earlier entries, and dropped them from its log.
func writeUntilTruncated(t *testing.T, c *testcluster.Cluster, log *testkit.Buffer, put func(key string) error) {
	t.Helper()
	var written uint64
	for _, m := range c.Members {
		written = max(written, raftReportOf(t, client(t, m.ClientURL)).GetLog().GetLastIndex())
	}

	i := 0
	for _, m := range c.Members {
		cli := client(t, m.ClientURL)
		testkit.Until(t, m.Name+" to truncate its log", func() bool {
			if i++; put(fmt.Sprint("filler", i%20)) != nil {
				return false
			}
			return raftReportOf(t, cli).GetLog().GetFirstIndex() > written
		})
	}
}

func httpStatus(t *testing.T, url string) (int, string) {
	req, _ := http.NewRequestWithContext(testContext(t), http.MethodGet, url, nil)
	resp, err := testcluster.HTTPClient(t, nil).Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// A member whose database is unusable fetches another member's, and keeps its ID.
func TestRebuild_fromAPeer(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: shortLog, Log: log})
		m := c.Members[(c.AwaitLeader()+1)%3]
		id := m.Daemon.ID()
		path := databaseOf(m)

		m.Stop()
		stale, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		launchAll(m)

		cli := secureClient(t, c, "root")
		truncations := func() int { return log.Count(`"log-of":"`+m.Name, "truncated the log") }
		before := truncations()
		testkit.Until(t, "the log to leave the copy behind", func() bool {
			_, err := cli.Put(testContext(t), "k", "v")
			return err == nil && truncations() >= before+2 // the first may end where the copy does
		})

		for i, damage := range []func() error{
			func() error { return os.WriteFile(path, stale, 0o600) }, // as after a fallback to the older meta page
			func() error { return os.Truncate(path, 2*4096) },
			func() error { return os.Remove(path) },
			func() error { return os.Truncate(path, 0) },
		} {
			m.Stop()
			if err := damage(); err != nil {
				t.Fatal(err)
			}

			launchAll(m)
			awaitEqualHistory(t, c)
			aside, err := os.Stat(path + ".damaged")
			keptDamagedFile := err == nil && (i == 0 || aside.Size() == 2*4096)
			if n := log.Count("repaired damaged data", `"source":"member `); n != i+1 || m.Daemon.ID() != id || !keptDamagedFile {
				t.Fatalf("damage %d: %d repairs, ID %x; the damaged file: %v, %v", i, n, m.Daemon.ID(), aside, err)
			}
		}
	})
}

// Without a source the member stays up and unready, until one appears.
func TestRebuild_waitsForAPeer(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 2, testcluster.Options{Configure: shortLog, Log: log})
		cli := client(t, c.Members[0].ClientURL)
		writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })

		c.Stop()
		m := c.Members[0]
		if err := os.Remove(databaseOf(m)); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		testkit.Until(t, "/readyz to give the reason", func() bool {
			code, body := httpStatus(t, m.ClientURL+"/readyz")
			return code == http.StatusServiceUnavailable && strings.Contains(body, "repairing damaged data")
		})
		if code, body := httpStatus(t, m.ClientURL+"/livez"); code != http.StatusOK || !m.Daemon.Alive(t.Context()) {
			t.Errorf("/livez: %d %s", code, body)
		}

		c.Members[1].Launch()
		m.AwaitReady()
		c.Members[1].AwaitReady()
		awaitEqualHistory(t, c)
	})
}

// A single member replays its log while that is complete. It keeps ports that the system assigned.
func TestRebuild_fromTheLog(t *testing.T) {
	testcluster.RealTime(t, "checks that the member keeps a port that the kernel has assigned")
	t.Parallel()

	log := new(testkit.Buffer)
	repair := true
	c := testcluster.Start(t, 1, testcluster.Options{Log: log, Configure: func(_ int, cfg *daemon.Config) {
		cfg.AutoRepair = repair
		cfg.ListenClientURLs = append(daemon.MustParseURLs("http://127.0.0.1:0"), cfg.ListenClientURLs...)
	}})
	m := c.Members[0]
	putThrough(t, client(t, m.ClientURL), "k", "v")

	m.Stop()
	if err := os.Truncate(databaseOf(m), 2*4096); err != nil {
		t.Fatal(err)
	}

	repair = false
	m.Launch()
	if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "--auto-repair=false. Restart it without that flag. Keep this data directory") {
		t.Fatalf("without repairs: %v", err)
	}

	repair = true
	launchAll(m)
	if got, err := client(t, m.ClientURL).Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 || log.Count("repaired damaged data", "the log of this member") != 1 {
		t.Fatalf("got %v, %v", got, err)
	}
}

// A single member whose log cannot rebuild its database exits, and changes nothing.
func TestRebuild_withoutASource(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 1, testcluster.Options{Configure: shortLog, Log: log})
		m := c.Members[0]
		cli := client(t, m.ClientURL)
		writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })

		m.Stop()
		// Only the meta pages stay. One more page can hold a complete earlier state, which a merge would find.
		if err := os.Truncate(databaseOf(m), 2*4096); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		err := m.AwaitExit()
		if err == nil || !strings.Contains(err.Error(), "there is no other member") || !strings.Contains(err.Error(), "conclave snapshot restore") || strings.Contains(err.Error(), "readmit") {
			t.Errorf("got %v", err)
		}
		if file, err := os.Stat(databaseOf(m)); err != nil || file.Size() != 2*4096 {
			t.Errorf("the damaged file: %v, %v", file, err)
		}
	})
}

// awaitIdleFiles returns when all members have written their last commit. A commit would move the pages
// that flipInPlace is about to change.
func awaitIdleFiles(t *testing.T, c *testcluster.Cluster, cli *clientv3.Client) {
	t.Helper()
	marker := rand.Text()
	putThrough(t, cli, "marker", marker)
	for _, m := range c.Members {
		testkit.UntilNoError(t, time.Minute, m.Name+" to commit", func() error {
			file, err := os.ReadFile(databaseOf(m))
			if err == nil && !bytes.Contains(file, []byte(marker)) {
				return errors.New("its database lacks the last write")
			}
			return err
		})
	}
}

// flipInPlace damages every copy of a value in the database of a running member, and nothing else. The
// member may reuse the page of an old copy at any moment, so each flip is a compare-and-swap.
func flipInPlace(t *testing.T, m *testcluster.Member, value string) {
	t.Helper()
	file, err := os.OpenFile(databaseOf(m), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	raw, err := io.ReadAll(file)
	if err != nil || !bytes.Contains(raw, []byte(value)) {
		t.Fatalf("the database of %s lacks the value: %v", m.Name, err)
	}

	mapped, err := syscall.Mmap(int(file.Fd()), 0, len(raw), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}

	for at := bytes.Index(raw, []byte(value)); at >= 0; at = bytes.Index(raw, []byte(value)) {
		at = (at + 7) &^ 7 // the atomic operation needs 8-byte alignment
		word := binary.NativeEndian.Uint64(raw[at:])
		atomic.CompareAndSwapUint64((*uint64)(unsafe.Pointer(&mapped[at])), word, word^1)
		raw[at] ^= 1 // so that the next search skips this copy
	}

	if err := syscall.Munmap(mapped); err != nil {
		t.Fatal(err)
	}
}

// A transaction compares a value that is damaged on the leader, or everywhere. Every member that lacks the
// value halts, and all of them end with the same result.
func TestRebuild_entryNeedsAValue(t *testing.T) {
	for name, tt := range map[string]struct{ members, damaged int }{"leader": {3, 1}, "all": {3, 3}, "single": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				log := new(testkit.Buffer)
				c := testcluster.Start(t, tt.members, testcluster.Options{Configure: shortLog, Log: log})
				value := strings.Repeat(rand.Text(), 400)
				all := client(t, c.Endpoints()...)
				putThrough(t, all, "account", value)
				writeUntilTruncated(t, c, log, func(key string) error { _, err := all.Put(testContext(t), key, "v"); return err })
				awaitIdleFiles(t, c, all)

				leaderIndex := -1
				testkit.Until(t, "a leader", func() bool { leaderIndex = c.Leader(); return leaderIndex >= 0 })
				for i := tt.damaged - 1; i >= 0; i-- { // the leader last, so that it cannot repair the value before
					flipInPlace(t, c.Members[(leaderIndex+i)%tt.members], value)
				}

				leader := c.Members[leaderIndex]
				resp, err := client(t, leader.ClientURL).Txn(testContext(t)).If(clientv3.Compare(clientv3.Value("account"), "=", value)).
					Then(clientv3.OpPut("result", "equal")).Else(clientv3.OpPut("result", "different")).Commit()
				if code := rpctypes.Error(err); err == nil || (!errors.Is(code, rpctypes.ErrStopped) && status.Code(err) != codes.Unavailable) {
					t.Fatalf("the halted leader responded with %v, %v", resp, err)
				}

				want := map[bool]string{true: "equal/1"}[tt.damaged < tt.members] // with a lost value, the transaction fails
				for _, m := range c.Members {
					cli := client(t, m.ClientURL)
					var got *clientv3.GetResponse
					testkit.UntilNoError(t, time.Minute, m.Name+" to serve again", func() (err error) {
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						defer cancel()
						got, err = cli.Get(ctx, "result")
						return err
					})

					result := ""
					for _, kv := range got.Kvs {
						result = fmt.Sprintf("%s/%d", kv.Value, kv.Version)
					}
					account, err := cli.Get(testContext(t), "account")
					missedDataLoss := want == "" && status.Code(err) != codes.DataLoss
					if result != want || missedDataLoss || (want != "" && (err != nil || string(account.Kvs[0].Value) != value)) {
						t.Errorf("%s has the result %q, want %q; reading the value: %v", m.Name, result, want, err)
					}
				}

				if log.Count(`"log-of":"`+leader.Name, "stopping this member for a repair") != 1 {
					t.Error("the leader did not halt once")
				}
			})
		})
	}
}

// A value counts as lost at an entry only if the member has a record that it never applied that entry.
func TestRebuild_haltOutlivesTheProcess(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		repair := false
		c := testcluster.Start(t, 1, testcluster.Options{Log: log, Configure: func(i int, cfg *daemon.Config) {
			shortLog(i, cfg)
			cfg.AutoRepair = repair
		}})

		m := c.Members[0]
		value := strings.Repeat(rand.Text(), 400)
		cli := client(t, m.ClientURL)
		putThrough(t, cli, "account", value)
		writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })
		awaitIdleFiles(t, c, cli)

		flipInPlace(t, m, value)
		if _, err := cli.Txn(testContext(t)).If(clientv3.Compare(clientv3.Value("account"), "=", value)).Then(clientv3.OpDelete("account")).Commit(); err == nil {
			t.Fatal("the transaction has a result")
		}
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "--auto-repair=false") {
			t.Fatalf("without repairs: %v", err)
		}

		path := databaseOf(m) + ".halt"
		note, err := durable.ReadChecked(path)
		if err := errors.Join(err, durable.RemoveChecked(path)); err != nil {
			t.Fatal(err)
		}
		repair = true
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "a client may have received the result") {
			t.Fatalf("without the record: %v", err)
		}

		if err := durable.WriteChecked(path, note, 0o600); err != nil {
			t.Fatal(err)
		}
		launchAll(m)
		if _, err := client(t, m.ClientURL).Get(testContext(t), "account"); status.Code(err) != codes.DataLoss {
			t.Errorf("with the record: %v", err)
		}
	})
}
