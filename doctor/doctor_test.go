package doctor

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

// member returns the report of a healthy member in a cluster of three.
func member(id, name string) Member {
	raft := &conclavepb.RaftReport{
		MemberId: id, Name: name, Role: "follower", AppliedIndex: 7, Leader: "1",
		Membership: &conclavepb.RaftMembership{}, Disk: &conclavepb.RaftDisk{FreeBytes: 1 << 30},
	}
	if id == "1" {
		raft.Role = "leader"
	}
	for _, s := range []string{"1", "2", "3"} {
		raft.Membership.Servers = append(raft.Membership.Servers, &conclavepb.RaftServer{
			Id: s, Name: "m" + s, PeerUrls: []string{"http://10.0.0." + s + ":2380"}, Suffrage: "voter",
		})
		if s != id {
			raft.Peers = append(raft.Peers, &conclavepb.RaftPeer{Id: s, Inbound: true, Outbound: true})
		}
	}
	raft.OwnerlessLoginRules = new(uint32)
	return Member{Raft: raft, Levels: &conclavepb.UpgradeStatusResponse{Level: 2, Capable: 2}}
}

// The doctor names faults that members report, and the member that has each.
func TestRun_membersFaults(t *testing.T) {
	for _, c := range []struct {
		name  string
		plant func([]Member) []Member
		check string
		words []string
	}{
		{"none", func(all []Member) []Member { return all }, "", nil},
		{"full disk", func(all []Member) []Member { all[1].Raft.Disk.FreeBytes = 3 << 20; return all }, "member-disks", []string{"m2", "3.1 MB free", "free space"}},
		{"disk that hangs", func(all []Member) []Member { all[1].Raft.Disk.StuckSeconds = 4; return all }, "member-disks", []string{"m2", "4.0 s"}},
		{"quota used up", func(all []Member) []Member { all[2].Raft.Alarms = []string{"NOSPACE of member 3"}; return all }, "member-disks", []string{"conclave compaction", "conclave alarm disarm", "root role"}},
		{"login rule without an owner", func(all []Member) []Member {
			all[1].Raft.AppliedIndex++
			*all[1].Raft.OwnerlessLoginRules = 1
			return all
		}, "login-rules", []string{"1 login rule ", "conclave login-rule remove"}},
		{"small quota", func(all []Member) []Member {
			all[1].Figures = &conclavepb.MemberFigures{Size: 500_000, InUse: 450_000, Quota: 500_000}
			return all
		}, "quota", []string{"m2 uses 450 kB of its 500 kB quota", "root role"}},
		{"many keys", func(all []Member) []Member {
			all[1].Raft.Memory = &conclavepb.RaftMemory{Keys: 5_000_000, LimitBytes: 2 << 30}
			return all
		}, "memory", []string{"m2 has 5000000 keys", "up to 2.0 GB", "2.1 GB"}},
		{"keys that fit", func(all []Member) []Member {
			all[1].Raft.Memory = &conclavepb.RaftMemory{Keys: 3_000_000, LimitBytes: 2 << 30}
			return all
		}, "", nil},
		{"quota nearly used up", func(all []Member) []Member {
			all[1].Raft.Disk.FreeBytes = 20 << 30
			all[1].Figures = &conclavepb.MemberFigures{Size: 2 << 30, InUse: 1800 << 20, Quota: 2 << 30}
			return all
		}, "quota", []string{"m2 uses 1.9 GB of its 2.1 GB quota", "a higher --quota-backend-bytes (at most 11676942336 bytes"}},
		{"disk smaller than the quota, and nearly used up", func(all []Member) []Member {
			all[1].Figures = &conclavepb.MemberFigures{Size: 900 << 20, InUse: 700 << 20, Quota: 2 << 30}
			return all
		}, "quota", []string{"m2 uses 734 MB", "its disk fits at most 875 MB", "enlarge the disk"}},
		{"disk smaller than the quota, and a small state", func(all []Member) []Member {
			all[1].Figures = &conclavepb.MemberFigures{Size: 90 << 20, InUse: 70 << 20, Quota: 2 << 30}
			return all
		}, "", nil},
		{"clock", func(all []Member) []Member {
			all[0].Raft.Peers[0].ClockSkewSeconds = -60
			all[2].Raft.Peers[1].ClockSkewSeconds = -60
			for _, p := range all[1].Raft.Peers {
				p.ClockSkewSeconds = 60
			}
			return all
		}, "member-clocks", []string{"the clock of m2", "60.0 s", "timedatectl"}},
		{"no backup", func(all []Member) []Member {
			all[0].Raft.UnsavedSeconds, all[1].Raft.UnsavedSeconds = 3*24*3600, 50*3600
			return all
		}, "last-snapshot", []string{"for 50 hours", "conclave snapshot save"}},
		{"one member is saved", func(all []Member) []Member {
			all[0].Raft.UnsavedSeconds, all[1].Raft.UnsavedSeconds = 3*24*3600, 20*3600
			return all
		}, "", nil},
		{"backups of the leader fail", func(all []Member) []Member {
			for _, m := range all {
				m.Raft.UnsavedSeconds = 9000
				m.Raft.Backup = hourlyBackups(1800)
			}
			all[1].Raft.Backup.Failure = "the bucket is gone"
			return all
		}, "last-snapshot", []string{"backups on m2 are failing", "(b) is 30m0s old", "the bucket is gone"}},
		{"backups are late", func(all []Member) []Member {
			for i, m := range all {
				m.Raft.Backup = hourlyBackups(7200 + 60*float64(i))
			}
			return all
		}, "last-snapshot", []string{"known to m1", "2h0m0s old", "--backup-every 1h0m0s"}},
		{"one member has no backups of its own", func(all []Member) []Member {
			for i, m := range all {
				m.Raft.UnsavedSeconds = 9000
				m.Raft.Backup = hourlyBackups(float64(60 - 30*i))
				m.Raft.Backup.Own = true
			}
			all[2].Raft.Backup.Stored = &conclavepb.StoredBackup{}
			return all
		}, "last-snapshot", []string{"known to m3", "2h30m0s old"}},
		{"backups are made, and no snapshots saved", func(all []Member) []Member {
			for _, m := range all {
				m.Raft.UnsavedSeconds = 9 * 24 * 3600
				m.Raft.Backup = hourlyBackups(7)
			}
			return all
		}, "", nil},
		{"old feature level", func(all []Member) []Member {
			all[0].Levels.Level = 1
			all[1].Levels = nil
			all[2].Levels = nil
			return all
		}, "feature-level", []string{"level 1", "support 2", "conclave upgrade finish"}},
		{"one name", func(all []Member) []Member {
			for _, m := range all {
				m.Raft.Membership.Servers[2].Name = "m2"
			}
			return all
		}, "member-names", []string{"2 members are named m2", "--name"}},
		{"one-way firewall", func(all []Member) []Member {
			all[0].Raft.Peers[1].Outbound = false
			all[0].Raft.Peers[1].Error = "i/o timeout"
			return all
		}, "both-ways", []string{"m1 cannot reach m3 at http://10.0.0.3:2380", "): allow connections"}},
		{"DNS cache", func(all []Member) []Member {
			all[0].Raft.Peers[1].Outbound = false
			all[0].Raft.Peers[1].Error = "i/o timeout"
			for _, m := range all {
				m.Raft.Membership.Servers[2].PeerUrls = []string{"http://m3.example.com:2380"}
			}
			return all
		}, "both-ways", []string{"wait for DNS caches to expire; allow"}},
		{"an older program leads", func(all []Member) []Member { all[1].Raft.Leader = "3"; return all[1:2] }, "", nil},
		{"one never started", func(all []Member) []Member {
			for i := range all {
				all[i].Levels.Capable = 0
				all[i].Levels.Members = []*conclavepb.MemberLevel{{Id: 1, Name: "m1", Level: 2}, {Id: 3}}
			}
			return all
		}, "", nil},
		{"no quorum", func(all []Member) []Member {
			all[1].Raft.Leader = ""
			for _, p := range all[1].Raft.Peers {
				p.Inbound = false
				p.Outbound = false
			}
			return all[1:2]
		}, "leader", []string{"1 of 3 voters", "m1", "m3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			all := c.plant([]Member{member("1", "m1"), member("2", "m2"), member("3", "m3")})
			failed := map[string]string{}
			for _, r := range Run(t.Context(), Command, Patient{Members: func(context.Context) []Member { return all }}) {
				if r.State == Failed {
					failed[r.Check] = strings.Join(r.Problems, "\n")
				}
			}

			if c.check == "" != (len(failed) == 0) || len(failed) > 1 {
				t.Errorf("failed: %v", failed)
			}
			for _, w := range c.words {
				if !strings.Contains(failed[c.check], w) {
					t.Errorf("%s lacks %q: %v", c.check, w, failed)
				}
			}
		})
	}
}

// host is a fake host that reports its disk space.
type host struct {
	fakeHost
	spaces []Space
}

func (h host) Spaces() []Space { return h.spaces }

func TestSpace(t *testing.T) {
	for _, c := range []struct {
		space Space
		want  string
	}{
		{Space{Flag: "data-dir", Path: "/d", Free: 1 << 30}, ""},
		{Space{Flag: "data-dir", Path: "/d", Free: 5 << 20}, "--data-dir /d: 5.2 MB free"},
		{Space{Flag: "wal-dir", Path: "/w", Err: errors.New("permission denied")}, "--wal-dir /w: permission denied; specify"},
		{Space{Flag: "data-dir", Path: "/d", Err: syscall.EROFS}, "--data-dir /d: read-only file system; if the kernel log"},
	} {
		got := strings.Join(space(t.Context(), host{spaces: []Space{c.space}}).Problems, "\n")
		if !strings.HasPrefix(got, c.want) || c.want == "" != (got == "") {
			t.Errorf("%v: %q", c.space, got)
		}
	}
}

// A check that hangs on a disk does not delay the others, and the result names it.
func TestRun_hangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		never := make(chan struct{})
		t.Cleanup(func() { close(never) })
		all := []Check{
			{Name: "hangs", Readers: Command, Host: func(context.Context, Host) Finding { <-never; return Finding{} }},
			{Name: "good", Readers: Command, Host: func(context.Context, Host) Finding { return Finding{Note: "fine"} }},
			{Name: "member hangs", Readers: Command, Members: endpoints},
			{Name: "not read", Readers: Debug, Host: func(context.Context, Host) Finding { return Finding{} }},
		}

		got := run(t.Context(), 300*time.Millisecond, all, Command, Patient{Host: host{}, Members: func(context.Context) []Member { <-never; return []Member{member("1", "m1")} }})
		if len(got) != 3 || !strings.Contains(got[2].Problems[0], "a member is down") {
			t.Fatalf("%+v", got)
		}
		testhealth.Provoked(t, "check-timed-out", got[2].Conditions...)
		if got[0].State != Failed || !strings.Contains(got[0].Problems[0], "timed out after") || got[1].State != OK || got[1].Note != "fine" {
			t.Errorf("%+v", got)
		}
	})
}
