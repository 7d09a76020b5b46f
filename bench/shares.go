package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	// lightClients each offer lightRate requests a second, half of them puts, whether earlier
	// ones were answered or not.
	lightClients = 10
	lightRate    = 40
	// lightTimeout is how long a caller waits. Later answers count as none.
	lightTimeout = time.Second
)

// flood is a load that one caller puts on the leader.
type flood struct {
	kind           string
	clients, conns int
	sameCaller     bool // the polite requests are of the same caller, about another prefix
}

var floods = []flood{
	{floodPuts, 1000, 100, false}, {floodValues, 300, 100, false}, {floodRanges, 1000, 100, false}, {floodWatches, 10000, 100, false},
	{floodValues, 300, 100, true},
}

func (f flood) name() string {
	if f.sameCaller {
		return "own-" + f.kind
	}
	return f.kind
}

// runShares measures what polite callers lose while another caller floods the leader.
func runShares(ctx context.Context, args []string) error {
	o, err := parseOptions("shares", defaults{systems: "etcd,conclave", rounds: 3, duration: 4 * time.Second}, args)
	if err != nil {
		return err
	}
	chosen, err := choose(o.loads, floods, flood.name)
	if err != nil {
		return err
	}
	var trials []trial
	for _, f := range chosen {
		trials = append(trials, trial{name: f.name(), once: f.once, measures: []measure{
			{name: "answered beside ÷ alone", digits: 3, threshold: threshold{absolute: 0.9}},
			{name: "p50 ms beside", digits: 1}, {name: "p99 ms beside", digits: 1}, {name: "p99 ms alone", digits: 1},
			{name: "flood's answers/s"}, {name: "flood's refusals/s"},
		}})
	}
	return withFilled(ctx, o, func(ctx context.Context, b *bench) error { return b.runTrials(ctx, trials) })
}

// once measures the polite callers alone, and then beside the flood.
func (f flood) once(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}
	alone, err := f.runLightClients(ctx, k, leader, b.duration)
	if err != nil {
		return nil, err
	}

	type outcome struct {
		answers []int64
		err     error
	}
	ended := make(chan outcome, 1)
	go func() {
		answers, err := b.flood(ctx, k, leader, f)
		ended <- outcome{answers, err}
	}()

	if err := pause(ctx, b.warmup); err != nil {
		return nil, err
	}
	beside, err := f.runLightClients(ctx, k, leader, b.duration)
	got := <-ended
	if err := errors.Join(err, got.err, leader.dropHistory(ctx)); err != nil {
		return nil, err
	}

	seconds := (b.warmup + b.duration + lightTimeout).Seconds()
	return []float64{
		float64(len(beside)) / float64(len(alone)), millis(percentile(beside, 0.5)), millis(percentile(beside, 0.99)), millis(percentile(alone, 0.99)),
		float64(got.answers[0]) / seconds, float64(got.answers[1]) / seconds,
	}, nil
}

// dropHistory makes room for the next round. A full store refuses everybody's puts, which says nothing
// about shares.
func (m *member) dropHistory(ctx context.Context) error {
	status, err := m.status(ctx)
	if err != nil {
		return err
	}
	if len(status.Errors) > 0 {
		return fmt.Errorf("after the flood the leader reports %q; if its quota is used up, choose a shorter -duration", status.Errors)
	}
	_, err = pb.NewKVClient(m.conn).Compact(ctx, &pb.CompactionRequest{Revision: status.Header.Revision, Physical: true})
	return err
}

// flood runs a flood in a process of its own. That yields to the others, as if it were on
// another machine.
func (b *bench) flood(ctx context.Context, k *cluster, at *member, f flood) (answers []int64, err error) {
	spec := floodSpec{Kind: f.kind, Endpoint: at.client, Clients: f.clients, Conns: f.conns, Keys: b.keys, Duration: b.warmup + b.duration + lightTimeout}
	if k.certs != nil {
		spec.CA = k.certs.ca
		spec.Cert = k.certs.cert
		spec.Key = k.certs.key
	}
	input, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}

	var out, complaint bytes.Buffer
	niceness := "10"
	if f.kind == floodTokens { // a handshake costs both sides alike, so a flood that yields could not saturate the members
		niceness = "0"
	}

	cmd := exec.CommandContext(ctx, "nice", "-n", niceness, b.self, "flood")
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &complaint
	cmd.SysProcAttr = testproc.DieWithParent()
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("flood of %s: %w: %s", f.kind, err, strings.TrimSpace(complaint.String()))
	}
	return answers, json.Unmarshal(out.Bytes(), &answers)
}

// runLightClients runs the polite callers, which differ by their addresses. It returns how long each
// answered request took, sorted.
func (f flood) runLightClients(ctx context.Context, k *cluster, at *member, duration time.Duration) ([]time.Duration, error) {
	conns := make([]*grpc.ClientConn, lightClients)
	errs := make([]error, lightClients)
	var dialing sync.WaitGroup
	for c := range conns {
		from := fmt.Sprintf("127.0.0.%d", 2+c)
		if f.sameCaller {
			from = floodAddress
		}
		dialing.Go(func() { conns[c], errs[c] = dialFrom(ctx, from, at.client, k.certs) })
	}
	dialing.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	var mu sync.Mutex
	var took []time.Duration
	var work sync.WaitGroup
	began := time.Now()
	for c, conn := range conns {
		defer conn.Close()
		for n := range int(duration.Seconds() * lightRate) {
			work.Go(func() {
				due := began.Add(time.Duration(n*lightClients+c) * time.Second / (lightRate * lightClients))
				if pause(ctx, time.Until(due)) != nil {
					return
				}
				if lightRequest(ctx, conn, n) == nil {
					mu.Lock()
					defer mu.Unlock()
					took = append(took, time.Since(due))
				}
			})
		}
	}
	work.Wait()

	if len(took) == 0 {
		return []time.Duration{lightTimeout}, ctx.Err()
	}
	slices.Sort(took)
	return took, ctx.Err()
}

func lightRequest(ctx context.Context, conn *grpc.ClientConn, n int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, lightTimeout)
	defer cancel()
	if n%2 == 0 {
		_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "polite/%d", n), Value: []byte("polite")})
	} else {
		_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: fmt.Appendf(nil, "polite/%d", n-1)})
	}
	return err
}
