package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// bareSystem shows the physical limit of a replicated put: one append and one acknowledgment per
// follower, and one sync per member. A follower forwards its clients' puts to the leader, and gets one
// byte in response. The system has no election, no recovery and no state.
const bareSystem = "bare"

// bareLogSize is the size of a log file. Writes wrap around at its end.
const bareLogSize = 16 << 20

// bareHeader is the size of the length that precedes a batch, in bytes.
const bareHeader = 4

// bareLog is a preallocated file, so that a sync does not have to write metadata.
type bareLog struct {
	file   *os.File
	offset int64
}

func newBareLog(path string) (*bareLog, error) {
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	// Small writes keep the page cache from using large pages, which make each sync write more.
	page := make([]byte, os.Getpagesize())
	for written := 0; written < bareLogSize && err == nil; written += len(page) {
		_, err = file.Write(page)
	}
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return &bareLog{file: file}, nil
}

// store writes a batch and syncs it.
func (l *bareLog) store(batch []byte) error {
	if l.offset+int64(len(batch)) > bareLogSize {
		l.offset = 0
	}
	if _, err := l.file.WriteAt(batch, l.offset); err != nil {
		return err
	}
	l.offset += int64(len(batch))
	return fdatasync(l.file)
}

// followBare stores each batch from a peer and then acknowledges it with one byte. It returns when
// the connection closes.
func followBare(peer net.Conn, store func([]byte) error) error {
	in := bufio.NewReaderSize(peer, 1<<20)
	var batch []byte
	for {
		header, err := in.Peek(bareHeader)
		if err != nil {
			return err
		}
		size := bareHeader + int(binary.BigEndian.Uint32(header))
		batch = slices.Grow(batch[:0], size)[:size]
		if _, err := io.ReadFull(in, batch); err != nil {
			return err
		}

		if err := store(batch); err != nil {
			return err
		}
		if _, err := peer.Write([]byte{1}); err != nil {
			return err
		}
	}
}

// bareLeader replicates puts to two followers, one batch at a time. The first put of a batch
// commits it, so a single put needs no other goroutine before its sync.
type bareLeader struct {
	emptyServer // answers the request with which a load opens each connection
	store       func([]byte) error
	followers   []net.Conn
	acks        chan int // numbers of batches that a follower has synced

	committing chan struct{} // holds a token while a batch commits
	sent       int           // number of the latest batch; guarded by committing

	mu   sync.Mutex
	open *bareBatch // collects puts; nil: the next put starts a batch
}

// bareBatch holds the puts that arrive while the previous batch commits.
type bareBatch struct {
	data []byte
	done chan struct{}
	err  error // set before done is closed
}

func newBareLeader(store func([]byte) error, followers []net.Conn) *bareLeader {
	return &bareLeader{store: store, followers: followers, acks: make(chan int, len(followers)), committing: make(chan struct{}, 1)}
}

// newBareForwarder returns what serves a follower's clients. It batches puts as the leader does, but
// stores nothing, and its only peer is the leader.
func newBareForwarder(leader net.Conn) *bareLeader {
	return newBareLeader(func([]byte) error { return nil }, []net.Conn{leader})
}

// serveForwarder commits the batches of a forwarder until its connection closes.
func (l *bareLeader) serveForwarder(ctx context.Context, forwarder net.Conn) {
	_ = followBare(forwarder, func(batch []byte) error {
		return errorOf(l.Put(ctx, &pb.PutRequest{Value: batch[bareHeader:]}))
	})
	forwarder.Close()
}

// readAcks reads the acknowledgments of one follower until its connection closes or ctx is done.
func (l *bareLeader) readAcks(ctx context.Context, follower net.Conn) {
	in := bufio.NewReader(follower)
	for n := 1; ; n++ {
		if _, err := in.ReadByte(); err != nil {
			return
		}
		select {
		case l.acks <- n:
		case <-ctx.Done():
			return
		}
	}
}

func (l *bareLeader) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	l.mu.Lock()
	first := l.open == nil
	if first {
		l.open = &bareBatch{data: make([]byte, bareHeader), done: make(chan struct{})}
	}
	batch := l.open
	batch.data = append(append(batch.data, r.Key...), r.Value...)
	l.mu.Unlock()
	if first {
		batch.err = l.commit(ctx, batch)
		close(batch.done)
	}
	<-batch.done
	return &pb.PutResponse{}, batch.err
}

// commit returns when a majority has synced the batch: the leader and one follower.
func (l *bareLeader) commit(ctx context.Context, batch *bareBatch) error {
	l.committing <- struct{}{}
	defer func() { <-l.committing }()

	l.mu.Lock()
	l.open = nil
	l.mu.Unlock()

	l.sent++
	binary.BigEndian.PutUint32(batch.data, uint32(len(batch.data)-bareHeader))
	for _, follower := range l.followers {
		if _, err := follower.Write(batch.data); err != nil {
			return fmt.Errorf("send a batch: %w", err)
		}
	}

	if err := l.store(batch.data); err != nil {
		return fmt.Errorf("store a batch: %w", err)
	}

	for {
		select {
		case n := <-l.acks:
			if n == l.sent {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
