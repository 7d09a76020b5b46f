package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The clients beside the upkeep of a large state send 500 puts and 100 gets a second.
const (
	pacedWriters = 50
	pacedReaders = 10
	// pacedInterval is the time between two requests of one client.
	pacedInterval = 100 * time.Millisecond
	// overwrittenShare is the part of the keys that the writers overwrite, as a divisor. Their values are
	// small, so with all keys, a long run would shrink the state.
	overwrittenShare = 100
	// hotKeys is how many keys the readers read. They stay in the page cache, unless a job evicts them.
	hotKeys = 500
)

const kindPut = "put"

// clientMeasures are the values that besideClients returns.
var clientMeasures = []measure{measureSeconds, {name: "put p99 ms", digits: 1}, {name: "get p99 ms", digits: 1}, {name: "failed puts"}}

// withClientMeasures returns the measures of a step that adds its own values to those of besideClients.
func withClientMeasures(more ...measure) []measure { return slices.Concat(clientMeasures, more) }

// pacedClients send requests at a fixed rate while a job runs.
type pacedClients struct {
	requests     *tally
	began, ended time.Time
	done         chan struct{} // ended is set
}

// besideClients runs work while clients put and get at a fixed rate, and returns the clientMeasures. A request counts
// from when it was due, so that a pause of the members shows in full. One that fails or takes two seconds is repeated.
func (b *bench) besideClients(ctx context.Context, k *cluster, work func() error) ([]float64, error) {
	p := &pacedClients{requests: newTally(), began: time.Now(), done: make(chan struct{})}
	errs := make([]error, pacedWriters+pacedReaders)
	var clients sync.WaitGroup
	for c := range errs {
		kind, request := kindPut, b.overwriteKey
		if c >= pacedWriters {
			kind, request = kindGet, b.readHotKey
		}

		client := pb.NewKVClient(k.members[c%len(k.members)].conn)
		offset := time.Duration(c) * pacedInterval / time.Duration(len(errs))
		clients.Go(func() {
			errs[c] = p.send(ctx, kind, offset, func(ctx context.Context) error { return request(ctx, client) })
		})
	}

	err := work()
	p.ended = time.Now()
	close(p.done)
	clients.Wait()

	puts := p.requests.between(p.began, p.ended, kindPut)
	gets := p.requests.between(p.began, p.ended, kindGet)
	return []float64{p.ended.Sub(p.began).Seconds(), puts.p99, gets.p99, puts.retries}, cmp.Or(err, cmp.Or(errs...))
}

// send sends the requests of one client that are due before the end of the job.
func (p *pacedClients) send(ctx context.Context, kind string, offset time.Duration, request func(context.Context) error) error {
	for due := p.began.Add(offset); ; due = due.Add(pacedInterval) {
		select {
		case <-time.After(time.Until(due)):
		case <-p.done:
			if due.After(p.ended) {
				return nil
			}
		}

		err := awaitWithin(ctx, installTimeout, "a "+kind, func(ctx context.Context) error {
			err := request(ctx)
			if err != nil {
				p.requests.fail(kind, due)
			}
			return err
		})
		if err != nil {
			return err
		}
		p.requests.add(kind, due, time.Now())
	}
}

// overwriteKey puts one of the keys whose numbers are multiples of overwrittenShare.
func (b *bench) overwriteKey(ctx context.Context, client pb.KVClient) error {
	n := rand.IntN(b.keys) / overwrittenShare * overwrittenShare
	return errorOf(client.Put(ctx, &pb.PutRequest{Key: []byte(b.largeKey(n)), Value: make([]byte, smallValue)}))
}

// readHotKey gets one of a few keys that are spread over the whole state, and are not overwritten.
func (b *bench) readHotKey(ctx context.Context, client pb.KVClient) error {
	n := rand.IntN(hotKeys) * b.keys / hotKeys
	n = n/overwrittenShare*overwrittenShare + overwrittenShare/2
	return errorOf(client.Range(ctx, &pb.RangeRequest{Key: []byte(b.largeKey(n))}))
}
