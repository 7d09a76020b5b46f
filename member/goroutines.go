package member

import (
	"context"
	"runtime/pprof"
)

// A goroutine runs from Start until Stop.
type goroutine struct {
	name string // in doc.go, and as the label "member" in profiles
	run  func() // returns when the Member stops
}

// goroutines returns all goroutines of a Member. Goroutines that serve single requests belong to
// one of these, which waits for them.
func (m *Member) goroutines() []goroutine {
	return []goroutine{
		{"proposer", func() { m.proposer.Run() }},
		{"committer", m.committer.run},
		{"watch-router", m.routeWatches},
		{"lease-clock", func() { m.lessor.KeepClock(m.ctx) }},
		{"lease-renewal", func() { m.lessor.ReplicateClock(m.ctx) }},
		{"lease-expiry", func() { m.lessor.Expire(m.ctx) }},
		{"token-renewal", m.renewTokens},
		{"space-watch", m.space.watch},
		{"compactor", m.compactHistory},
		{"early-compactor", m.earlyCompactor.run},
		{"compaction-hash", m.hashCompactions},
		{"pruner", m.pruneHistory},
		{"index-saver", m.saveIndexes},
		{"defragmenter", func() { m.defragmenter.Run(m.ctx) }},
		{"corruption-check", func() { m.checker.Run(m.ctx) }},
		{"converter", func() { m.converter.Run(m.ctx) }},
		{"repairer", func() { m.repairer.Run(m.ctx) }},
		{"scrubber", func() { m.scrubber.Run(m.ctx) }},
		{"publisher", m.publishSelf},
		{"opener", m.openCluster},
		{"reconciler", m.reconcile},
		{"copy-check", m.rejectCopies},
	}
}

// startGoroutines starts all of them. Stop waits for them.
func (m *Member) startGoroutines() {
	for _, g := range m.goroutines() {
		m.work.Go(func() {
			pprof.Do(m.ctx, pprof.Labels("member", g.name), func(context.Context) { g.run() })
		})
	}
}
