package member

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/client"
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
	var wg sync.WaitGroup
	for i, cfg := range configs {
		wg.Go(func() { results[i] = checkHealth(s, cfg, targets[i]) })
	}
	wg.Wait()

	if err := s.Print.EndpointHealth(results); err != nil {
		return err
	}
	s.WarnExpiring(targets)
	for _, r := range results {
		if r.Error != "" {
			return errors.New("unhealthy cluster")
		}
	}
	return nil
}

// checkHealth reads a key, which requires a quorum, and then the alarms. Opening the client logs
// in, which may fail for only some endpoints.
func checkHealth(s *session.Session, cfg *clientv3.Config, endpoint string) printing.EndpointHealth {
	cl, _, err := s.Open(cfg, s.Dial)
	if err != nil {
		return printing.EndpointHealth{Endpoint: endpoint, Error: cmdline.ErrorText(s.CLI.App, err)}
	}
	defer cl.Close() //nolint:errcheck // no further requests

	ctx, cancel := s.Timeout()
	defer cancel()
	start := time.Now()
	_, err = cl.Get(ctx, "health")
	h := printing.EndpointHealth{Endpoint: endpoint, Took: time.Since(start).String()}
	if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) { // as in etcdctl, a denied read counts as healthy
		h.Error = cmdline.ErrorText(s.CLI.App, err)
		return h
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
	return h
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
