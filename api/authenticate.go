package api

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/member"
)

// retryableLogin changes the code of a login's gRPC error so that etcd's Go client retries, if the cause is
// temporary. That client logs in whenever it reopens a stream, and cancels the stream's watches if it gives up.
//
// It retries Unavailable only with a text that it does not know. It retries DeadlineExceeded with any text, up
// to its MaxUnaryRetries. If it knows the text, the application then gets the usual error, whatever the code was.
func retryableLogin(ctx context.Context, err error) error {
	if !isGoClient(ctx) {
		return err
	}
	if requiresLeader(ctx) && errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		return err
	}
	st := status.Convert(err)
	known := errors.As(rpctypes.Error(err), new(rpctypes.EtcdError))
	switch {
	case known && st.Code() == codes.Unavailable, errors.Is(err, errTooManyRequests):
		return status.Error(codes.DeadlineExceeded, st.Message())
	case errors.Is(err, toGRPC(member.ErrLoginsBusy)):
		return status.Error(codes.Unavailable, st.Message())
	}
	return err
}

// isGoClient recognizes etcd's Go client by the metadata that it adds to every call.
func isGoClient(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0
}
