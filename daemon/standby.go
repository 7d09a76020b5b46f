package daemon

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host"
)

// isSurplus reports whether this member leads, and autopilot has no place for a host that asks to join. A host that
// the cluster needs must not count as started before it serves, or a rollout would stop the next member too early.
func (a *attempt) isSurplus(peerURLs []string) bool {
	m := a.running.Load()
	if m == nil || m.Leader() != a.host.ID.MemberID || !a.host.Config.Autopilot {
		return false
	}

	members := m.View().Members
	learners := 0
	for _, e := range members.All() {
		if bootstrap.SpelledAlike(e.PeerURLs, peerURLs) { // the host replaces this member, or has just been added
			return false
		}
		if e.Learner {
			learners++
		}
	}

	voters := len(members.All()) - learners
	return voters >= members.Size() && learners >= int(a.host.Config.MaxLearners)
}

// serveStandbyProbes answers on the plaintext metrics URLs of a removed member that waits to rejoin,
// until stop is called. A supervisor that has seen /livez succeed would otherwise kill the process.
func (a *attempt) serveStandbyProbes(ctx context.Context) (stop func()) {
	server := &http.Server{Handler: http.HandlerFunc(handleStandbyProbe), ReadTimeout: host.RequestTimeout, WriteTimeout: host.RequestTimeout}
	var serving sync.WaitGroup
	for _, u := range a.host.Config.ListenMetricsURLs {
		if u.Scheme != "http" {
			continue
		}
		ln, err := a.listener(ctx)("tcp", u.Host)
		if err != nil {
			a.log.Warn().Err(err).Msg("cannot serve /livez while this host waits to rejoin")
			continue
		}
		serving.Go(func() { _ = server.Serve(ln) }) // it closes ln, and returns after Close
	}

	return func() {
		_ = server.Close()
		serving.Wait()
	}
}

func handleStandbyProbe(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/livez" || strings.HasPrefix(r.URL.Path, "/livez/") {
		fmt.Fprintln(w, "ok")
		return
	}
	http.Error(w, "this host was removed from the cluster, and is waiting to rejoin", http.StatusServiceUnavailable)
}
