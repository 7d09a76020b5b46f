package join

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
)

// tokenRetryInterval is the delay between attempts to use a join token.
const tokenRetryInterval = 2 * time.Second

// joinByToken sets the identity of a host with a join token. joined is the response that an interrupted
// start has received for it, or nil.
func (c *Candidate) joinByToken(ctx context.Context, joined *conclavepb.JoinResponse) (out Outcome, err error) {
	if c.h.Config.JoinTokenFile != "" {
		token, err := pki.LoadJoinToken(c.h.Config.JoinTokenFile)
		switch {
		case err == nil:
			joined, err = c.useToken(ctx, token)
		case joined != nil: // the token was used already
			err = nil
		}
		if err != nil {
			return out, err
		}
	}

	plan, err := c.joinedPlan(joined)
	if err != nil {
		return out, err
	}

	out.Step = start.Decide(c.evidence)
	for _, m := range joined.GetCluster().GetMembers() {
		// A member without a name has never started.
		if m.GetName() != "" {
			out.Witnesses = append(out.Witnesses, m.GetId())
		}
	}

	c.h.Log.Info().Str("cluster-id", hex(plan.ClusterID)).Func(logging.Member("member-id", plan.Self)).Str("members", plan.Canonical()).
		Msg("joining a running cluster with a join token")
	return out, c.h.Identify(ctx, plan, true, "", nil)
}

// useToken gets this member's identity and certificates for a token.
func (c *Candidate) useToken(ctx context.Context, token *pki.JoinToken) (*conclavepb.JoinResponse, error) {
	switch name := c.h.UserConfig.Name; {
	case c.h.Config.ClusterSecretFile != "":
		return nil, fmt.Errorf("--join-token-file %q is for hosts without the cluster secret, but --cluster-secret-file %q is set: remove one of them", c.h.Config.JoinTokenFile, c.h.Config.ClusterSecretFile)
	case name != "" && token.Member() != "" && name != token.Member():
		return nil, fmt.Errorf("--name %q: the token in --join-token-file %s is for member %s: use that name, or remove --name", name, c.h.Config.JoinTokenFile, token.Member())
	}

	request := pki.JoinRequest{Token: token, URLs: c.h.Config.Join.Strings(), Dial: c.h.Dialer(), Now: c.h.Now}
	for started, lastLogged := time.Now(), ""; ; {
		joined, err := request.JoinAsMember(ctx, c.h.Dir.Path)
		switch {
		case err == nil:
			return joined, nil
		case errors.Is(err, pki.ErrJoin):
			return nil, fmt.Errorf("--join-token-file %s: %w", c.h.Config.JoinTokenFile, err)
		case time.Since(started) > c.h.Config.DiscoveryTimeout && !c.h.Config.Autopilot: // a standby waits until the token expires
			return nil, fmt.Errorf("--join-token-file %s: the token was not accepted within --discovery-timeout %s: %w", c.h.Config.JoinTokenFile, c.h.Config.DiscoveryTimeout, err)
		}

		if errors.Is(err, joinwire.ErrStandby) {
			c.o.OnStandby()
		}
		c.o.OnWaiting(err.Error())
		if err.Error() != lastLogged {
			lastLogged = err.Error()
			c.h.Log.Warn().Err(err).Msg("waiting for a member to accept the join token")
		}
		if !wait.For(ctx, tokenRetryInterval) {
			return nil, ctx.Err()
		}
	}
}

// joinedPlan returns the cluster that the response to a token describes.
func (c *Candidate) joinedPlan(joined *conclavepb.JoinResponse) (bootstrap.Plan, error) {
	cluster := joined.GetCluster()
	plan := bootstrap.Plan{
		Token: c.h.Config.InitialClusterToken, ClusterID: cluster.GetClusterId(), Self: joined.GetId(),
		Name: joined.GetName(), PeerURLs: joined.GetPeerUrls(), ClientURLs: c.h.Config.AdvertiseClientURLs.Strings(), Secure: true,
		Recovered: bootstrap.Recovered{From: cluster.GetRecoveredFrom(), At: cluster.GetRecoveredAt()},
	}
	if urls := c.h.UserConfig.AdvertisePeerURLs; len(urls) > 0 && !bootstrap.SpelledAlike(urls.Strings(), plan.PeerURLs) {
		return plan, fmt.Errorf("--initial-advertise-peer-urls %s: member %s was added with %s: remove the flag, or change the URLs after the member has joined",
			strings.Join(urls.Strings(), ","), plan.Name, strings.Join(plan.PeerURLs, ","))
	}

	for _, m := range cluster.GetMembers() {
		name := m.GetName()
		if m.GetId() == plan.Self {
			name = plan.Name
		}
		plan.Members = append(plan.Members, bootstrap.Member{ID: m.GetId(), Name: name, PeerURLs: m.GetPeerUrls()})
	}

	// Without --advertise-client-urls, the first of these fallbacks that yields a URL applies.
	if u, err := url.Parse(plan.PeerURLs[0]); err == nil && len(plan.ClientURLs) == 0 && config.PeerSourceOf(c.h.Config).ListsAddresses {
		plan.ClientURLs = config.ClientURLsAt(c.h.Config, u.Hostname())
	}
	if len(plan.ClientURLs) == 0 {
		plan.ClientURLs = config.AdvertiseURLs(c.h.Config.ListenClientURLs, config.LocalNetwork()).Strings()
	}
	if len(plan.ClientURLs) == 0 { // the address at which its peers reach it
		for _, u := range plan.PeerURLs {
			if parsed, err := url.Parse(u); err == nil && !config.IsSocket(*parsed) {
				plan.ClientURLs = append(plan.ClientURLs, "https://"+net.JoinHostPort(parsed.Hostname(), "2379"))
			}
		}
		plan.ClientURLs = slices.Compact(plan.ClientURLs)
	}
	return plan, nil
}
