package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// The last host of a staggered start is late by minHeadStart plus up to headStartSpread. By then the other hosts'
// retries have backed off, and two members of etcd have held their election. The spread is the longest pause between
// two retries, so that the start falls anywhere within that pause.
const (
	minHeadStart    = 2 * time.Second
	headStartSpread = time.Second
)

// formingRows are the rows of bench report -forming.
var formingRows = []reportRow{
	formation{find: byStaticList}.row("static"),
	formation{find: bySRVRecords}.row("srv"),
	formation{find: byDiscoveryURL}.row("url"),
	formation{find: byStaticList, builtInCA: true, clusterSize: true}.row("static-ca"),
	formation{find: bySRVRecords, builtInCA: true, clusterSize: true}.row("srv-ca"),
	formation{find: byDiscoveryURL, builtInCA: true}.row("url-ca"),
	{name: "wiped", systems: []string{conclaveSystem}, standalone: returnOfWipedHost, lines: []reportLine{
		{label: "start of a wiped host until it votes, s", digits: 1, target: target{limit: 3, absolute: true}},
	}},
}

// A formation is one way to form a cluster with mutual TLS.
type formation struct {
	// find starts what the hosts need to find each other, and sets their flags for it.
	find func(context.Context, *bench, *cluster) error
	// builtInCA gives conclave a cluster secret instead of certificates.
	builtInCA bool
	// clusterSize gives it --cluster-size too. A discovery URL has its own size.
	clusterSize bool
}

func (f formation) row(name string) reportRow {
	return reportRow{name: name, systems: bothSystems, adjust: func(o *options) { o.mtls = true }, standalone: f.measure, lines: []reportLine{
		{label: "first write, if the hosts start together, ms", target: target{limit: 0.25}, chart: costChart},
		{label: "first write, if the third host is late, ms", value: 1, target: target{limit: 0.25}, chart: costChart},
		{label: "1 if two hosts accepted writes before the late one started", value: 2},
	}}
}

// measure forms two clusters: one whose hosts start together, and one whose last host is late.
func (f formation) measure(ctx context.Context, b *bench, system string) ([]float64, error) {
	together, _, err := f.once(ctx, b, system, 0)
	if err != nil {
		return nil, err
	}
	late, hadFormed, err := f.once(ctx, b, system, minHeadStart+rand.N(headStartSpread))
	if hadFormed {
		return []float64{millis(together), millis(late), 1}, err
	}
	return []float64{millis(together), millis(late), 0}, err
}

// once returns the time from the start of the last host until that host has acknowledged a put. The others have a
// head start. hadFormed reports whether they formed the cluster during it.
func (f formation) once(ctx context.Context, b *bench, system string, headStart time.Duration) (took time.Duration, hadFormed bool, err error) {
	k, err := f.prepare(ctx, b, system)
	if err != nil {
		return 0, false, err
	}
	defer k.stop()

	last := k.members[len(k.members)-1]
	for _, m := range k.members[:len(k.members)-1] {
		if err := k.start(m); err != nil {
			return 0, false, err
		}
	}
	if headStart > 0 {
		hadFormed = k.formsWithin(ctx, headStart)
	}

	began := time.Now()
	if err := k.start(last); err != nil {
		return 0, false, err
	}
	if k.secret != "" && !hadFormed {
		if err := k.becomeRoot(ctx); err != nil {
			return 0, false, err
		}
	}
	err = k.awaitFirstWrite(ctx, last)
	return time.Since(began), hadFormed, err
}

// prepare returns a cluster that has everything that exists before its hosts start.
func (f formation) prepare(ctx context.Context, b *bench, system string) (*cluster, error) {
	k, err := b.newCluster(system)
	if err != nil {
		return nil, err
	}
	if f.clusterSize && system != etcdSystem {
		k.flags = append(k.flags, "--cluster-size", strconv.Itoa(len(k.members)))
	}
	if f.builtInCA && system != etcdSystem {
		k.flags = append(k.flags, "--host-key-file", "{data}.key")
		if err := k.generateSecret(ctx); err != nil {
			return nil, err
		}
	}
	return k, f.find(ctx, b, k)
}

// formsWithin waits for the whole duration, and reports whether m1 has accepted a put by then.
func (k *cluster) formsWithin(ctx context.Context, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	if k.secret != "" && k.becomeRoot(ctx) != nil {
		return false
	}
	err := k.awaitFirstWrite(ctx, k.members[0])
	<-ctx.Done()
	return err == nil
}

// becomeRoot waits until the built-in CA exists, and then connects with a new certificate for root.
func (k *cluster) becomeRoot(ctx context.Context) error {
	if err := k.issueCertificate(ctx, rootUser); err != nil {
		return err
	}
	return k.reconnectAs(rootUser)
}

// reconnectAtOnce keeps gRPC's pauses between two dials out of a measured time.
var reconnectAtOnce = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 5 * time.Millisecond, Multiplier: 1, MaxDelay: 5 * time.Millisecond},
	MinConnectTimeout: readyTimeout,
})

// awaitFirstWrite is awaitWrite for a member that is starting, with an error of a few milliseconds.
func (k *cluster) awaitFirstWrite(ctx context.Context, m *member) error {
	conn, err := grpc.NewClient(m.client, k.certs.dialOption(), reconnectAtOnce, grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	if err != nil {
		return err
	}
	defer conn.Close()
	return k.awaitWrite(ctx, &member{name: m.name, conn: conn})
}

// returnOfWipedHost kills a follower of an empty cluster under autopilot, and deletes its data directory. It measures
// the time from that host's next start until the leader lists it as a voter, under a new ID.
func returnOfWipedHost(ctx context.Context, b *bench, system string) ([]float64, error) {
	k, err := b.newCluster(system)
	if err != nil {
		return nil, err
	}
	defer k.stop()
	b.noBackupOrAudit = true
	if err := b.startWithBuiltInCA(ctx, k); err != nil {
		return nil, err
	}
	if err := k.reconnectAs(rootUser); err != nil {
		return nil, err
	}
	for _, m := range k.members {
		if err := k.awaitFirstWrite(ctx, m); err != nil {
			return nil, err
		}
	}

	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}
	wiped := k.members[slices.IndexFunc(k.members, func(m *member) bool { return m != leader })]
	before, err := wiped.status(ctx)
	if err != nil {
		return nil, err
	}
	wiped.proc.kill()
	if err := os.RemoveAll(wiped.data); err != nil {
		return nil, err
	}

	// Autopilot pauses after the election, and then acts on a tick.
	if err := pause(ctx, time.Second+rand.N(headStartSpread)); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := k.start(wiped); err != nil {
		return nil, err
	}
	err = awaitNewVoter(ctx, leader, wiped.name, before.Header.MemberId)
	return []float64{time.Since(began).Seconds()}, err
}

// awaitNewVoter waits until the leader lists a voter that has the name, but not the former ID.
func awaitNewVoter(ctx context.Context, leader *member, name string, formerID uint64) error {
	return await(ctx, fmt.Sprintf("%s to vote again", name), func(ctx context.Context) error {
		list, err := pb.NewClusterClient(leader.conn).MemberList(ctx, &pb.MemberListRequest{})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.Name == name && m.ID != formerID && !m.IsLearner }) {
			return errors.New("it is not a voter")
		}
		return nil
	})
}
