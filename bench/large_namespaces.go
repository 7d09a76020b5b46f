package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// With -namespaces, consecutive keys go to different namespaces, as the objects of Kubernetes do. So the
// index grows in many places at once, and the keys of one namespace are spread over the whole database.

func namespacePrefix(namespace int) string {
	return fmt.Sprintf("/registry/pods/namespace-%04d/", namespace)
}

// largeKey returns key number n of a large state.
func (o options) largeKey(n int) string {
	if o.namespaces == 0 {
		return keyName(n)
	}
	return fmt.Sprintf("%spod-%08d", namespacePrefix(n%o.namespaces), n/o.namespaces)
}

// listRequests returns one request for a page of keys for each sample. With -namespaces each lists another
// namespace, while there are enough, and not one whose records share their pages with the one before.
func (o options) listRequests() (pages []*pb.RangeRequest) {
	first := rand.IntN(o.keys)
	for look := range samples {
		from := keyName(rand.IntN(o.keys))
		prefix := keyPrefix
		if n := o.namespaces; n > 0 {
			prefix = namespacePrefix((first + look*max(n/samples, 1)) % n)
			from = prefix
		}
		pages = append(pages, &pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), Limit: listKeys})
	}
	return pages
}

// fillNamespaces puts every key once, bulkPuts in a transaction.
func (b *bench) fillNamespaces(ctx context.Context, k *cluster) error {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()

	value := make([]byte, b.value)
	for i := range value {
		value[i] = 'a' + byte(rand.IntN(26))
	}

	var filled atomic.Int64
	var clients sync.WaitGroup
	errs := make([]error, stateClients)
	for c := range stateClients {
		client := pb.NewKVClient(k.members[c%len(k.members)].conn)
		clients.Go(func() {
			for errs[c] == nil {
				from := int(filled.Add(bulkPuts)) - bulkPuts
				if from >= b.keys {
					return
				}
				errs[c] = b.putKeys(ctx, client, from, value)
			}
		})
	}

	clients.Wait()
	return cmp.Or(errs...)
}

// putKeys puts the keys of one transaction. It repeats the transaction while the member's disk is behind.
func (o options) putKeys(ctx context.Context, client pb.KVClient, from int, value []byte) error {
	txn := &pb.TxnRequest{}
	for n := from; n < min(from+bulkPuts, o.keys); n++ {
		put := &pb.PutRequest{Key: []byte(o.largeKey(n)), Value: value}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	for {
		_, err := client.Txn(ctx, txn)
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrTooManyRequests) || pause(ctx, busyRetryDelay) != nil {
			return err
		}
	}
}
