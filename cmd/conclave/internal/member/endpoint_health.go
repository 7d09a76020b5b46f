package member

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// runEndpointHealth checks all endpoints concurrently.
func runEndpointHealth(c *cli.Context) error {
	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}

	s.Expiring = client.NewExpiringCerts(s.TLS)
	configs := make([]*clientv3.Config, len(targets))
	for i, ep := range targets {
		if configs[i], err = s.Config([]string{ep}); err != nil {
			return err
		}
	}

	results := make([]printing.EndpointHealth, len(targets))
	alarmErrs := make([]error, len(targets))
	var wg sync.WaitGroup
	for i, cfg := range configs {
		wg.Go(func() { results[i], alarmErrs[i] = checkHealth(s, cfg, targets[i]) })
	}
	wg.Wait()

	if err := s.Print.EndpointHealth(results); err != nil {
		return err
	}
	s.WarnExpiring(targets)
	for _, r := range results {
		if r.Error != "" {
			return errUnhealthy(c, cmp.Or(alarmErrs...))
		}
	}
	return nil
}

// errUnhealthy adds the cause that the rows omit, because they are etcdctl's. alarmErr may be nil.
func errUnhealthy(c *cli.Context, alarmErr error) error {
	unhealthy := errors.New("unhealthy cluster")
	switch {
	case alarmErr == nil || cmdline.Strict(c.App):
		return unhealthy
	case errors.Is(alarmErr, rpctypes.ErrPermissionDenied):
		cause := fmt.Errorf("%w: permission to list the alarms was denied, because %s does not exist", unhealthy, session.Caller(c.App))
		return problem.WithRemedies("not-a-user", cause, problem.Do("to check a member without a user, request its /health or /metrics"))
	}
	return fmt.Errorf("%w: cannot list the alarms: %w", unhealthy, alarmErr)
}

// checkHealth reads a key, which requires a quorum, and then the alarms. Opening the client logs
// in, which may fail for only some endpoints. alarmErr is why the alarms could not be read.
func checkHealth(s *session.Session, cfg *clientv3.Config, endpoint string) (h printing.EndpointHealth, alarmErr error) {
	cl, _, err := s.Open(cfg, s.Dial)
	if err != nil {
		return printing.EndpointHealth{Endpoint: endpoint, Error: cmdline.ErrorText(s.CLI.App, err)}, nil
	}
	defer cl.Close() //nolint:errcheck // no further requests

	ctx, cancel := s.Timeout()
	defer cancel()
	start := time.Now()
	_, err = cl.Get(ctx, "health")
	h = printing.EndpointHealth{Endpoint: endpoint, Took: time.Since(start).String()}
	if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) { // as in etcdctl, a denied read counts as healthy
		h.Error = cmdline.ErrorText(s.CLI.App, err)
		return h, nil
	}

	resp, err := cl.AlarmList(ctx)
	switch {
	case err != nil:
		h.Error = "Unable to fetch the alarm list"
	case len(resp.Alarms) > 0:
		h.Error = "Active Alarm(s): " + alarmNames(resp.Alarms)
	default:
		h.Health = true
	}
	return h, err
}

func alarmNames(alarms []*pb.AlarmMember) string {
	var b strings.Builder
	for _, a := range alarms {
		switch a.GetAlarm() {
		case pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT:
			b.WriteString(a.GetAlarm().String() + " ")
		default:
			b.WriteString("UNKNOWN ")
		}
	}
	return b.String()
}
