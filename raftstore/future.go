package raftstore

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// awaitFuture waits for the result of a future of this instance, until ctx or the instance ends.
// Errors: those of the library, with raft.ErrRaftShutdown if the instance ends first; ctx.Err().
//
// When the library shuts down, it does not answer the futures in its queues, and a wait for one
// would never end. But every future that the library answers later has the field ShutdownCh, a
// channel that ends the wait when it is closed. A caller may set the field before it waits. The
// field is exported, but the future's type is not, so this takes reflection. A version of the
// library without the field panics here.
func (in *instance) awaitFuture(ctx context.Context, future raft.Future) error {
	value := reflect.ValueOf(future)
	if value.Kind() != reflect.Pointer {
		return future.Error() // it has its answer already
	}
	ended := make(chan struct{})
	end := sync.OnceFunc(func() { close(ended) })
	defer context.AfterFunc(ctx, end)()
	defer context.AfterFunc(in.ctx, end)()
	value.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(ended))
	err := future.Error()
	if errors.Is(err, raft.ErrRaftShutdown) {
		return cmp.Or(ctx.Err(), err)
	}
	return err
}
