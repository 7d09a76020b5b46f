package main

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	smallInventory = 1000
	largeInventory = 55_000
	// issuedPerRound certificates are measured, and stay. The large inventory has room for ten rounds.
	issuedPerRound = 1000
	// issuerCount users take turns, because each may have only 10,000 valid certificates.
	issuerCount = 7
	// inventoryFillers is the number of concurrent requests that fill an inventory.
	inventoryFillers = 100
)

// certificateGrowth returns the CPU time of one certificate in a large inventory, in milliseconds, and its
// ratio to that in a small one. The first round fills the large one, and each round has a new small one.
func certificateGrowth(ctx context.Context, b *bench, large *cluster, round uint64) ([]float64, error) {
	if round == 0 {
		if err := large.fillInventory(ctx, largeInventory); err != nil {
			return nil, err
		}
	}

	small, err := b.startCluster(ctx, large.system)
	if err != nil {
		return nil, err
	}
	defer small.stop()
	if err := small.fillInventory(ctx, smallInventory); err != nil {
		return nil, err
	}

	amongFew, err := small.cpuOfCertificate(ctx)
	if err != nil {
		return nil, err
	}
	amongMany, err := large.cpuOfCertificate(ctx)
	return []float64{amongMany, amongMany / amongFew}, err
}

func (k *cluster) cpuOfCertificate(ctx context.Context) (float64, error) {
	all, err := k.connectIssuers()
	if err != nil {
		return 0, err
	}
	defer all.close()
	cpu, err := k.cpuOfChanges(ctx, issuedPerRound, func(n int) error { return all.issue(ctx, n) })
	return cpu / issuedPerRound, err
}

// fillInventory adds the issuers, and has them issue certificates.
func (k *cluster) fillInventory(ctx context.Context, count int) error {
	if err := k.addIssuers(ctx); err != nil {
		return err
	}

	all, err := k.connectIssuers()
	if err != nil {
		return err
	}
	defer all.close()

	err = inParallel(inventoryFillers, func(first int) error {
		for n := first; n < count; n += inventoryFillers {
			if err := all.issue(ctx, n); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("fill the inventory: %w", err)
	}

	return pause(ctx, adminSettle)
}

func issuerName(n int) string { return fmt.Sprint("issuer-", n) }

// addIssuers adds users with the role root, and writes their certificates to k.dir.
func (k *cluster) addIssuers(ctx context.Context) error {
	root, err := k.connectRoot(ctx)
	if err != nil {
		return err
	}
	defer root.Close()
	for n := range issuerCount {
		name := issuerName(n)
		err := errors.Join(
			errorOf(root.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true})),
			errorOf(root.UserGrantRole(ctx, name, rootUser)),
			errorOf(k.command(ctx, append(k.rootFlags(), "cert", "issue", name, "--out", k.dir, "--force")...)),
		)
		if err != nil {
			return fmt.Errorf("add user %s: %w", name, err)
		}
	}
	return nil
}

// issuers has a connection for each user of addIssuers. All their certificates are for the same key.
type issuers struct {
	conns []*grpc.ClientConn
	csr   []byte
}

func (k *cluster) connectIssuers() (*issuers, error) {
	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	all := new(issuers)
	if all.csr, err = certificate.NewRequest(key); err != nil {
		return nil, err
	}
	for n := range issuerCount {
		if err := all.connect(k, issuerName(n)); err != nil {
			all.close()
			return nil, err
		}
	}
	return all, nil
}

func (all *issuers) connect(k *cluster, user string) error {
	own, err := certsOf(k.dir, user)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient(k.members[0].client, own.dialOption())
	if err != nil {
		return err
	}
	all.conns = append(all.conns, conn)
	return nil
}

func (all *issuers) issue(ctx context.Context, n int) error {
	request := &conclavepb.IssueRequest{Profile: "client", Cn: fmt.Sprint("app-", n), Csr: all.csr}
	return errorOf(conclavepb.NewPKIClient(all.conns[n%len(all.conns)]).Issue(ctx, request))
}

func (all *issuers) close() {
	for _, conn := range all.conns {
		conn.Close()
	}
}
