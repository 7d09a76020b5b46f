package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Field numbers in etcd's rpc.proto and kv.proto.
const (
	responseWatchID  = 2
	responseCreated  = 3
	responseCanceled = 4
	responseEvents   = 11
	eventKeyValue    = 2
	keyValueVersion  = 4
	keyValueValue    = 5
)

// rawWatches reads all watches of one stream on one goroutine, without etcd's client, which
// decodes every field and passes each response through two more goroutines. It is the codec of
// its stream, so it reads a response without keeping a copy.
type rawWatches struct {
	*watchers
	created  int
	versions map[uint64]int64 // of the latest event, by watch ID
	delays   []time.Duration
}

func (*rawWatches) Name() string                  { return "proto" }
func (*rawWatches) Marshal(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) }

// Unmarshal times the events of one WatchResponse. It fails if an event is missing or repeated.
func (r *rawWatches) Unmarshal(response []byte, _ any) error {
	var id uint64 // servers encode it before the events
	now := time.Now()
	return eachField(response, func(number protowire.Number, n uint64, event []byte) error {
		switch number {
		case responseWatchID:
			id = n
		case responseCreated:
			r.created++
		case responseCanceled:
			return errors.New("canceled by the server")
		case responseEvents:
			return r.event(id, event, now)
		}
		return nil
	})
}

func (r *rawWatches) event(id uint64, event []byte, now time.Time) error {
	var version int64
	var value []byte
	err := eachField(event, func(number protowire.Number, _ uint64, kv []byte) error {
		if number != eventKeyValue {
			return nil
		}
		return eachField(kv, func(number protowire.Number, n uint64, b []byte) error {
			switch number {
			case keyValueVersion:
				version = int64(n)
			case keyValueValue:
				value = b
			}
			return nil
		})
	})
	if err != nil {
		return err
	}

	if last := r.versions[id]; last != 0 && version != last+1 {
		return fmt.Errorf("version %d came after %d", version, last)
	}
	r.versions[id] = version
	if !r.measuring.Load() {
		return nil
	}

	put, err := stampOf(value)
	if err == nil {
		r.delays = append(r.delays, now.Sub(put))
	}
	return err
}

// eachField visits the fields of a protobuf message, with the value of a varint or the content
// of a length-delimited field.
func eachField(message []byte, visit func(protowire.Number, uint64, []byte) error) error {
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeTag(message)
		if size < 0 {
			return protowire.ParseError(size)
		}
		message = message[size:]

		var n uint64
		var content []byte
		switch kind {
		case protowire.VarintType:
			n, size = protowire.ConsumeVarint(message)
		case protowire.BytesType:
			content, size = protowire.ConsumeBytes(message)
		default:
			size = protowire.ConsumeFieldValue(number, kind, message)
		}
		if size < 0 {
			return protowire.ParseError(size)
		}
		message = message[size:]

		if err := visit(number, n, content); err != nil {
			return err
		}
	}
	return nil
}

// followRaw watches keys on one stream. It returns when the server has created the watches.
func (w *watchers) followRaw(ctx context.Context, conn *grpc.ClientConn, keys []string) error {
	r := &rawWatches{watchers: w, versions: map[uint64]int64{}}
	stream, err := pb.NewWatchClient(conn).Watch(ctx, grpc.ForceCodec(r))
	if err != nil {
		return err
	}

	for i, key := range keys {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
		err = stream.Send(&pb.WatchRequest{RequestUnion: create})
		for err == nil && r.created <= i {
			err = stream.RecvMsg(nil)
		}
		if err != nil {
			return err
		}
	}

	w.wg.Go(func() {
		var err error
		for err == nil {
			err = stream.RecvMsg(nil)
		}
		w.events.Add(int64(len(r.delays)))
		w.finish(ctx, r.delays, err)
	})
	return nil
}
