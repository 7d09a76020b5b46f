package daemon

import (
	"time"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// removalGrace is how long a removed member keeps running, so that it can respond to its last requests, such
// as the one that removed it. etcd waits as long.
const removalGrace = time.Second

// isLeaving is api.Options.Leaving.
func (a *attempt) isLeaving() bool { return a.stopping.Load() || wait.IsClosed(a.node.Gone()) }

// watchRemoval waits until Raft finds that this member was removed.
func (w *watcher) watchRemoval() {
	select {
	case <-w.node.Gone():
	case <-w.ctx.Done():
		return
	}
	w.leave()
}

// leave ends the attempt of a removed member, and records the removal in the data directory, because all other
// members would refuse its ID at a later start.
func (w *watcher) leave() {
	if w.leaving.Swap(true) {
		<-w.ctx.Done() // the first call ends the attempt
		return
	}

	if !w.host.Evidence().Settings.CanRejoin {
		w.log.Warn().Str("error", start.RemovedText).Msg("server error")
		w.log.Warn().Str("data-dir", w.host.Dir.Path).Msg("the data-dir used by this member must be removed.")
	}
	if w.host.Recorded().Started { // otherwise the directory may not be this member's yet
		w.host.TryRecord(func(id *datadir.Identity) { id.Removed = time.Now().UTC().Format(time.RFC3339) },
			"failed to record the removal in the data directory; the next start will query the peers again")
	}

	if wait.For(w.ctx, removalGrace) {
		w.fail(start.RemovedMember(w.host.Evidence()))
	}
}
