package cert

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
)

// callMemberAsRoot is callMember with a temporary certificate.
func (j *certJob) callMemberAsRoot(dataDir string, call func(context.Context, *clientv3.Client) error) error {
	secure, err := host.RootTLS(config.Config{
		DataDir: dataDir, ClusterSecretFile: j.c.String("cluster-secret-file"), HostKeyFile: j.c.String("host-key-file"),
	})
	if err != nil {
		return err
	}
	return j.callMember(dataDir, client.Options{LocalTLS: secure}, call)
}

// callMember runs call with a client for the member of a data directory. It does not wait for a stopped member.
func (j *certJob) callMember(dataDir string, o client.Options, call func(context.Context, *clientv3.Client) error) (err error) {
	if o.Endpoints, err = host.ClientURLs(dataDir); err != nil {
		return err
	}
	if len(o.Endpoints) == 0 {
		return pki.ErrMemberStopped
	}
	return o.Do(func(cl *clientv3.Client) error {
		ctx, cancel := context.WithTimeout(j.c.Context, renewal.MemberTimeout)
		defer cancel()
		_, err := etcdserverpb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
		if status.Code(err) == codes.Unavailable {
			return fmt.Errorf("cannot connect to %s", o.Endpoints[0])
		}
		return call(ctx, cl)
	})
}
