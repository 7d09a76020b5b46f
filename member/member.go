package member

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/member/corruption"
	"github.com/conclave-kv/conclave/member/defrag"
	"github.com/conclave-kv/conclave/member/lease"
	"github.com/conclave-kv/conclave/member/membership"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Config configures a Member.
type Config struct {
	// ID is this member's id, ClusterID its cluster's.
	ID, ClusterID uint64
	// Name and ClientURLs are published to the cluster at each start.
	Name       string
	ClientURLs []string
	// Conflicts returns RaftReport.Conflicts. It may be nil.
	Conflicts func() []*conclavepb.Conflict
	// Notices adds to RaftReport what does not work as configured. It may be nil.
	Notices func() []*conclavepb.Notice
	// Starts is mesh.Config.Starts.
	Starts string
	// RequestTimeout bounds how long a request may wait for its outcome.
	RequestTimeout time.Duration
	// MaxRequestBytes bounds one encoded request.
	MaxRequestBytes int
	// Memory is the budget for clients, shared with api.Options. Nil means one for this Member alone.
	Memory *budget.Budget
	// Quota is how many bytes of the state file may be in use before writes are
	// refused. Zero means 2 GiB, as in etcd; below zero there is none.
	Quota int64
	// Compaction is how much history a leader keeps.
	Compaction Compaction
	// CompactEarly lets a leader keep less if history nearly fills the quota. It then calls CompactedEarly,
	// which may be nil.
	CompactEarly   bool
	CompactedEarly func(revision int64)
	// A member removes compacted history in steps. CompactionSleep is the pause between
	// two steps, and CompactionBatch is how many revisions one step removes; 0 means 1000.
	// Without a pause, commits and writes remove the history along the way.
	CompactionSleep time.Duration
	CompactionBatch uint
	// StrictReconfig refuses membership changes that could cost the quorum;
	// MaxLearners bounds how many learners there may be.
	StrictReconfig bool
	MaxLearners    int
	// ReplaceDeadAfter is how long a voter must be unreachable before a learner replaces
	// it. Zero means never.
	ReplaceDeadAfter time.Duration
	// Autopilot makes this member keep the cluster at its target size while it leads; nil means off.
	Autopilot *autopilot.Options
	// Acted is called after each automatic change. None is made until Ready is closed. Both may be nil.
	Acted func(autopilot.Action)
	Ready <-chan struct{}
	// HealthInterval is how long a peer must have been connected to count as
	// healthy for StrictReconfig. Zero means 5 s, as in etcd.
	HealthInterval time.Duration
	// MemberID makes the id of a new member from its peer URLs. The salt gives it another
	// id than earlier members with the same URLs.
	MemberID func(peerURLs []string, salt string) uint64
	// SameURL reports whether two peer URLs mean the same address. Nil compares the texts.
	SameURL func(a, b string) bool
	// BeginChange is called on the leader before a membership change, and end after it. Unless ok, the change
	// fails with ErrAdopting. adds says that it adds a member. BeginChange may be nil.
	BeginChange func(adds bool) (end func(), ok bool)
	// BackgroundDefrag makes the member defragment its state file automatically, once
	// DefragFree bytes in it are free. Zero means 64 MiB.
	BackgroundDefrag bool
	DefragFree       int64
	// DefragAtStart makes the member defragment its state file at the start if at least
	// that many bytes in it are free. Zero means never.
	DefragAtStart int64
	// InitialCorruptCheck compares this member's data with that of the others before it
	// serves requests. CompactHashCheck compares what remains after each compaction, and
	// looks for a new one every CompactHashCheckTime (0: a minute). CorruptCheckTime is how
	// often all data is compared; 0 means never.
	InitialCorruptCheck, CompactHashCheck  bool
	CompactHashCheckTime, CorruptCheckTime time.Duration
	// Repairs allows and records repairs. Nil allows them, and stores nothing. ScrubInterval is the time
	// between scrubs; 0 means never. Each scrub calls ScrubFiles, if it is set.
	Repairs       *repairlog.History
	ScrubInterval time.Duration
	ScrubFiles    func() error
	// Remains is repair.Config.Remains.
	Remains func(ctx context.Context, id []byte) []byte
	// ElectionTimeout is raft's. The least TTL of a lease follows from it. Zero means 1 s.
	ElectionTimeout time.Duration
	// Passwords hashes and checks passwords. JWT signs and verifies tokens. If it is nil,
	// tokens are random, and the members remember each for TokenTTL after its last use (0:
	// 5 min).
	Passwords *token.Passwords
	JWT       *token.JWT
	TokenTTL  time.Duration
	// Caller identifies the client of a request. It must not block or allocate. Nil means the user in ctx, or
	// the member itself.
	Caller func(context.Context) shares.Caller
	// MinPassword is the least length of a new password, in bytes.
	MinPassword int
	// First has the users and roles that a new cluster begins with; nil means none. It must be the same on
	// all initial members.
	First *wanted.State
	// Level is the feature level that the member reports to the cluster. Zero means
	// fsm.NewestLevel. Tests set a higher one, and the same in the Machine.
	Level uint32
	// FirstBatch is the first batch id of this process. It is random, so that it is almost
	// certainly far from the ids of other members, and from those of this member before a
	// restart.
	FirstBatch uint64
	// Fatal ends the process. A goroutine of the Member calls it when the member cannot continue. It must not
	// block, and may be called more than once.
	Fatal    func(error)
	Log      zerolog.Logger
	Registry prometheus.Registerer
}

// defaultHealthInterval is etcd's.
const defaultHealthInterval = 5 * time.Second

// Member is one member of a cluster.
type Member struct {
	cfg            Config
	node           *raftstore.Node
	mesh           *raftstore.Mesh
	machine        *fsm.Machine
	proposer       *proposal.Proposer
	builders       shares.Semaphore // held while a potentially long response is built
	quickReads     quickReads
	committer      *committer
	deletions      *deletionGate
	lessor         *lease.Lessor
	renewals       renewalForwarder
	passwords      *token.Passwords
	passwordScan   emptyPasswordScan
	logins         *token.Logins
	throttle       *token.Throttle
	tokens         *usedTokens
	revisions      revisionNotifier
	space          *quotaMonitor
	backlogLimit   int64 // see maxBacklog
	defragmenter   *defrag.Defragmenter
	members        *membership.Manager
	checker        *corruption.Checker
	converter      *corruption.Converter
	repairer       *repair.Repairer
	scrubber       *repair.Scrubber
	metrics        *memberMetrics
	compactions    *compactions
	earlyCompactor *earlyCompactor
	sightings      sightings
	ctx            context.Context
	cancel         context.CancelFunc
	work           sync.WaitGroup

	snapshots      atomic.Int32              // being read
	lastSnapshotAt atomic.Pointer[time.Time] // when one was last read completely; &created if never
	created        time.Time
	readersUntil   atomic.Int64 // a time.Duration since created; see hasSerializableReaders
	backups        atomic.Pointer[func() *conclavepb.BackupReport]
	hashLock       chanMutex

	started   atomic.Bool // node is set
	installed atomic.Bool // a state came from the leader since the start

	// Zero, except in tests. See defrag.Config.
	diskFree     func(dir string) (int64, error)
	keepReplaced time.Duration

	mu        sync.Mutex
	published *fsm.View     // the view for which changed was last closed
	changed   chan struct{} // closed when ledger, discovery tokens, members, alarms or rights change
}

// New creates a Member on an opened Machine. Start begins its work.
func New(cfg Config, mesh *raftstore.Mesh, machine *fsm.Machine) *Member {
	cfg.HealthInterval = cmp.Or(cfg.HealthInterval, defaultHealthInterval)
	if cfg.SameURL == nil {
		cfg.SameURL = func(a, b string) bool { return a == b }
	}
	if cfg.Memory == nil {
		cfg.Memory = budget.ForProcess()
	}

	m := &Member{
		cfg:       cfg,
		mesh:      mesh,
		machine:   machine,
		published: machine.View(),
		changed:   make(chan struct{}),

		deletions:    newDeletionGate(),
		backlogLimit: budget.Scaled(maxBacklog),
		hashLock:     make(chanMutex, 1),
		builders:     shares.Semaphore{Seats: buildersPerProcessor * runtime.GOMAXPROCS(0)},
		sightings:    sightings{queue: make(chan sighting, maxSightings), seen: map[sighting]time.Time{}},

		passwords: cfg.Passwords,
		logins:    token.NewLogins(cfg.Passwords),
		throttle:  token.NewThrottle(),
		tokens:    newUsedTokens(),
	}

	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.created = time.Now()
	m.lastSnapshotAt.Store(&m.created)
	m.renewals.m = m
	m.renewals.timeout = cfg.RequestTimeout
	m.lessor = lease.New(leaseHost{m})
	m.proposer = newProposer(m)
	m.committer = newCommitter(m)
	m.space = newQuotaMonitor(m)

	m.metrics = newMemberMetrics(m)
	m.compactions = newCompactions(m)
	m.earlyCompactor = newEarlyCompactor(m)
	m.setUpRepairs()
	machine.Hub().Scale(budget.Scaled)
	machine.Hub().Pace(func() { m.cfg.Memory.AwaitRoom() })
	machine.SetSink(sink{m})
	return m
}

// Start begins to serve requests. The node must be the one that applies entries to the
// member's Machine.
func (m *Member) Start(node *raftstore.Node) {
	m.node = node
	m.proposer.Start(node)
	m.started.Store(true)
	m.members, m.checker, m.defragmenter = newMembershipManager(m), newChecker(m), newDefragmenter(m)

	m.mesh.Handle(kindForward, m.handleForward) // needs the node
	m.mesh.Handle(kindChange, m.handleChange)
	m.mesh.Handle(kindDefragTurn, m.handleDefragTurn)
	m.mesh.Handle(kindHashKV, m.handleHash)
	m.converter = newConverter(m)
	m.mesh.Handle(kindFingerprint, m.converter.Answer)
	m.mesh.Handle(kindLeaseRenew, m.handleLeaseRenew)
	m.mesh.Handle(kindLeaseTTL, m.handleLeaseTTL)
	m.mesh.Handle(kindConnected, m.handleConnected)
	m.mesh.Handle(kindStart, m.handleStart)

	m.startGoroutines()
}

// Stop answers waiting requests with ErrStopped, and returns when all goroutines of the
// Member have ended. Close the node before, so that nothing is applied meanwhile.
func (m *Member) Stop() {
	m.cancel()
	m.work.Wait()
}

// ID returns this member's id.
func (m *Member) ID() uint64 { return m.cfg.ID }

// Leader returns the id of the leader that this member knows, 0 if none.
func (m *Member) Leader() uint64 {
	lead, _ := m.node.Leadership()
	return lead.Leader
}

// View returns the newest state of this member.
func (m *Member) View() *fsm.View { return m.machine.View() }

// Changed returns a channel that is closed when the members, the alarms, the certificate
// ledger, the discovery tokens, the feature level, the cluster version, the users and roles,
// or the phase of following another cluster change. Call it before View, or a change in
// between is missed.
func (m *Member) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// LeaderChanged returns a channel that is closed when leadership changes.
func (m *Member) LeaderChanged() <-chan struct{} {
	_, changed := m.node.Leadership()
	return changed
}

// ProposeLedger replicates a command of the certificate ledger and waits until this member
// has applied it. If the ledger refuses the command, the error wraps ledger.ErrRejected.
func (m *Member) ProposeLedger(ctx context.Context, cmd []byte) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	return m.proposer.ProposeEncoded(ctx, fsm.KindLedger, cmd)
}

// proposeInternal proposes a request on behalf of this member, and waits up to the request timeout until it is
// applied. It returns ErrNotCapable if the feature level does not allow the kind.
func (m *Member) proposeInternal(ctx context.Context, kind fsm.Kind, msg proto.Message) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	_, err := m.proposer.Propose(ctx, fsm.ByMember, kind, msg)
	return err
}

// proposeInTerm proposes requests of this member as the leader, in one entry that is valid only in the given term. It
// returns when the entry is applied. Errors: those of raftstore.Node.Propose.
func (m *Member) proposeInTerm(ctx context.Context, term uint64, requests []proposal.Request) (err error) {
	entry := fsm.AppendHeader(nil, term, 0)
	for _, r := range requests {
		if entry, err = fsm.AppendRequest(entry, r.Kind, fsm.ByMember, r.Message); err != nil {
			return err
		}
	}
	return m.node.Propose(ctx, term, entry)
}

// OpenTerm makes the command that opens a leader's term.
func OpenTerm(self, term uint64) []byte {
	entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, term, 0), fsm.KindTermOpen, fsm.ByMember, &conclavepb.TermOpen{Member: self})
	if err != nil {
		panic(fmt.Sprintf("member: encode the opening of a term: %v", err))
	}
	return entry
}

// publishRetryDelay is the pause after publishSelf failed, unless the state or the leader changes
// first.
const publishRetryDelay = time.Second

// publishSelf publishes this member's name, client URLs and feature level to the cluster, until that is done.
func (m *Member) publishSelf() {
	m.repeatOnChange(func() (retryAfter time.Duration, done bool) {
		done, err := m.publishOnce()
		if err == nil || done {
			return 0, done
		}
		if m.ctx.Err() == nil && !m.node.Receiving() { // nothing is applied meanwhile
			m.cfg.Log.Warn().Err(err).Msg("failed to publish this member's attributes; retrying")
		}
		return publishRetryDelay, false
	})
}

// repeatOnChange calls do at once, and again after each change of the state or the leader. If
// do returns a time, repeatOnChange calls it again after that time at the latest. It ends when
// do reports that it is done, or the member stops.
func (m *Member) repeatOnChange(do func() (retryAfter time.Duration, done bool)) {
	for {
		changed := m.Changed()
		leaderChanged := m.LeaderChanged()
		retryAfter, done := do()
		if done {
			return
		}

		var retry <-chan time.Time
		if retryAfter > 0 {
			retry = time.After(retryAfter)
		}
		select {
		case <-m.ctx.Done():
			return
		case <-changed:
		case <-leaderChanged:
		case <-retry:
		}
	}
}

func (m *Member) publishOnce() (done bool, err error) {
	view := m.View()
	self, _ := view.Members.Get(m.cfg.ID)
	if self.Name != m.cfg.Name || !slices.Equal(self.ClientURLs, m.cfg.ClientURLs) || self.Level != m.level() {
		return false, m.proposeInternal(m.ctx, fsm.KindAttributes, m.attributes())
	}
	return isOpen(view), nil // until then, another member may vouch for this one
}

// attributes returns what this member publishes about itself.
func (m *Member) attributes() *conclavepb.Attributes {
	return &conclavepb.Attributes{Member: m.cfg.ID, Name: m.cfg.Name, ClientUrls: m.cfg.ClientURLs, Level: m.level()}
}

// Header returns a response header of this member with a revision.
func (m *Member) Header(revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: m.cfg.ClusterID,
		MemberId:  m.cfg.ID,
		Revision:  revision,
		RaftTerm:  m.node.Term(),
	}
}

// sink is the Member as its Machine sees it. The Machine calls it on the goroutine that
// applies entries.
type sink struct{ m *Member }

func (s sink) Wants(id uint64) bool { return s.m.proposer.Wants(id) }

func (s sink) Deliver(id, term uint64, results []fsm.Result) { s.m.proposer.Deliver(id, term, results) }

func (s sink) Opened(term uint64) {
	s.m.proposer.TermOpened(term)
	s.m.lessor.Wake()
}

func (s sink) LeasesChanged(changes []kv.LeaseChange) {
	s.m.metrics.leases.count(changes)
	s.m.lessor.Apply(changes)
}

func (s sink) Published(view *fsm.View) {
	s.m.revisions.notify()
	s.m.committer.kick()
	s.m.publish(view)
}

func (s sink) Installed(view *fsm.View) {
	s.m.installed.Store(true)
	s.m.proposer.Installed(view.Term)
	s.m.lessor.EndTerm() // its leases belong to the old state
	s.m.committer.notifyCommitted()
	s.m.revisions.notify()
	s.m.compactions.compacted() // it may have to prune
	s.m.committer.kick()
	s.m.publish(view)
}

// publish closes the channel of Changed if the new view has one of the changes that Changed
// lists.
func (m *Member) publish(view *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()

	old := m.published
	if old.KV.CompactRev() != view.KV.CompactRev() {
		m.compactions.compacted()
	}
	if old.Members != view.Members {
		m.logRejections(old.Members, view.Members)
	}
	if !old.Following.SamePhase(view.Following) {
		m.lessor.Wake()
	}

	clusterChanged := old.Members != view.Members || old.Alarms != view.Alarms || !old.Following.SamePhase(view.Following)
	versionChanged := old.Level != view.Level || old.ClusterVersion != view.ClusterVersion
	accessChanged := old.Ledger != view.Ledger || old.Auth.Revision() != view.Auth.Revision() || old.Auth.Enabled() != view.Auth.Enabled()
	if clusterChanged || versionChanged || accessChanged || old.Discovery != view.Discovery {
		close(m.changed)
		m.changed = make(chan struct{})
	}
	m.published = view
}

// contextError returns the member's error for the reason why ctx has ended.
func contextError(ctx context.Context) error { return proposal.ContextError(ctx) }

// timeoutError returns the error for a request that got no outcome in time. A removed member is about to stop.
func (m *Member) timeoutError() error {
	if m.ctx.Err() != nil || wait.IsClosed(m.node.Gone()) {
		return ErrStopped
	}
	if m.Leader() == 0 {
		return ErrTimeoutLeaderFail
	}
	return ErrTimeout
}
