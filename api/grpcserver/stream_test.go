package grpcserver

import (
	"context"
	"errors"
	"io"
	"runtime"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
)

// emptyMessage is an empty message with its prefix.
var emptyMessage = make([]byte, prefixLen)

// await returns the next value of c.
func await[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	select {
	case v := <-c:
		return v
	case <-ctx.Done():
		t.Fatal("timed out waiting for ", what)
		panic("unreachable")
	}
}

// If the last message of a stream arrives in a frame with END_STREAM, the handler sees the message before EOF.
func TestStream_lastMessageBeforeTheEnd(t *testing.T) {
	began := make(chan struct{})
	got := make(chan error)
	f := start(t, &service{stream: func(ss grpc.ServerStream) error {
		began <- struct{}{}
		for polls := 1; ; polls++ { // poll, because RecvMsg would block and miss the race
			if b, _, err := ss.(*stream).next(); b != nil || err != nil || ss.Context().Err() != nil {
				got <- err
				return nil
			}
			if polls%1000 == 0 {
				runtime.Gosched()
			}
		}
	}}, nil)

	w := dial(t, f)
	for id := uint32(1); id < 1000; id += 2 {
		if err := w.begin(id, streamMethod); err != nil {
			t.Fatal(err)
		}
		await(t, began, "the handler")
		if err := errors.Join(w.WriteData(id, true, emptyMessage), await(t, got, "the message")); err != nil {
			t.Fatalf("stream %d: %v", id, err)
		}
	}
}

// A watch reads on one goroutine and sends on another. Each is woken by what it waits for.
func TestStream_readerAndSenderBothWait(t *testing.T) {
	const size = 2 * maxUnsent
	read := make(chan struct{}, 1)
	sent := make(chan struct{}, 1)
	f := start(t, &service{stream: func(ss grpc.ServerStream) error {
		go func() {
			for ss.RecvMsg(new(message)) == nil {
				read <- struct{}{}
			}
		}()
		for ss.SendMsg(&message{Value: make([]byte, size)}) == nil {
			sent <- struct{}{}
		}
		return nil
	}}, nil)

	w := dial(t, f)
	// With large frames, as gRPC's C core uses, the send buffer drains in one step.
	if err := errors.Join(
		w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}, http2.Setting{ID: http2.SettingMaxFrameSize, Val: 1 << 20}),
		w.WriteWindowUpdate(0, 1<<30), w.begin(1, streamMethod),
	); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, w.Conn) }()
	await(t, sent, "the first response")

	for range 20 {
		for range 2 {
			if err := w.WriteData(1, false, emptyMessage); err != nil {
				t.Fatal(err)
			}
			await(t, read, "the reader, while the sender is blocked")
		}
		for range 2 {
			if err := w.WriteWindowUpdate(1, prefixLen+4+size); err != nil { // 4: the field's tag and length
				t.Fatal(err)
			}
			await(t, sent, "the sender, while the reader is blocked")
		}
	}
}
