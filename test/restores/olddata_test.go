package restores_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/member/offline"
)

// payroll is a site without automatic backups. Its snapshot file has the users alice, bob and carol.
type payroll struct {
	*site
	root *clientv3.Client
	// incarnation is that of the file.
	file, incarnation string
}

func startPayroll(t *testing.T, size int) *payroll {
	s := &site{t: t, flags: func(*daemon.Config) {}}
	s.Cluster = testcluster.Start(t, size, testcluster.Options{Secure: true, Closed: true, Log: &s.log, Configure: func(_ int, c *daemon.Config) { s.flags(c) }})
	p := &payroll{site: s, root: s.client(s.Members[0], "root"), file: filepath.Join(t.TempDir(), "hourly.db")}

	p.put(p.root, "a")
	for _, name := range []string{"alice", "bob", "carol"} {
		p.addUser(name)
	}
	must(t, os.WriteFile(p.file, p.snapshot(p.root), 0o600))
	origin, _, err := offline.BranchPosition(p.file)
	must(t, err)
	p.incarnation = origin.ID
	return p
}

func (p *payroll) addUser(name string) {
	p.t.Helper()
	_, err := p.root.UserAddWithOptions(p.t.Context(), name, "", &clientv3.UserAddOptions{NoPassword: true})
	must(p.t, err)
}

func (p *payroll) deleteUser(name string) {
	p.t.Helper()
	_, err := p.root.UserDelete(p.t.Context(), name)
	must(p.t, err)
}

// setAside stops the members, and moves their data as conclave restore does.
func (p *payroll) setAside(members ...*testcluster.Member) {
	p.t.Helper()
	for _, m := range members {
		m.Stop()
		dir, err := datadir.Open(m.Dir, "")
		must(p.t, err)
		_, err = dir.SetAside()
		must(p.t, err)
		must(p.t, dir.Close())
	}
}

func (p *payroll) restoreWith(change func(*daemon.Config)) {
	p.flags = func(c *daemon.Config) {
		c.RestoreFrom = p.file
		c.RestoreCAs = "keep"
		change(c)
	}
}

// restoreAgain restores the file although the hosts remember a newer cluster.
func (p *payroll) restoreAgain(change func(*daemon.Config)) {
	p.setAside(p.Members...)
	p.restoreWith(func(c *daemon.Config) {
		c.RestoreIncarnation = p.incarnation
		change(c)
	})
	start(p.Members...)
}

func (p *payroll) wantUsers(want ...string) {
	p.t.Helper()
	for _, m := range p.Members {
		list, err := p.client(m, "root").UserList(p.t.Context())
		must(p.t, err)
		if !slices.Equal(list.Users, want) {
			p.t.Fatalf("%s has the users %q, want %q", m.Name, list.Users, want)
		}
	}
}

func TestOldData_hostsThatDiffer(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 5)
		current, lagging, empty, damaged, foreign := p.Members[0], p.Members[1], p.Members[2], p.Members[3], p.Members[4]

		p.deleteUser("bob")
		p.setAside(lagging)
		p.deleteUser("carol")
		p.addUser("dave")
		p.put(p.root, "b")
		p.setAside(current, damaged)
		p.destroy(empty, foreign)
		must(t, os.WriteFile(filepath.Join(damaged.Dir, "before-reset-1", "member", "snap", "db"), []byte("damaged"), 0o600))

		other := startPayroll(t, 1)
		other.deleteUser("alice")
		var highest int64
		for range 10 {
			highest = other.put(other.root, "x")
		}
		other.setAside(other.Members...)
		must(t, os.Rename(other.Members[0].Dir, foreign.Dir))

		p.restoreWith(func(*daemon.Config) {})
		for m, want := range map[*testcluster.Member]string{
			current: `user "carol" stays deleted`, empty: "unless another host has later data", damaged: "cannot check", foreign: "belongs to another cluster",
		} {
			facts, warnings, err := daemon.PreviewRestore(t.Context(), m.Config())
			if preview := strings.Join(append(facts, warnings...), "\n"); err != nil || !strings.Contains(preview, want) {
				t.Errorf("the preview of %s lacks %q: %v\n%s", m.Name, want, err, preview)
			}
		}

		start(p.Members...)
		p.wantUsers("alice", "root")
		p.wantKeys(p.root, "a", highest)
		if left, _ := filepath.Glob(filepath.Join(empty.Dir, "member", "*access*")); left != nil {
			t.Errorf("the restore has left %q", left)
		}
	})
}

// Each restore of one file issues new revisions, and keeps what the previous cluster has removed.
func TestOldData_sameFileAgain(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 3)
		p.deleteUser("bob")
		p.restoreAgain(func(*daemon.Config) {})
		p.wantUsers("alice", "carol", "root")

		p.deleteUser("carol")
		seen := p.put(p.root, "b")
		p.restoreAgain(func(*daemon.Config) {})
		p.wantUsers("alice", "root")
		p.wantKeys(p.root, "a", seen)

		seen = p.put(p.root, "b")
		p.restoreAgain(func(c *daemon.Config) { c.RestoreExactAccess = true })
		p.wantUsers("alice", "bob", "carol", "root")
		p.wantKeys(p.root, "a", seen)

		p.deleteUser("alice")
		p.restoreAgain(func(c *daemon.Config) { c.RestoreCopy = true })
		p.wantUsers("alice", "bob", "carol", "root")
	})
}

// A printed --restore-incarnation must not let the other hosts restore before the one that knows a revocation starts.
func TestOldData_lateHost(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 3)
		p.deleteUser("bob")
		p.setAside(p.Members[0])
		p.destroy(p.Members[1:]...)

		p.restoreWith(func(c *daemon.Config) { c.RestoreIncarnation = p.incarnation })
		p.Members[1].Launch()
		p.Members[2].Launch()
		p.awaitLog("--restore-majority")

		start(p.Members[0])
		p.wantUsers("alice", "carol", "root")
	})
}

// After a break-in, the compromised data is still on the hosts. A second restore must prefer the cluster that replaced it.
func TestOldData_afterNewCAs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 1)
		p.deleteUser("alice")
		p.restoreAgain(func(c *daemon.Config) { c.RestoreExactAccess, c.RestoreCAs = true, "new" })

		p.root = p.client(p.Members[0], "root")
		p.put(p.root, "b")
		p.deleteUser("bob")
		p.restoreAgain(func(*daemon.Config) {})
		p.wantUsers("alice", "carol", "root")
	})
}

// snapshotTuesday adds the user dave, and returns the path of a new snapshot.
func (p *payroll) snapshotTuesday() string {
	p.addUser("dave")
	tuesday := filepath.Join(p.t.TempDir(), "tuesday.db")
	must(p.t, os.WriteFile(tuesday, p.snapshot(p.root), 0o600))
	return tuesday
}

// restoreMonday takes Tuesday's snapshot, and restores the earlier one. The next restore uses Tuesday's.
func (p *payroll) restoreMonday() {
	tuesday := p.snapshotTuesday()
	p.restoreAgain(func(*daemon.Config) {})
	p.file = tuesday
}

func (p *payroll) wantRevivalRefused(want string) {
	p.t.Helper()
	p.setAside(p.Members...)
	p.restoreWith(func(c *daemon.Config) { c.RestoreIncarnation = p.incarnation })

	_, _, err := daemon.PreviewRestore(p.t.Context(), p.Members[0].Config())
	if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--restore-exact-access") {
		p.t.Fatalf("the preview does not refuse with %q: %v", want, err)
	}

	p.wantRefusal(want, p.Members...)
}

func TestOldData_forkHasRemovedAccess(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 1)
		p.restoreMonday()
		p.deleteUser("bob")
		p.wantRevivalRefused(`has removed: user "bob", the certificates of user "bob".`)

		p.restoreAgain(func(c *daemon.Config) { c.RestoreExactAccess = true })
		p.wantUsers("alice", "bob", "carol", "dave", "root")

		p.restoreAgain(func(*daemon.Config) {}) // the choice is needed only once
		p.wantUsers("alice", "bob", "carol", "dave", "root")
	})
}

func TestOldData_forkWithUnknownFirstUsers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 1)
		p.restoreMonday()
		must(t, os.Remove(filepath.Join(p.Members[0].Dir, "member", "first-users")))
		p.wantRevivalRefused(`or never had: user "dave".`)
	})
}

func TestOldData_forkHasRemovedNothingOfTheBackup(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		p := startPayroll(t, 3)
		p.deleteUser("carol")
		p.restoreMonday()
		p.addUser("erin")
		p.addUser("frank")
		p.deleteUser("erin")

		p.restoreAgain(func(*daemon.Config) {})
		p.wantUsers("alice", "bob", "dave", "root")
	})
}

// recoverMember recovers the first of two members, and deletes the data that the recovery has kept.
func (p *payroll) recoverMember() {
	m := p.Members[0]
	m.Stop()
	p.Drop(p.Members[1])
	p.flags = func(*daemon.Config) {}
	r, err := recovery.Recover(p.t.Context(), m.Config(), recovery.Options{}, zerolog.Nop())
	must(p.t, err)

	start(m)
	must(p.t, os.RemoveAll(filepath.Join(m.Dir, filepath.Base(r.Kept))))
}

func TestOldData_recoveredFork(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(*payroll)
		refusal       string
	}{
		"removed nothing": {before: func(*payroll) {}, after: func(*payroll) {}},
		"removed before":  {before: func(p *payroll) { p.deleteUser("bob") }, after: func(*payroll) {}, refusal: `has removed: user "bob"`},
		"added before and removed after": {
			before: func(p *payroll) { p.addUser("dave") }, after: func(p *payroll) { p.deleteUser("dave") }, refusal: `: user "dave"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				p := startPayroll(t, 2)
				p.restoreMonday()
				c.before(p)
				p.recoverMember()
				c.after(p)

				if c.refusal != "" {
					p.wantRevivalRefused(c.refusal)
					return
				}
				p.restoreAgain(func(*daemon.Config) {})
				p.wantUsers("alice", "bob", "carol", "dave", "root")
			})
		})
	}
}

// joinedData adds a member, stops it, and returns its data directory.
func (p *payroll) joinedData() string {
	p.flags = func(*daemon.Config) {}
	m, root := p.Extend(), p.client(p.Members[0], "root")
	testkit.UntilNoError(p.t, time.Minute, "a new member", func() error {
		_, err := root.MemberAddAsLearner(p.t.Context(), []string{m.PeerURL})
		return err
	})

	start(m)
	p.Drop(m)
	return m.Dir
}

// restoreWithoutOrigin starts a cluster that has no record of its origin, like one that 0.8.0 has restored without
// automatic backups, and whose initial members are gone.
func (p *payroll) restoreWithoutOrigin() {
	m := p.Members[0]
	p.destroy(m)
	_, err := datadir.Restore(datadir.RestoreConfig{
		Snapshot: p.file, DataDir: m.Dir, Name: m.Name, Token: "new", Bump: restore.Margin,
		PeerURLs: m.PeerURL, InitialCluster: m.Name + "=" + m.PeerURL,
	})
	must(p.t, err)

	dir := datadir.At(m.Dir, "")
	id, _, err := dir.Load()
	must(p.t, err)
	id.Origin = nil
	must(p.t, dir.Save(id))
	start(m)
}

func TestOldData_joinedHost(t *testing.T) {
	for name, c := range map[string]struct {
		data    func(*payroll) string
		refusal string
		users   []string // after the restore, if it takes the data's removals
	}{
		"fork": {refusal: `or never had: user "bob", user "dave"`, data: func(p *payroll) string {
			p.restoreMonday()
			p.deleteUser("bob")
			return p.joinedData()
		}},
		"fork with new CAs": {refusal: `or never had: user "bob", user "dave"`, data: func(p *payroll) string {
			tuesday := p.snapshotTuesday()
			p.restoreAgain(func(c *daemon.Config) { c.RestoreCAs = "new" })
			p.file = tuesday

			p.root = p.client(p.Members[0], "root")
			p.deleteUser("bob")
			return p.joinedData()
		}},
		"fork without a record": {refusal: `or never had: user "bob", user "dave"`, data: func(p *payroll) string {
			tuesday := p.snapshotTuesday()
			p.restoreWithoutOrigin()
			p.file = tuesday

			p.deleteUser("bob")
			return p.joinedData()
		}},
		"successor": {users: []string{"alice", "carol", "root"}, data: func(p *payroll) string {
			p.restoreAgain(func(*daemon.Config) {})
			p.deleteUser("bob")
			return p.joinedData()
		}},
		"drill with the same CAs": {data: func(p *payroll) string {
			p.restoreAgain(func(c *daemon.Config) { c.RestoreCopy = true })
			p.deleteUser("bob")
			return p.joinedData()
		}},
		"drill": {data: func(p *payroll) string {
			p.restoreAgain(func(c *daemon.Config) { c.RestoreCopy, c.RestoreCAs = true, "" })
			p.root = p.client(p.Members[0], "root")
			p.deleteUser("bob")
			return p.joinedData()
		}},
		"unrelated cluster": {data: func(p *payroll) string {
			other := startPayroll(p.t, 1)
			other.deleteUser("bob")
			other.put(other.root, "b")
			return other.joinedData()
		}},
		"replaced cluster": {data: func(p *payroll) string {
			dir := p.joinedData()
			p.restoreAgain(func(*daemon.Config) {})
			p.addUser("dave")
			must(p.t, os.WriteFile(p.file, p.snapshot(p.root), 0o600))
			p.incarnation = ""
			return dir
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				p := startPayroll(t, 1)
				dir := c.data(p)
				p.destroy(p.Members...)
				must(t, os.Rename(dir, p.Members[0].Dir))

				if c.refusal != "" {
					p.wantRevivalRefused(c.refusal)
					return
				}
				p.restoreAgain(func(*daemon.Config) {})
				if c.users != nil {
					p.wantUsers(c.users...)
				}
			})
		})
	}
}
