package member

import (
	"context"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// runEndpointStatus prints the status of the endpoints that respond. The exit code is 1 if any does
// not.
func runEndpointStatus(c *cli.Context) error {
	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}

	list, failed := queryEach(s, targets, "status", func(ctx context.Context, cl *clientv3.Client, ep string) (printing.EndpointStatus, error) {
		resp, err := cl.Status(ctx, ep)
		return printing.EndpointStatus{Endpoint: ep, Status: resp}, err
	})

	if s.OnTerminal() && len(list) > 0 {
		if cl, err := s.ConnectTo([]string{list[0].Endpoint}); err == nil {
			names := s.Names(cl)
			_ = cl.Close() // read-only
			for i := range list {
				list[i].Name = names.Of(list[i].Status.Header.GetMemberId())
			}
		}
	}

	if err := s.Print.EndpointStatus(list); err != nil {
		return err
	}
	if failed != nil {
		return exit.ErrSilent
	}
	return nil
}
