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

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/backup/restore"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/internal/host/join"
	"github.com/conclave-kv/conclave/internal/host/start"
)

const (
	// restorePoll is how often the status of the other hosts is polled.
	restorePoll = 250 * time.Millisecond
	// relistPause is the time between listings while the hosts see different backups.
	relistPause = time.Second
	// failureNotice bounds how long a host that cannot restore keeps running, so that the others learn why.
	failureNotice = 30 * time.Second
)

// restoreStatus returns the status that this host reports to its peers. The identity is fully
// initialized before the peer port accepts requests.
func (r *restorer) restoreStatus() restore.Status {
	id := r.host.Recorded()
	switch current := r.restoring.Load(); {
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
	return restore.Status{Phase: restore.Other, Reason: "it is starting, and does not restore with --restore-from"}
}

// A restorer restores an empty host from --restore-from. The hosts poll each other's status, agree on one
// backup, stage it, and commit it once their state hashes match. restore.Decide chooses each step.
type restorer struct {
	host        *host.Host
	log         zerolog.Logger
	missing     func(string) // reports what startup is waiting for
	memberLabel func(id uint64) string
	background  func(func(context.Context))

	// restoring is the copy of the status that is served to peers. It is nil unless a restore is in progress.
	restoring atomic.Pointer[restore.Status]
	self      restore.Status
	request   restore.Request
	invalid   error // from parsing the restore flags; reported only if a restore is needed
	plan      restore.Plan
	built     datadir.Restored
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

// run restores a backup together with the other hosts, and then returns errAgain.
func (r *restorer) run(ctx context.Context, candidate *join.Candidate) (err error) {
	plan := r.host.ID.Plan()
	// Connect under a different ID: running members would reject the one that this host had before it lost its data.
	plan.Self = ^plan.Self
	client, err := r.host.Client(plan)
	if err != nil {
		return err
	}
	defer client.Close()

	defer func() {
		if abortErr := r.host.Dir.AbortStaged(); abortErr != nil {
			err = errors.Join(err, abortErr)
		}
	}()

	r.self = *r.restoring.Load()
	r.request, r.invalid = restoreRequest(r.host)
	if !r.request.Time.IsZero() {
		r.self.Time = r.request.Time.Unix()
	}

	// Each iteration publishes this host's status, polls the others, and executes one step.
	var loggedReason string
	for {
		r.restoring.Store(new(r.self))
		branchSelected := r.host.Config.RestoreIncarnation != ""
		next := restore.Decide(r.self, r.askHosts(ctx, client), branchSelected)
		if ctx.Err() != nil {
			return ctx.Err()
		}

		relisting := next.Action == restore.List && next.Reason != ""
		waiting := next.Action == restore.Wait || relisting
		r.missing(next.Reason)
		if waiting && next.Reason != loggedReason && r.self.Phase != restore.Failed {
			loggedReason = next.Reason
			r.log.Info().Str("missing", next.Reason).Msg("waiting for the other hosts to restore")
		}

		if err := r.act(ctx, next, candidate); err != nil {
			return err
		}
	}
}

// act executes one step. A non-nil error ends the restore: after a successful commit it wraps errAgain,
// which restarts the member from the restored data.
func (r *restorer) act(ctx context.Context, next restore.Decision, candidate *join.Candidate) (err error) {
	switch next.Action {
	case restore.Wait:
		if r.self.Phase == restore.Failed && time.Since(r.failedAt) > failureNotice {
			return fmt.Errorf("--restore-from: %s", r.self.Reason)
		}
		wait.For(ctx, restorePoll)
	case restore.Join:
		r.log.Warn().Str("reason", next.Reason).Msg("not restoring; joining the existing cluster instead")
		return fmt.Errorf("--restore-from does not apply, because %s: %w", next.Reason, join.ErrClusterExists)
	case restore.Fail:
		return fmt.Errorf("--restore-from: %s", next.Reason)
	case restore.Refuse:
		err = errors.New(next.Reason)
	case restore.Retime:
		r.self.Time = next.Time
		r.self.Offer = restore.Offer{}
		r.self.State = ""
		r.request.Time = time.Unix(next.Time, 0)
	case restore.List:
		err = r.list(ctx)
	case restore.Build:
		err = r.build(ctx)
	case restore.Commit:
		if err := candidate.Confirm(ctx); err != nil {
			return err
		}
		if err := r.host.Dir.CommitStaged(); err != nil {
			return err
		}
		return fmt.Errorf("the data directory was restored; %w", errAgain)
	}

	// Keep running after a local failure, so that the other hosts can read its reason.
	if err != nil {
		r.failedAt = time.Now()
		r.self.Phase = restore.Failed
		r.self.Reason = err.Error()
	}
	return nil
}

// list selects a backup from the store, and proposes it unless it is older than the current proposal.
func (r *restorer) list(ctx context.Context) error {
	if r.invalid != nil {
		return r.invalid
	}
	listedBefore := r.self.Offer.Text != ""
	if listedBefore && !wait.For(ctx, relistPause) {
		return ctx.Err()
	}

	plan, err := restore.Choose(ctx, r.request)
	if err != nil {
		return adviseKey(err)
	}
	if offer := plan.Offer(); offer != r.self.Offer && !offer.Older(r.self.Offer) {
		r.plan = plan
		r.self.Offer = offer
		r.self.State = ""
	}
	return nil
}

// build restores the selected backup into a staging directory, and records its state hash.
func (r *restorer) build(ctx context.Context) (err error) {
	r.log.Info().Str("backup", r.self.Offer.Text).Msg("the hosts are empty and agree on a backup; restoring it")
	r.missing("this host is downloading and replaying the backup")
	id := r.host.ID
	id.Restore = &datadir.Restoration{Agreed: new(r.self)}
	if r.built, err = r.host.Dir.Stage(ctx, r.plan, id, r.log); err != nil {
		return adviseKey(err)
	}

	facts, warnings := r.built.Backup.Describe(time.Local)
	r.log.Info().Strs("summary", facts).Int64("revision", r.built.Revision).Int("keys", r.built.Keys).Msg("restored the backup")
	if r.built.Warning != "" {
		warnings = append(warnings, r.built.Warning)
	}
	for _, text := range warnings {
		r.log.Warn().Msg(text)
	}
	r.self.State = r.built.Hash()
	return nil
}

// askHosts returns the status of all other planned hosts.
func (r *restorer) askHosts(ctx context.Context, client *host.Client) []restore.Status {
	others := slices.DeleteFunc(slices.Clone(r.host.ID.Members), func(m bootstrap.Member) bool { return m.ID == r.host.ID.MemberID })
	statuses := make([]restore.Status, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			for _, u := range m.PeerURLs {
				if statuses[i] = r.askHost(ctx, client, u); statuses[i].Phase != restore.Absent {
					break
				}
			}
			statuses[i].Host = m.Name + " at " + strings.Join(m.PeerURLs, ",")
		})
	}
	wg.Wait()
	return statuses
}

// askHost returns the status of one host. Only a host that accepts no connections is reported as Absent.
func (r *restorer) askHost(ctx context.Context, client *host.Client, url string) (s restore.Status) {
	requestCtx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
	defer cancel()
	reply, err := client.Get(requestCtx, url, host.RestorePath)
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
