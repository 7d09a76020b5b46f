package member

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// failingOnce fails the first removal with err.
type failingOnce struct {
	clientv3.Cluster
	err error
}

func (c *failingOnce) MemberRemove(context.Context, uint64) (*clientv3.MemberRemoveResponse, error) {
	err := c.err
	c.err = nil
	return new(clientv3.MemberRemoveResponse), err
}

func TestRemoveMember_skipsStoppingEndpoint(t *testing.T) {
	endpoints := []string{"unix://" + t.TempDir(), "unix://" + t.TempDir()}
	for name, test := range map[string]struct {
		endpoints   []string
		first, want error
	}{
		"stopping":          {endpoints, rpctypes.ErrStopped, nil},
		"no other endpoint": {endpoints[:1], rpctypes.ErrStopped, rpctypes.ErrStopped},
		"refused":           {endpoints, rpctypes.ErrUnhealthy, rpctypes.ErrUnhealthy},
	} {
		t.Run(name, func(t *testing.T) {
			cl, err := clientv3.New(clientv3.Config{Endpoints: test.endpoints})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			cl.Cluster = &failingOnce{err: test.first}

			if _, err := removeMember(t.Context(), cl, 1); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}
