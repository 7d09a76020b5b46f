package host

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/host/start"
)

// etcdStopTimeouts is how long a takeover waits for etcd's other members to stop, in election timeouts. Members
// that get SIGTERM together do not exit together: the leader first tries to transfer its role.
const etcdStopTimeouts = 10

// TakeOver converts a data directory of etcd. It refuses while another member runs etcd: the two cannot
// form a cluster, and etcd does not start from a converted directory.
func (h *Host) TakeOver(ctx context.Context) error {
	return h.Dir.TakeOver(h.Config.InitialClusterToken, h.Given.AdvertisePeerURLs.Strings(), h.Log, func(peers []bootstrap.Member, authentication bool) error {
		if !authentication && h.requiresAuthentication() {
			return fmt.Errorf("--first-state and ETCD_ROOT_PASSWORD apply only to a new cluster, and the etcd in --data-dir %q has authentication disabled. "+
				"The directory is unchanged: enable authentication with etcd first, or remove the setting", h.Dir.Path)
		}
		client, err := h.Client(bootstrap.Plan{})
		if err != nil {
			return err
		}
		defer client.Close()
		deadline := time.Now().Add(etcdStopTimeouts * h.Config.ElectionTimeout)
		for first := true; ; first = false {
			running := client.findEtcds(ctx, peers, !first)
			switch {
			case running == "" || ctx.Err() != nil:
				return ctx.Err()
			case time.Now().After(deadline):
				return fmt.Errorf("--data-dir %q belongs to an etcd cluster that is still running: %s. The directory is unchanged, so start etcd on it again. "+
					"Members cannot switch one at a time: stop all of them, then start conclave on each; see docs/replace-etcd.md", h.Dir.Path, running)
			case first:
				h.Log.Warn().Str("running", running).Msg("waiting for the other etcd members to stop before taking over the data directory")
			}
			wait.For(ctx, h.Config.ElectionTimeout/4)
		}
	})
}

// requiresAuthentication reports whether the settings ask for it, and nothing else keeps anonymous clients out.
func (h *Host) requiresAuthentication() bool {
	if !h.HasFirstState() || h.Config.ClientCertOptional {
		return false
	}
	first, err := h.ReadFirstState()
	return err == nil && first.Want.Authentication
}

// findEtcds describes the members that run etcd, or that may. It is empty if there are none. A port that
// connects but does not respond may be a proxy for a stopped member, so it counts only after etcd was seen.
func (c *Client) findEtcds(ctx context.Context, members []bootstrap.Member, seen bool) string {
	found := make([]string, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			for _, u := range m.PeerURLs {
				switch p := c.Ask(ctx, u, Request{}); {
				case p.Reach == start.Rejects:
					found[i] = fmt.Sprintf("%s may run etcd, but the certificates do not match (%s)", u, p.Failure)
				case p.Reach == start.Answers && !c.runsConclave(ctx, u):
					found[i] = u + " runs etcd"
				case p.Reach == start.Mute && seen:
					found[i] = u + " is open, but does not respond"
				}
			}
		})
	}
	asked.Wait()
	return strings.Join(slices.DeleteFunc(found, func(text string) bool { return text == "" }), ", ")
}

func (c *Client) runsConclave(ctx context.Context, peerURL string) bool {
	reply, err := c.Get(ctx, peerURL, "/version")
	var version struct{ Conclave string }
	// A member of conclave may refuse /version to a host that it does not know yet.
	return err == nil && (reply.Code == http.StatusForbidden || json.Unmarshal(reply.Body, &version) == nil && version.Conclave != "")
}
