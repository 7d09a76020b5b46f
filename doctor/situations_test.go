package doctor

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A fixture is a healthy cluster of three, which m1 leads, and the host of m1. A situation damages it.
type fixture struct {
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

func (s *fixture) Settings() error                            { return s.settingsErr }
func (s *fixture) Membership(context.Context) (string, error) { return "m1", s.hostErr }
func (s *fixture) Schemes(context.Context) error              { return s.hostErr }
func (s *fixture) Hosts(ctx context.Context) []error          { return s.Ports(ctx) }
func (s *fixture) Files() []File                              { return s.files }
func (s *fixture) Spaces() []Space                            { return []Space{s.space} }

func (s *fixture) InheritedVariables(context.Context) ([]string, error) {
	return s.inherited, s.commandErr
}

func (s *fixture) Directory(context.Context) error {
	if s.hangs {
		time.Sleep(time.Minute)
	}
	return s.hostErr
}

func (s *fixture) Ports(context.Context) []error {
	if s.hostErr == nil {
		return nil
	}
	return []error{s.hostErr}
}

func newFixture() *fixture {
	s := &fixture{members: reports(func([]Member) {}), space: Space{Flag: "data-dir", Path: "/nonexistent", Free: 1 << 30}}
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

// A scenario changes a healthy scene.
type scenario func(*fixture)

var errInjected = errors.New("planted fault")

func both(first, second scenario) scenario {
	return func(s *fixture) {
		first(s)
		second(s)
	}
}

func everyReport(change func(*pb.RaftReport)) scenario {
	return func(s *fixture) {
		for _, r := range reportsOf(s.members) {
			change(r)
		}
	}
}

// down makes members unreachable. They are numbered from 1.
func down(state State, numbers ...int) scenario {
	return func(s *fixture) {
		for _, n := range numbers {
			s.members[n-1] = Member{At: s.members[n-1].At, Err: "connect: connection refused"}
			s.answers[n-1].State = state
			s.answers[n-1].Err = errInjected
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

func withPeerState(state State, url string, err error) scenario {
	return func(s *fixture) { *s.peer = Answer{Name: "m2", URL: url, State: state, Err: err} }
}

func withAlarm(alarm string) scenario {
	return everyReport(func(r *pb.RaftReport) { r.Alarms = []string{alarm} })
}

func withNotice(code string, fault bool) scenario {
	return everyReport(func(r *pb.RaftReport) { r.Notices = append(r.Notices, noticeOf(code, "about "+code, fault)) })
}

// noticeOf returns a notice without remedies. Unless it is a fault, it is a note or a failure, as its kind declares.
func noticeOf(code, message string, fault bool) *pb.Notice {
	c := health.Condition{Code: problem.Code(code), Severity: health.Note, Message: message}
	switch {
	case fault:
		c.Severity = health.Degraded
	case c.Kind().Severity == health.Failure:
		c.Severity = health.Failure
	}
	return c.Notice()
}

func withTargetSize(size uint32) scenario {
	return everyReport(func(r *pb.RaftReport) { r.Autopilot = &pb.AutopilotReport{Size: size} })
}

func inZones(zones ...string) scenario {
	return func(s *fixture) {
		for i, zone := range zones {
			s.members[i].Raft.Zone = zone
		}
	}
}

func onNodes(nodes ...string) scenario {
	return func(s *fixture) {
		for i, node := range nodes {
			s.members[i].Raft.KubernetesNode = node
		}
	}
}

func atLevels(levels *pb.UpgradeStatusResponse) scenario {
	return func(s *fixture) {
		for i := range s.members {
			s.members[i].Levels = levels
		}
	}
}

func withBackup(change func(*pb.BackupReport)) scenario {
	return func(s *fixture) {
		stored := &pb.StoredBackup{Name: "b", AgeSeconds: 60, ConfirmedSeconds: new(5.0)}
		s.m1.Backup = &pb.BackupReport{Own: true, EverySeconds: 3600, Newest: "b", Stored: stored}
		change(s.m1.Backup)
	}
}

func withIntegrity(r *pb.IntegrityReport) scenario { return func(s *fixture) { s.m2.Integrity = r } }

func inDays(n int) time.Time { return time.Now().UTC().AddDate(0, 0, n) }

func validFor(firstDay, lastDay int) scenario {
	return func(s *fixture) {
		d := certificate.Description{NotBefore: inDays(firstDay), NotAfter: inDays(lastDay), Overdue: true}
		s.files = []File{{Flag: "cert-file", Path: "m1.pem", Found: []certificate.Description{d}}}
		s.peer.Begins = d.NotBefore
		s.peer.Ends = d.NotAfter
		s.peer.Overdue = true
		s.members[1].Figures.CertificateEnds = d.NotAfter.Unix()
	}
}

func withInheritedEnv(err error) scenario {
	return func(s *fixture) {
		s.inherited = []string{"AWS_ACCESS_KEY_ID"}
		s.commandErr = err
	}
}

var scenarios = map[string]scenario{
	"healthy": func(*fixture) {},

	"follower stopped":   down(Closed, 3),
	"follower hangs":     down(Hangs, 3),
	"leader stopped":     down(Closed, 1),
	"isolated":           down(Silent, 2, 3),
	"all stopped":        down(Closed, 1, 2, 3),
	"all emptied":        both(down(Closed, 1, 2, 3), func(s *fixture) { s.emptied = true }),
	"single one stopped": both(down(Closed, 1, 2, 3), func(s *fixture) { s.answers = s.answers[:1] }),
	"never started":      both(down(Closed, 3), func(s *fixture) { s.members[2].At = "" }),
	"no report":          func(s *fixture) { s.members[2] = Member{At: "m3", NoReport: "denied"} },
	"two only connected": func(s *fixture) { copy(s.members[1:], []Member{{At: "m2", Err: "x", Advised: true}, {At: "m3"}}) },
	"election":           everyReport(func(r *pb.RaftReport) { r.Leader = "" }),
	"one without leader": func(s *fixture) { s.m2.Leader = "" },
	"old contact":        func(s *fixture) { s.m2.ContactSeconds = 30 },
	"starting":           func(s *fixture) { s.m2.Ready = false },
	"lagging":            func(s *fixture) { s.m1.CommitIndex = 5000 },
	"two clusters":       func(s *fixture) { s.m2.Incarnation = "i2" },
	"hidden member":      func(s *fixture) { s.members[1].Hides = "m3" },
	"same name":          everyReport(func(r *pb.RaftReport) { r.Membership.Servers[2].Name = "m2" }),
	"conflict":           everyReport(func(r *pb.RaftReport) { r.Conflicts = []*pb.Conflict{{Cause: "copy", Message: "x"}} }),
	"one-way link":       func(s *fixture) { s.m1.Peers[0] = &pb.RaftPeer{Id: "2", Error: "i/o timeout"} },
	"member clock":       func(s *fixture) { s.m2.Peers = []*pb.RaftPeer{{Id: "1", ClockSkewSeconds: 60}} },

	"disk low":               func(s *fixture) { s.m2.Disk.FreeBytes = 3 << 20 },
	"disk full":              func(s *fixture) { s.m2.Disk.FreeBytes = 0 },
	"disk stalled":           func(s *fixture) { s.m2.Disk.StuckSeconds = 4 },
	"two disks stalled":      func(s *fixture) { s.m1.Disk.StuckSeconds, s.m2.Disk.StuckSeconds = 8, 8 },
	"disk below quota":       func(s *fixture) { s.members[1].Figures.Quota = 2 << 30 },
	"database fills disk":    func(s *fixture) { s.members[1].Figures = &pb.MemberFigures{Size: 9e8, InUse: 8e8, Quota: 2e9} },
	"near quota":             func(s *fixture) { s.members[1].Figures.InUse = 1 << 28 },
	"NOSPACE":                withAlarm("NOSPACE of member 2"),
	"NOSPACE of full disk":   both(withAlarm("NOSPACE of member 2"), func(s *fixture) { s.m2.Disk.FreeBytes = 1 }),
	"NOSPACE of stopped one": both(withAlarm("NOSPACE of member 2"), down(Closed, 2)),
	"CORRUPT":                withAlarm("CORRUPT of member 2"),
	"CORRUPT with autopilot": both(withAlarm("CORRUPT of member 2"), withTargetSize(3)),
	"CORRUPT of removed one": withAlarm("CORRUPT of member 9"),
	"CORRUPT everywhere":     both(withAlarm("CORRUPT of member 0"), everyReport(func(r *pb.RaftReport) { r.Corrupt = true })),
	"disk failing":           withIntegrity(&pb.IntegrityReport{DiskFailing: true, RecentRepairs: 10}),
	"damaged":                withIntegrity(&pb.IntegrityReport{DamagedValues: 2}),
	"damaged without repair": withIntegrity(&pb.IntegrityReport{DamagedValues: 2, RepairError: "repair is off"}),
	"lost values":            withIntegrity(&pb.IntegrityReport{LostValues: 1}),
	"lost history":           withIntegrity(&pb.IntegrityReport{LostValues: 1, LostEarlierValues: 1}),
	"scrub fails":            withIntegrity(&pb.IntegrityReport{ScrubError: "input/output error"}),
	"scrub overdue":          withIntegrity(&pb.IntegrityReport{ScrubIntervalSeconds: 1, RunningSeconds: 1e6}),
	"many keys":              func(s *fixture) { s.m2.Memory.Keys = 3e6 },
	"large data":             everyReport(func(r *pb.RaftReport) { r.Memory.DataBytes = 7e8 }),
	"many large keys":        func(s *fixture) { s.m2.Memory = &pb.RaftMemory{Keys: 3e6, DataBytes: 7e8, LimitBytes: 1e9} },
	"no database sizes": func(s *fixture) {
		for _, m := range s.members {
			m.Figures.InUse = 0
		}
	},

	"never saved":        everyReport(func(r *pb.RaftReport) { r.NeverSaved = true }),
	"snapshot overdue":   everyReport(func(r *pb.RaftReport) { r.UnsavedSeconds = 2e5 }),
	"backup works":       withBackup(func(*pb.BackupReport) {}),
	"backup fails":       withBackup(func(b *pb.BackupReport) { b.Failure = "no bucket" }),
	"backup late":        withBackup(func(b *pb.BackupReport) { b.EverySeconds = 1 }),
	"backup lags":        withBackup(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Shipping: true, LagSeconds: 90} }),
	"backup not shipped": withBackup(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Failure: "denied"} }),
	"backup missing":     withBackup(func(b *pb.BackupReport) { b.Stored.Name = "" }),
	"backup conflict":    withBackup(func(b *pb.BackupReport) { b.Conflict = "another branch" }),
	"backup incomplete":  withBackup(func(b *pb.BackupReport) { b.Stored.Incomplete = true }),
	"backup damaged":     withBackup(func(b *pb.BackupReport) { b.Continuous = &pb.ContinuousReport{Damage: "bad checksum"} }),
	"backup retention":   withBackup(func(b *pb.BackupReport) { b.RetentionFailure = "denied" }),
	"backup unconfirmed": withBackup(func(b *pb.BackupReport) { b.Stored.ConfirmedSeconds = new(900.0) }),
	"backup on only one": withBackup(func(b *pb.BackupReport) { b.Own = false }),

	"upgrade":            atLevels(&pb.UpgradeStatusResponse{Level: 1, Capable: 2}),
	"level unknown":      both(atLevels(nil), func(s *fixture) { s.members[0].NoLevels = "timeout" }),
	"autopilot":          withTargetSize(3),
	"below target":       withTargetSize(5),
	"no target":          withTargetSize(0),
	"partial autopilot":  both(withTargetSize(3), func(s *fixture) { s.m2.Autopilot = nil }),
	"no secret":          both(withTargetSize(3), everyReport(func(r *pb.RaftReport) { r.Autopilot.NoSecret = true })),
	"three zones":        inZones("a", "b", "c"),
	"two zones":          inZones("a", "b", "b"),
	"zone unknown":       inZones("a", "b"),
	"two nodes":          onNodes("a", "b", "b"),
	"follows":            everyReport(func(r *pb.RaftReport) { r.Follows = "a:1" }),
	"source lost":        both(everyReport(func(r *pb.RaftReport) { r.Follows = "a:1" }), everyReport(func(r *pb.RaftReport) { r.FollowError = "x" })),
	"evicted CA":         everyReport(func(r *pb.RaftReport) { r.Cas.EvictedGeneration = 1 }),
	"ownerless rule":     everyReport(func(r *pb.RaftReport) { *r.OwnerlessLoginRules = 1 }),
	"note":               withNotice("auto-repair", false),
	"note of later kind": withNotice("later", false),
	"fault":              withNotice("peer-address", true),
	"adoption":           both(withNotice("auto-repair", false), withNotice("adoption", false)),
	"plaintext clients":  both(withNotice("plaintext-clients", false), withNotice("old-clients", false)),
	"anonymous clients":  withNotice("anonymous-clients", false),
	"old client CA":      withNotice("old-clients", false),

	"invalid settings":    func(s *fixture) { s.settingsErr = errInjected },
	"unknown peers":       func(s *fixture) { s.peersErr = errInjected },
	"broken host":         func(s *fixture) { s.hostErr = errInjected },
	"check hangs":         func(s *fixture) { s.hangs = true },
	"no access":           func(s *fixture) { s.space.Err = errInjected },
	"host disk low":       func(s *fixture) { s.space.Free = 1 },
	"rejected":            withPeerState(Refuses, "https://m2", errInjected),
	"plaintext peer":      withPeerState(Scheme, "https://m2", nil),
	"TLS peer":            withPeerState(Scheme, "http://m2", nil),
	"untrusted peer":      withPeerState(Distrust, "https://m2", errInjected),
	"foreign peer":        withPeerState(Distrust, "https://m2", certificate.ErrForeign),
	"peer out of date":    withPeerState(Distrust, "https://m2", certificate.ErrClock),
	"peer misnamed":       withPeerState(Distrust, "https://m2", certificate.ErrWrongHolder),
	"one clock differs":   func(s *fixture) { s.peer.Skew = time.Minute },
	"own clock differs":   both(func(s *fixture) { s.peer.Skew = time.Minute }, func(s *fixture) { s.answers[2].Skew = time.Minute }),
	"certificate early":   validFor(1, 90),
	"certificate overdue": validFor(-70, 20),
	"certificate expires": validFor(-90, 1),
	"certificate expired": validFor(-90, -1),
	"certificate ending":  func(s *fixture) { s.members[0].Endings = []string{"a certificate expires soon"} },
	"certificate invalid": func(s *fixture) { s.files = []File{{Err: errInjected}} },
	"certificate name":    func(s *fixture) { s.files = []File{{Flag: "cert-file", Path: "m1.pem", Lacks: []string{"m1"}}} },
	"secret stale":        func(s *fixture) { s.keys.SecretCurrent = false },
	"secret forgotten":    both(func(s *fixture) { s.keys.SecretCurrent = false }, func(s *fixture) { s.keys.ClusterHasSecret = false }),
	"secret revived":      func(s *fixture) { s.keys.Revived = true },
	"no key":              func(s *fixture) { s.keys.Opens = false },
	"recovery key":        func(s *fixture) { s.keys.RecoveryKeyFile = "recovery.key" },
	"command inherits":    withInheritedEnv(nil),
	"command fails":       withInheritedEnv(errInjected),
	"command is slow":     withInheritedEnv(context.DeadlineExceeded),
}

// runScenario returns what doctor and status report in a situation.
func runScenario(t *testing.T, change scenario) (results []Result, status *pb.ClusterStatus) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		s := newFixture()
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
