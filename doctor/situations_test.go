package doctor

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A scene is a healthy cluster of three, which m1 leads, and the host of m1. A situation damages it.
type scene struct {
	fakeHost
	members []Member
	// m1, m2 and peer are shorthands: two reports, and the answer at the peer URL of m2.
	m1, m2 *pb.RaftReport
	peer   *Answer

	settingsErr, hostErr, commandErr error
	files                            []File
	space                            Space
	inherited                        []string
	hangs                            bool
}

func (s *scene) Settings() error                            { return s.settingsErr }
func (s *scene) Membership(context.Context) (string, error) { return "m1", s.hostErr }
func (s *scene) Schemes(context.Context) error              { return s.hostErr }
func (s *scene) Hosts(ctx context.Context) []error          { return s.Ports(ctx) }
func (s *scene) Files() []File                              { return s.files }
func (s *scene) Spaces() []Space                            { return []Space{s.space} }

func (s *scene) InheritedVariables(context.Context) ([]string, error) {
	return s.inherited, s.commandErr
}

func (s *scene) Directory(context.Context) error {
	if s.hangs {
		time.Sleep(time.Minute)
	}
	return s.hostErr
}

func (s *scene) Ports(context.Context) []error {
	if s.hostErr == nil {
		return nil
	}
	return []error{s.hostErr}
}

func newScene() *scene {
	s := &scene{members: reports(func([]Member) {}), space: Space{Flag: "data-dir", Path: "/nonexistent", Free: 1 << 30}}
	s.formed = true
	s.keys = Keys{
		SecretFile: "cluster.secret", HostKeyFile: "host.key",
		BuiltIn: true, HasCAs: true, ClusterHasSecret: true, SecretCurrent: true, Opens: true, HostKeyOpens: true,
	}

	for i, m := range s.members {
		r := m.Raft
		r.ClusterId = "c1"
		r.Incarnation = "i1"
		r.UnsavedSeconds = 60
		r.Memory = &pb.RaftMemory{Keys: 7, LimitBytes: 1e9}
		r.Integrity = &pb.IntegrityReport{Checksums: true, ScrubIntervalSeconds: 3600, ScrubbedSeconds: new(60.0)}
		m.Figures.Revision = 9
		m.Figures.Version = "0.5.0"
		s.members[i].At = r.Name
		s.answers = append(s.answers, Answer{Name: r.Name, URL: "https://" + r.Name + ":2380", Own: i == 0, Known: true})
	}

	s.m1 = s.members[0].Raft
	s.m2 = s.members[1].Raft
	s.peer = &s.answers[1]
	return s
}

// A situation changes a healthy scene.
type situation func(*scene)

var errPlanted = errors.New("planted fault")

func both(first, second situation) situation {
	return func(s *scene) {
		first(s)
		second(s)
	}
}

func everyReport(change func(*pb.RaftReport)) situation {
	return func(s *scene) {
		for _, r := range reportsOf(s.members) {
			change(r)
		}
	}
}

// down makes members unreachable. They are numbered from 1.
func down(state State, numbers ...int) situation {
	return func(s *scene) {
		for _, n := range numbers {
			s.members[n-1] = Member{At: s.members[n-1].At, Err: "connect: connection refused"}
			s.answers[n-1].State = state
			s.answers[n-1].Err = errPlanted
			s.answers[n-1].Known = false
			for _, r := range reportsOf(s.members) {
				for i, p := range r.Peers {
					if p.Id == fmt.Sprint(n) {
						r.Peers[i] = &pb.RaftPeer{Id: p.Id}
					}
				}
			}
		}
	}
}

func answering(state State, url string, err error) situation {
	return func(s *scene) { *s.peer = Answer{Name: "m2", URL: url, State: state, Err: err} }
}

func alarmed(alarm string) situation {
	return everyReport(func(r *pb.RaftReport) { r.Alarms = []string{alarm} })
}

func noticed(code string, fault bool) situation {
	return everyReport(func(r *pb.RaftReport) {
		r.Notices = append(r.Notices, &pb.Notice{Code: code, Message: "about " + code, Fault: fault})
	})
}

func targeting(size uint32) situation {
	return everyReport(func(r *pb.RaftReport) { r.Autopilot = &pb.AutopilotReport{Size: size} })
}

func inZones(zones ...string) situation {
	return func(s *scene) {
		for i, zone := range zones {
			s.members[i].Raft.Zone = zone
		}
	}
}

func onNodes(nodes ...string) situation {
	return func(s *scene) {
		for i, node := range nodes {
			s.members[i].Raft.KubernetesNode = node
		}
	}
}

func atLevels(levels *pb.UpgradeStatusResponse) situation {
	return func(s *scene) {
		for i := range s.members {
			s.members[i].Levels = levels
		}
	}
}

func backingUp(change func(*pb.BackupReport)) situation {
	return func(s *scene) {
		stored := &pb.StoredBackup{Name: "b", AgeSeconds: 60, ConfirmedSeconds: new(5.0)}
		s.m1.Backup = &pb.BackupReport{Own: true, EverySeconds: 3600, Newest: "b", Stored: stored}
		change(s.m1.Backup)
	}
}

func withIntegrity(r *pb.IntegrityReport) situation { return func(s *scene) { s.m2.Integrity = r } }

func inDays(n int) time.Time { return time.Now().UTC().AddDate(0, 0, n) }

func validFor(firstDay, lastDay int) situation {
	return func(s *scene) {
		d := certificate.Description{NotBefore: inDays(firstDay), NotAfter: inDays(lastDay), Overdue: true}
		s.files = []File{{Flag: "cert-file", Path: "m1.pem", Found: []certificate.Description{d}}}
		s.peer.Begins = d.NotBefore
		s.peer.Ends = d.NotAfter
		s.peer.Overdue = true
		s.members[1].Figures.CertificateEnds = d.NotAfter.Unix()
	}
}

func inheriting(err error) situation {
	return func(s *scene) {
		s.inherited = []string{"AWS_ACCESS_KEY_ID"}
		s.commandErr = err
	}
}

var situations = map[string]situation{
	"healthy": func(*scene) {},

	"follower stopped":   down(Closed, 3),
	"follower hangs":     down(Hangs, 3),
	"leader stopped":     down(Closed, 1),
	"isolated":           down(Silent, 2, 3),
	"all stopped":        down(Closed, 1, 2, 3),
	"all emptied":        both(down(Closed, 1, 2, 3), func(s *scene) { s.emptied = true }),
	"single one stopped": both(down(Closed, 1, 2, 3), func(s *scene) { s.answers = s.answers[:1] }),
	"never started":      both(down(Closed, 3), func(s *scene) { s.members[2].At = "" }),
	"no report":          func(s *scene) { s.members[2] = Member{At: "m3", NoReport: "denied"} },
	"two only connected": func(s *scene) { copy(s.members[1:], []Member{{At: "m2", Err: "x", Advised: true}, {At: "m3"}}) },
	"election":           everyReport(func(r *pb.RaftReport) { r.Leader = "" }),
	"one without leader": func(s *scene) { s.m2.Leader = "" },
	"old contact":        func(s *scene) { s.m2.ContactSeconds = 30 },
	"starting":           func(s *scene) { s.m2.Ready = false },
	"lagging":            func(s *scene) { s.m1.CommitIndex = 5000 },
	"two clusters":       func(s *scene) { s.m2.Incarnation = "i2" },
	"hidden member":      func(s *scene) { s.members[1].Hides = "m3" },
	"same name":          everyReport(func(r *pb.RaftReport) { r.Membership.Servers[2].Name = "m2" }),
	"conflict":           everyReport(func(r *pb.RaftReport) { r.Conflicts = []*pb.Conflict{{Cause: "copy", Message: "x"}} }),
	"one-way link":       func(s *scene) { s.m1.Peers[0] = &pb.RaftPeer{Id: "2", Error: "i/o timeout"} },
	"member clock":       func(s *scene) { s.m2.Peers = []*pb.RaftPeer{{Id: "1", ClockSkewSeconds: 60}} },

	"disk low":               func(s *scene) { s.m2.Disk.FreeBytes = 3 << 20 },
	"disk full":              func(s *scene) { s.m2.Disk.FreeBytes = 0 },
	"disk stalled":           func(s *scene) { s.m2.Disk.StuckSeconds = 4 },
	"two disks stalled":      func(s *scene) { s.m1.Disk.StuckSeconds, s.m2.Disk.StuckSeconds = 8, 8 },
	"disk below quota":       func(s *scene) { s.members[1].Figures.Quota = 2 << 30 },
	"database fills disk":    func(s *scene) { s.members[1].Figures = &pb.MemberFigures{Size: 9e8, InUse: 8e8, Quota: 2e9} },
	"near quota":             func(s *scene) { s.members[1].Figures.InUse = 1 << 28 },
	"NOSPACE":                alarmed("NOSPACE of member 2"),
	"NOSPACE of full disk":   both(alarmed("NOSPACE of member 2"), func(s *scene) { s.m2.Disk.FreeBytes = 1 }),
	"NOSPACE of stopped one": both(alarmed("NOSPACE of member 2"), down(Closed, 2)),
	"CORRUPT":                alarmed("CORRUPT of member 2"),
	"CORRUPT with autopilot": both(alarmed("CORRUPT of member 2"), targeting(3)),
	"CORRUPT of removed one": alarmed("CORRUPT of member 9"),
	"CORRUPT everywhere":     both(alarmed("CORRUPT of member 0"), everyReport(func(r *pb.RaftReport) { r.Corrupt = true })),
	"disk failing":           withIntegrity(&pb.IntegrityReport{DiskFailing: true, RecentRepairs: 10}),
	"damaged":                withIntegrity(&pb.IntegrityReport{DamagedValues: 2}),
	"damaged without repair": withIntegrity(&pb.IntegrityReport{DamagedValues: 2, RepairError: "repair is off"}),
	"lost values":            withIntegrity(&pb.IntegrityReport{LostValues: 1}),
	"lost history":           withIntegrity(&pb.IntegrityReport{LostValues: 1, LostEarlierValues: 1}),
	"scrub fails":            withIntegrity(&pb.IntegrityReport{ScrubError: "input/output error"}),
	"scrub overdue":          withIntegrity(&pb.IntegrityReport{ScrubIntervalSeconds: 1, RunningSeconds: 1e6}),
	"many keys":              func(s *scene) { s.m2.Memory.Keys = 3e6 },
	"large data":             everyReport(func(r *pb.RaftReport) { r.Memory.DataBytes = 7e8 }),
	"many large keys":        func(s *scene) { s.m2.Memory = &pb.RaftMemory{Keys: 3e6, DataBytes: 7e8, LimitBytes: 1e9} },
	"no database sizes": func(s *scene) {
		for _, m := range s.members {
			m.Figures.InUse = 0
		}
	},

	"never saved":        everyReport(func(r *pb.RaftReport) { r.NeverSaved = true }),
	"snapshot overdue":   everyReport(func(r *pb.RaftReport) { r.UnsavedSeconds = 2e5 }),
	"backup works":       backingUp(func(*pb.BackupReport) {}),
	"backup fails":       backingUp(func(b *pb.BackupReport) { b.Failure = "no bucket" }),
	"backup late":        backingUp(func(b *pb.BackupReport) { b.EverySeconds = 1 }),
	"backup lags":        backingUp(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Shipping: true, LagSeconds: 90} }),
	"backup not shipped": backingUp(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Failure: "denied"} }),
	"backup missing":     backingUp(func(b *pb.BackupReport) { b.Stored.Name = "" }),
	"backup conflict":    backingUp(func(b *pb.BackupReport) { b.Conflict = "another branch" }),
	"backup incomplete":  backingUp(func(b *pb.BackupReport) { b.Stored.Incomplete = true }),
	"backup damaged":     backingUp(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Damage: "bad checksum"} }),
	"backup retention":   backingUp(func(b *pb.BackupReport) { b.RetentionFailure = "denied" }),
	"backup unconfirmed": backingUp(func(b *pb.BackupReport) { b.Stored.ConfirmedSeconds = new(900.0) }),
	"backup on only one": backingUp(func(b *pb.BackupReport) { b.Own = false }),

	"upgrade":            atLevels(&pb.UpgradeStatusResponse{Level: 1, Capable: 2}),
	"level unreported":   atLevels(&pb.UpgradeStatusResponse{Level: 1, Members: []*pb.MemberLevel{{Id: 3, Name: "m3"}}}),
	"first level":        atLevels(&pb.UpgradeStatusResponse{Level: 1}),
	"level unknown":      both(atLevels(nil), func(s *scene) { s.members[0].NoLevels = "timeout" }),
	"autopilot":          targeting(3),
	"below target":       targeting(5),
	"no target":          targeting(0),
	"partial autopilot":  both(targeting(3), func(s *scene) { s.m2.Autopilot = nil }),
	"no secret":          both(targeting(3), everyReport(func(r *pb.RaftReport) { r.Autopilot.NoSecret = true })),
	"three zones":        inZones("a", "b", "c"),
	"two zones":          inZones("a", "b", "b"),
	"zone unknown":       inZones("a", "b"),
	"two nodes":          onNodes("a", "b", "b"),
	"follows":            everyReport(func(r *pb.RaftReport) { r.Follows = "a:1" }),
	"source lost":        both(everyReport(func(r *pb.RaftReport) { r.Follows = "a:1" }), everyReport(func(r *pb.RaftReport) { r.FollowError = "x" })),
	"evicted CA":         everyReport(func(r *pb.RaftReport) { r.Cas.EvictedGeneration = 1 }),
	"ownerless rule":     everyReport(func(r *pb.RaftReport) { *r.OwnerlessLoginRules = 1 }),
	"note":               noticed("auto-repair", false),
	"note of later kind": noticed("later", false),
	"fault":              noticed("peer-address", true),
	"adoption":           both(noticed("auto-repair", false), noticed("adoption", false)),
	"plaintext clients":  both(noticed("plaintext-clients", false), noticed("old-clients", false)),
	"anonymous clients":  noticed("anonymous-clients", false),
	"old client CA":      noticed("old-clients", false),

	"invalid settings":    func(s *scene) { s.settingsErr = errPlanted },
	"unknown peers":       func(s *scene) { s.peersErr = errPlanted },
	"broken host":         func(s *scene) { s.hostErr = errPlanted },
	"check hangs":         func(s *scene) { s.hangs = true },
	"no access":           func(s *scene) { s.space.Err = errPlanted },
	"host disk low":       func(s *scene) { s.space.Free = 1 },
	"rejected":            answering(Refuses, "https://m2", errPlanted),
	"plaintext peer":      answering(Scheme, "https://m2", nil),
	"TLS peer":            answering(Scheme, "http://m2", nil),
	"untrusted peer":      answering(Distrust, "https://m2", errPlanted),
	"foreign peer":        answering(Distrust, "https://m2", certificate.ErrForeign),
	"peer out of date":    answering(Distrust, "https://m2", certificate.ErrClock),
	"peer misnamed":       answering(Distrust, "https://m2", certificate.ErrWrongHolder),
	"one clock differs":   func(s *scene) { s.peer.Skew = time.Minute },
	"own clock differs":   both(func(s *scene) { s.peer.Skew = time.Minute }, func(s *scene) { s.answers[2].Skew = time.Minute }),
	"certificate early":   validFor(1, 90),
	"certificate overdue": validFor(-70, 20),
	"certificate expires": validFor(-90, 1),
	"certificate expired": validFor(-90, -1),
	"certificate ending":  func(s *scene) { s.members[0].Endings = []string{"a certificate expires soon"} },
	"certificate invalid": func(s *scene) { s.files = []File{{Err: errPlanted}} },
	"certificate name":    func(s *scene) { s.files = []File{{Flag: "cert-file", Path: "m1.pem", Lacks: []string{"m1"}}} },
	"secret stale":        func(s *scene) { s.keys.SecretCurrent = false },
	"secret forgotten":    both(func(s *scene) { s.keys.SecretCurrent = false }, func(s *scene) { s.keys.ClusterHasSecret = false }),
	"secret revived":      func(s *scene) { s.keys.Revived = true },
	"no key":              func(s *scene) { s.keys.Opens = false },
	"recovery key":        func(s *scene) { s.keys.RecoveryKeyFile = "recovery.key" },
	"command inherits":    inheriting(nil),
	"command fails":       inheriting(errPlanted),
	"command is slow":     inheriting(context.DeadlineExceeded),
}

// play returns what doctor and status report in a situation.
func play(t *testing.T, change situation) (results []Result, status *pb.ClusterStatus) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		s := newScene()
		change(s)
		results = Run(t.Context(), Command, Patient{Host: s, Members: func(context.Context) []Member { return s.members }})

		overview := &pb.OverviewResponse{ClusterName: "prod", Findings: Findings(t.Context(), s.members)}
		for i, m := range s.members {
			member := &pb.OverviewMember{Id: fmt.Sprint(i + 1), Name: m.At, Error: m.Err, Raft: m.Raft, Figures: m.Figures}
			overview.Members = append(overview.Members, member)
		}
		status = Summarize(Observation{Overview: overview, Now: now})

		time.Sleep(time.Hour) // for a check that hangs
	})
	return results, status
}
