package session

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
)

// RunningDevContext returns the context of a running development cluster if the session, which may be nil, has
// no cluster or credentials. Otherwise it returns "". A context outlives its cluster, so this asks the cluster.
func (s *Session) RunningDevContext() string {
	if s == nil || !s.unconfigured() || s.LocalTLS != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), client.ProbeTimeout)
	defer cancel()

	saved, _ := contexts.Default().List() // only for a hint
	for _, c := range saved {
		if c.DevDir != "" && responds(ctx, c) {
			return c.Name
		}
	}
	return ""
}

func responds(ctx context.Context, c contexts.Context) bool {
	o := client.Options{Endpoints: c.Endpoints, TLS: clientv3.SecureConfig{Cacert: c.CACert, Cert: c.Cert, Key: c.Key}}
	err := o.Do(func(cl *clientv3.Client) error {
		_, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return err == nil
}
