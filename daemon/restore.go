package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/join"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// restorePollInterval is how often the status of the other hosts is polled.
	restorePollInterval = 250 * time.Millisecond
	// relistInterval is the time between listings while the hosts see different backups.
	relistInterval = time.Second
	// failureGracePeriod bounds how long a host that cannot restore keeps running, so that the others learn why.
	failureGracePeriod = 30 * time.Second
)

// restoreStatus returns the status that this host reports to its peers. The identity is fully
// initialized before the peer port accepts requests.
func (r *restorer) restoreStatus() restore.Status {
	id := r.host.Recorded()
	switch current := r.published.Load(); {
	case current != nil:
		return *current
	case id.Started:
		return restore.Status{Phase: restore.Member}
	case id.Restore.ByAgreement():
		agreed := *id.Restore.Agreed
		agreed.Phase = restore.Restored
		agreed.State = datadir.Origin(id.Instance)
		return agreed
	}
	return restore.Status{Phase: restore.Other, Reason: `it is starting, and was not told to restore; to include it, stop all hosts, and run "conclave restore" on each`}
}

// A restorer restores an empty host, for a request or --restore-from. The hosts poll each other's status, agree on one
// backup and on the newest of their old data, stage the result, and commit it once their state hashes match.
// restore.Decide chooses each step.
type restorer struct {
	host          *host.Host
	log           zerolog.Logger
	setWaitReason func(string) // reports what startup is waiting for
	memberLabel   func(id uint64) string
	background    func(func(context.Context))

	// published is the copy of the status that is served to peers. It is nil unless a restore is in progress.
	published  atomic.Pointer[restore.Status]
	status     restore.Status
	request    restore.Request
	requestErr error // from parsing the restore flags; reported only if a restore is needed
	plan       restore.Plan
	replayed   *restore.Result
	// survey is what this host's old data adds to replayed.
	survey datadir.Survey
	// servedAccess is the content of the file that status.Serves names.
	servedAccess atomic.Pointer[[]byte]
	client       *host.Client
	// peers are the statuses that the current step was decided on.
	peers []restore.Status
	// failedAt is when the phase became Failed.
	failedAt time.Time
}

// restoreBackup runs the restorer if the startup action is start.Restore.
func (a *attempt) restoreBackup(ctx context.Context) error {
	if a.step.Action != start.Restore {
		return nil
	}
	return a.restorer.run(ctx, a.candidate)
}

// run restores a backup together with the other hosts, and then returns errRestart.
func (r *restorer) run(ctx context.Context, candidate *join.Candidate) (err error) {
	plan := r.host.ID.Plan()
	// Connect under a different ID: running members would reject the one that this host had before it lost its data.
	plan.Self = ^plan.Self
	if r.client, err = r.host.Client(plan); err != nil {
		return err
	}
	defer r.client.Close()

	defer func() {
		if abortErr := r.host.Dir.AbortStaged(); abortErr != nil {
			err = errors.Join(err, abortErr)
		}
	}()

	r.status = *r.published.Load()
	r.request, r.requestErr = r.host.BackupRequest(ctx)
	if !r.request.Time.IsZero() {
		r.status.Time = r.request.Time.Unix()
	}

	// Each iteration publishes this host's status, polls the others, and executes one step.
	var loggedReason string
	for {
		r.published.Store(new(r.status))
		r.peers = r.fetchStatuses(ctx)
		next := restore.Decide(r.status, r.peers, r.host.Config.RestoreMajority)
		if ctx.Err() != nil {
			return ctx.Err()
		}

		next.Reason = r.withRequestAdvice(next.Reason)
		relisting := next.Action == restore.List && next.Reason != ""
		waiting := next.Action == restore.Wait || relisting
		r.setWaitReason(next.Reason)
		if waiting && next.Reason != loggedReason && r.status.Phase != restore.Failed {
			loggedReason = next.Reason
			r.log.Info().Str("missing", next.Reason).Msg("waiting for the other hosts to restore")
		}

		if err := r.execute(ctx, next, candidate); err != nil {
			return err
		}
	}
}

// execute executes one step. A non-nil error ends the restore: after a successful commit it wraps errRestart,
// which restarts the member from the restored data.
func (r *restorer) execute(ctx context.Context, next restore.Decision, candidate *join.Candidate) (err error) {
	switch next.Action {
	case restore.Wait:
		if r.status.Phase == restore.Failed && time.Since(r.failedAt) > failureGracePeriod {
			return fmt.Errorf("%s: %s", r.origin(), next.Reason)
		}
		wait.For(ctx, restorePollInterval)
	case restore.Join:
		r.log.Warn().Str("reason", next.Reason).Msg("not restoring, because a cluster exists")
		return fmt.Errorf("%s does not apply, because %s: %w", r.origin(), next.Reason, join.ErrClusterExists)
	case restore.Fail:
		return fmt.Errorf("%s: %s", r.origin(), next.Reason)
	case restore.Refuse:
		err = errors.New(next.Reason)
	case restore.Retime:
		r.status = r.status.WithoutState()
		r.status.Time = next.Time
		r.status.Offer = restore.Offer{}
		r.request.Time = time.Unix(next.Time, 0)
	case restore.List:
		err = r.selectBackup(ctx)
	case restore.Replay:
		err = r.replayBackup(ctx)
	case restore.Build:
		err = r.stageBackup(ctx, next.Old)
	case restore.Commit:
		if err := candidate.Confirm(ctx); err != nil {
			return err
		}
		if err := r.host.Dir.CommitStaged(); err != nil {
			return err
		}
		return fmt.Errorf("the data directory was restored; %w", errRestart)
	}

	// Keep running after a local failure, so that the other hosts can read its reason.
	if err != nil {
		r.failedAt = time.Now()
		r.status.Phase = restore.Failed
		r.status.Reason = err.Error()
	}
	return nil
}

// withRequestAdvice explains a reason that names restore flags to an operator who has set none.
func (r *restorer) withRequestAdvice(reason string) string {
	namesOnlyFlags := strings.Contains(reason, "--restore-") && !strings.Contains(reason, "conclave restore")
	if !r.host.Request.Waits() || !namesOnlyFlags {
		return reason
	}
	return reason + `. These flags come from "conclave restore": to change them or the snapshot file, stop all hosts, and run that command again on each, with the same flags`
}

// origin names what has asked for the restore.
func (r *restorer) origin() string {
	if r.host.Request.Waits() {
		return "the requested restore"
	}
	return "--restore-from"
}

// selectBackup selects a backup from the store, and proposes it unless it is older than the current proposal.
func (r *restorer) selectBackup(ctx context.Context) error {
	if r.requestErr != nil {
		return r.requestErr
	}
	listedBefore := r.status.Offer.Text != ""
	if listedBefore && !wait.For(ctx, relistInterval) {
		return ctx.Err()
	}

	plan, err := r.host.ChooseBackups(ctx, r.request)
	if err != nil {
		return err
	}
	if offer := plan.Offer(); offer != r.status.Offer && !offer.Older(r.status.Offer) {
		r.plan = plan
		r.status = r.status.WithoutState()
		r.status.Offer = offer
	}
	return nil
}

// replayBackup replays the selected backup in a staging directory, and compares this host's old data with it.
func (r *restorer) replayBackup(ctx context.Context) (err error) {
	r.status = r.status.WithoutState()
	r.published.Store(new(r.status))

	r.log.Info().Str("backup", r.status.Offer.Text).Msg("the hosts are empty and agree on a backup; restoring it")
	r.setWaitReason("this host is downloading and replaying the backup")
	if r.replayed, err = r.host.Dir.Replay(ctx, r.plan); err != nil {
		return r.host.WithKeyHint(err)
	}

	r.survey = r.host.Dir.Survey(r.replayed, r.host.Now(), r.log)
	r.servedAccess.Store(new(r.survey.AccessFile))
	r.status.Own = new(r.survey.OldData)
	return nil
}

// stageBackup completes the replayed backup with the hosts' old data, and records its state hash.
func (r *restorer) stageBackup(ctx context.Context, old restore.OldData) (err error) {
	var access []byte
	if old.Access.Exists() {
		if access, err = r.fetchAccess(ctx, old.Access); err != nil { // that host may be restarting
			r.setWaitReason(err.Error())
			r.log.Warn().Err(err).Msg("waiting for the other hosts to restore")
			wait.For(ctx, relistInterval)
			return nil
		}
	}

	r.status.Used = old
	id := r.host.ID
	id.Restore = &datadir.Restoration{Agreed: new(r.status)}
	staged, err := r.host.Dir.Stage(r.replayed, old, access, id, r.log)
	if err != nil {
		return err
	}

	facts, warnings := r.host.DescribeRestore(host.Restore{Result: *staged.Backup, Survey: r.survey})
	r.log.Info().Strs("summary", facts).Int64("revision", staged.Revision).Int("keys", staged.Keys).Msg("restored the backup")
	if staged.Warning != "" {
		warnings = append(warnings, staged.Warning)
	}
	for _, text := range warnings {
		r.log.Warn().Msg(text)
	}
	r.servedAccess.Store(&access)
	r.status.State = staged.Hash()
	return nil
}

// fetchStatuses returns the status of all other planned hosts.
func (r *restorer) fetchStatuses(ctx context.Context) []restore.Status {
	others := slices.DeleteFunc(slices.Clone(r.host.ID.Members), func(m bootstrap.Member) bool { return m.ID == r.host.ID.MemberID })
	statuses := make([]restore.Status, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			for _, u := range m.PeerURLs {
				statuses[i] = r.fetchStatus(ctx, u)
				statuses[i].URL = u
				if statuses[i].Phase != restore.Absent {
					break
				}
			}
			statuses[i].Host = m.Name + " at " + strings.Join(m.PeerURLs, ",")
		})
	}
	wg.Wait()
	return statuses
}

// fetchStatus returns the status of one host. Only a host that accepts no connections is reported as Absent.
func (r *restorer) fetchStatus(ctx context.Context, url string) (s restore.Status) {
	requestCtx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
	defer cancel()
	reply, err := r.client.Get(requestCtx, url, host.RestorePath)
	switch {
	case err != nil:
		probeCtx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
		defer cancel()
		if probeErr := r.host.Probe(probeCtx, url); probeErr != nil {
			return restore.Status{Phase: restore.Absent, Reason: probeErr.Error()}
		}
		return restore.Status{Phase: restore.Other, Reason: "it accepts connections, but the request failed: " + err.Error()}
	case reply.Code == http.StatusNotFound && reply.Header.Get(host.ClusterIDHeader) != "": // a member too old to have this endpoint
		return restore.Status{Phase: restore.Member}
	case reply.Code != http.StatusOK || json.Unmarshal(reply.Body, &s) != nil || s.Phase == restore.Absent:
		return restore.Status{Phase: restore.Other, Reason: "it responds with " + reply.Status}
	}
	return s
}
