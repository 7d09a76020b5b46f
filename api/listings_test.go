package api

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestListings_waitForUnreadOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Memory: budget.New(32 << 20), RequestTimeout: time.Minute}
		enc := newAccountingCodec(codec{})
		handler := newListings(o, authenticator{}, enc).counted(methods.Lookup(pb.Auth_UserList_FullMethodName),
			func(_ context.Context, size any) (any, error) {
				return &pb.AuthUserListResponse{Users: []string{strings.Repeat("x", size.(int))}}, nil
			})

		unread, err := handler(t.Context(), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := handler(t.Context(), 1<<20); !errors.Is(err, errTooManyRequests) {
			t.Errorf("a second long listing: %v", err)
		}
		if _, err := handler(t.Context(), 100); err != nil {
			t.Errorf("a short listing: %v", err)
		}

		send := func(resp any) {
			buffers, err := enc.Marshal(resp)
			if err != nil {
				t.Error(err)
			}
			buffers.Free()
		}

		time.AfterFunc(time.Second, func() { send(unread) })
		next, err := handler(t.Context(), 1<<20)
		if err != nil {
			t.Fatalf("after the first listing was sent: %v", err)
		}

		send(next)
		synctest.Wait() // for the timer to free the first listing
		if n := o.Memory.Usage().Held[budget.Responses]; n != 0 {
			t.Errorf("%d bytes were not released", n)
		}
	})
}
