package diagnosis

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func checkRolloutCommand() *cli.Command {
	return &cli.Command{
		Name:      "rollout",
		Usage:     "Check that a rolling restart keeps the quorum",
		ArgsUsage: "<metrics URL>...",
		Description: "Takes the --listen-metrics-urls of the members that remain, ordered by StatefulSet ordinal, and needs no credentials.\n" +
			"Kubernetes restarts pods from the last to the first, even while an earlier one is down. The command fails if that would\n" +
			"lose the quorum, or if the cluster has more members than URLs. The Helm chart runs it before a rollback.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "allow-more-members", Usage: "allow additional members, which are removed before their pods"},
			&cli.BoolFlag{Name: "no-restart", Usage: "only check the number of members, because no pod is restarted"},
		},
		Action: runCheckRollout,
	}
}

// rolloutMember is the status from a member's metrics port.
type rolloutMember struct {
	url     string
	ready   bool
	members int // the cluster size that it reports; 0 if it did not respond
}

func runCheckRollout(c *cli.Context) error {
	if c.NArg() == 0 {
		return exit.Failf(exit.BadArgs, "check rollout takes the metrics URLs of the members, as in http://m1:2381 http://m2:2381 http://m3:2381")
	}
	for _, arg := range c.Args().Slice() {
		if u, err := url.Parse(arg); err != nil || u.Scheme != "http" || u.Host == "" {
			return exit.Failf(exit.BadArgs, "%q is not a metrics URL, such as http://m1:2381", arg)
		}
	}

	all := mapParallel(c.Args().Slice(), func(arg string) rolloutMember { return observeMember(c.Context, arg) })
	if err := checkRollout(all, c.Bool("allow-more-members"), !c.Bool("no-restart")); err != nil {
		return err
	}
	return session.PrintResult(c, "PASS: the rollout stops no member that the quorum depends on\n", session.Fields{"passed": true})
}

func observeMember(ctx context.Context, metricsURL string) rolloutMember {
	m := rolloutMember{url: strings.TrimSuffix(metricsURL, "/")}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if text, err := fetchProbe(ctx, m.url+"/metrics"); err == nil {
		m.members = strings.Count(text, "\netcd_network_known_peers{")
		_, err = fetchProbe(ctx, m.url+"/readyz")
		m.ready = err == nil
	}
	return m
}

// checkRollout returns why a rollout must not start. The chart's conclave.checkRollout applies
// the same rule to upgrades.
func checkRollout(all []rolloutMember, allowMore, restarts bool) error {
	members := 0
	lastReady := -1
	for i, m := range all {
		members = max(members, m.members)
		if m.ready {
			lastReady = i
		}
	}

	switch {
	case members == 0:
		return fmt.Errorf("no member responded at %s or the other URLs, so the rollout could not be checked: see \"kubectl get pods\"; if no member can start, use \"helm upgrade\" with the previous values instead of a rollback", all[0].url)
	case members > len(all) && !allowMore:
		return fmt.Errorf("the cluster has %d members, and only %d pods would stay: remove the other members first, with \"helm upgrade --reuse-values --set replicas=%[2]d\"", members, len(all))
	case !restarts || lastReady < 0:
		return nil
	}

	// Pods after the last ready one are replaced first, and the rollout waits until they are ready.
	var down []string
	for _, m := range all[:lastReady] {
		if !m.ready {
			down = append(down, m.url)
		}
	}

	// The voters that are neither down nor restarting must be a majority.
	if voters := min(members, len(all)); len(down) > 0 && voters-len(down)-1 < voters/2+1 {
		return fmt.Errorf("restarting %s would lose the quorum, because %s is not ready: repair that member first", all[lastReady].url, strings.Join(down, ", "))
	}
	return nil
}
