package fsm

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Configure applies a committed membership.
func (m *Machine) Configure(index, term uint64, conf *conclavepb.Configuration) {
	m.beginApply()
	if m.Halted() != nil {
		return
	}
	m.at = position{index: index, term: term, confIndex: index, conf: conf}
	m.members = m.members.configure(index, conf)
	m.changed.members = m.members
}

// Command applies one committed entry, which the leader appended at a time in nanoseconds since 1970. The
// caller must not change data afterwards, because the Machine may keep parts of it.
func (m *Machine) Command(index, term uint64, appended int64, data []byte) {
	m.endLargeBatch()
	m.beginApply()
	if m.Halted() != nil {
		return
	}
	defer m.recoverHalt()

	m.at.index, m.at.term = index, term
	m.applyLosses(index)
	e, err := decodeEntry(data)
	if err != nil {
		m.fatal(index, err)
	}

	wantResults := m.sink.Wants(e.batch)
	if e.term != term { // all members skip an entry that was proposed for another term
		if wantResults {
			m.deliveries = append(m.deliveries, delivery{batch: e.batch, term: e.term, skipped: true})
		}
		return
	}

	first := len(m.results)
	timed := m.recordsTimes()
	_, revBefore := m.revisions()
	for {
		tasks := m.nextTasks(index, &e)
		if len(tasks) == 0 {
			break
		}
		for i := range tasks {
			result := m.apply(index, &tasks[i], wantResults)
			m.stats.countRequest(tasks[i].kind, result.Err)
			if wantResults {
				m.results = append(m.results, result)
			}
		}
		clear(tasks) // requests may be large
	}

	m.recordTime(timed, revBefore, appended/1e9)
	if wantResults {
		m.deliveries = append(m.deliveries, delivery{batch: e.batch, term: e.term, first: first, end: len(m.results)})
	}
	if m.changed.mark != nil {
		m.Publish()
	}
}

const unsupportedRequest = "log entry contains a request that this version does not support"

// apply applies one request. It dispatches on the kind of the request.
func (m *Machine) apply(index uint64, t *task, wantResults bool) Result {
	req := &t.request
	if err := m.checkFollowing(req.kind); err != nil {
		return Result{Err: err}
	}

	switch req.kind {
	case KindPut, KindDeleteRange, KindTxn, KindCompact:
		return m.applyKeyRequest(index, t, wantResults)
	case KindLeaseGrant, KindLeaseRevoke, KindLeaseClock, KindLeaseExpire:
		return m.applyLeases(index, req)
	case KindTermOpen:
		m.openedTerm = m.at.term
	case KindAttributes:
		var a conclavepb.Attributes
		m.decode(index, req.body, &a)
		return m.applyAttributes(&a)
	case KindClusterVersion:
		var v conclavepb.ClusterVersion
		m.decode(index, req.body, &v)
		m.clusterVersion = v.Version
		m.changed.clusterVersion = v.Version
	case KindClusterSize:
		m.applySize(index, req.body)
	case KindRejoin:
		m.applyRejoin(index, req.body)
	case KindCopy:
		m.applyCopy(index, req.body)
	case KindBranch:
		m.applyBranch(index, req.body)
	case KindFeatureLevel:
		return m.applyLevel(index, req.body)
	case KindLost:
		return m.applyLost(index, req.body)
	case KindCompare:
		return m.applyCompare(index)
	case KindAuditAnchor:
		return m.applyAnchor(index, req.body)
	case KindFollow:
		return m.applyFollow(index, req.body)
	case KindDowngrade:
		return m.applyDowngrade(index, req)
	case KindAlarm, KindOwnAlarm:
		return m.applyAlarm(index, req)
	case KindTokenIssue, KindTokenRenew:
		return m.applyToken(index, req)
	case KindLedger, KindTrust:
		m.changed.otherBytes += len(req.body)
		m.ledger.SetLevel(m.level)
		_, err := m.ledger.Apply(req.body)
		if err != nil && !errors.Is(err, ledger.ErrRejected) {
			m.fatal(index, err)
		}
		return Result{Err: err}
	case KindDiscovery:
		m.changed.otherBytes += len(req.body)
		err := m.discovery.Apply(req.body)
		if errors.Is(err, registry.ErrUnknownCommand) {
			m.fatal(index, err)
		}
		return Result{Err: err}
	default:
		if op, ok := authOps[req.kind]; ok {
			return op(m, index, req)
		}
		m.log.Panic().Uint64("index", index).Uint8("kind", uint8(req.kind)).Msg(unsupportedRequest)
	}
	return Result{}
}

// beginBatch begins a batch of changes to keys and leases, unless one has begun.
func (m *Machine) beginBatch() {
	if m.batch == nil {
		m.batch = m.file.Load().keys.NewBatch()
	}
	if !m.rules().noWatchResume { // at any time, because a repair may have dropped the summary
		m.batch.EnableResume()
	}
}

// decode decodes the body of a request. A member of this cluster encoded it, so an error stops
// the process.
func (m *Machine) decode(index uint64, body []byte, msg proto.Message) {
	if err := proto.Unmarshal(body, msg); err != nil {
		m.fatal(index, err)
	}
}

// fatal does not return. All members must apply the same entries, so none may skip it. Damage in this
// member's file halts the Machine, and any other error stops the process.
func (m *Machine) fatal(index uint64, err error) {
	if errors.Is(err, kv.ErrCorrupt) {
		panic(&HaltError{Index: index, Err: err}) // see recoverHalt
	}
	m.log.Panic().Err(err).Uint64("index", index).Msg("log entry cannot be applied")
}
