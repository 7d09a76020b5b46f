package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// votePollInterval is how often a learner checks whether it still waits for its vote.
const votePollInterval = 100 * time.Millisecond

// usualPromotion is how many election timeouts a promotion may take before the wait is a warning.
const usualPromotion = 20

// reportStarted tells the supervisor that a serving member has started. A learner that fills a voter's place does so
// only once it votes, or a rollout would stop the next member too early. It serves meanwhile, because its promotion
// depends on that.
func (a *attempt) reportStarted() {
	if wait.IsClosed(a.process.started) || a.missingVote() == "" {
		a.process.markStarted()
		return
	}
	a.background(a.awaitVote)
}

// awaitVote has no time limit: as long as the vote is missing, it is not safe to stop another member.
func (a *attempt) awaitVote(ctx context.Context) {
	since := time.Now()
	warnAfter := usualPromotion * a.host.Config.ElectionTimeout
	a.log.Info().Str("reason", a.missingVote()).Msg("serving clients, but waiting for a vote before reporting the start as complete")

	for range wait.Every(ctx, votePollInterval) {
		reason := a.missingVote()
		if reason == "" {
			a.log.Info().Msg("no longer waiting for a vote; the start is complete")
			a.process.markStarted()
			return
		}

		if waited := time.Since(since); waited >= warnAfter {
			warnAfter = waited + maxWaitLog
			a.log.Warn().Str("reason", reason).Stringer("since", waited.Round(time.Second)).
				Msg(`still waiting for a vote; do not stop another member, and run "conclave status" to find the cause`)
		}
	}
}

// missingVote says why this member's start is not complete although it serves, or returns "". It asks the other
// members about a voter to which this one has no connection.
func (a *attempt) missingVote() string {
	if !a.host.Config.Autopilot {
		return ""
	}

	view := a.machine.View()
	alive := func(id uint64) bool { return a.member.Alive(a.ctx, id) }
	return missingVote(view.Members.All(), a.host.ID.MemberID, view.Members.Size(), alive)
}

// missingVote counts the voters as autopilot does, so that no learner waits for a promotion that is not due. A voter
// that is down does not count: either it returns, or autopilot gives its vote to a learner.
func missingVote(members []fsm.Member, self uint64, target int, alive func(id uint64) bool) string {
	i := slices.IndexFunc(members, func(m fsm.Member) bool { return m.ID == self })
	switch {
	case i < 0:
		return "this member was removed from the cluster"
	case !members[i].Learner:
		return ""
	}

	voters, live := 0, 0
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if alive(m.ID) {
			live++
		}
	}

	switch {
	case voters < target:
		return fmt.Sprintf("the cluster has %d of %d voters, and autopilot has not promoted this learner yet", voters, target)
	case live < target:
		return fmt.Sprintf("only %d of %d voters are running, and autopilot has not replaced the others yet", live, target)
	}
	return ""
}
