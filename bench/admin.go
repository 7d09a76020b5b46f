package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The rows of users and permissions compare the cost of manyChanges with that of the first fewChanges.
	fewChanges  = 300
	manyChanges = 3000

	// adminSettle lets a member finish the work of its start, or of filling it.
	adminSettle = time.Second
	// adminCommit lets a member write the last changes to its database.
	adminCommit = 150 * time.Millisecond
)

// adminRows measure how the cost of administration grows with the state. Every member applies every
// change, so one member is enough.
var adminRows = []reportRow{
	{name: "users", systems: []string{conclaveSystem}, adjust: oneSmallMember, standalone: adminChange(addUserWithRole).growth, lines: []reportLine{
		{label: "server CPU to add 3,000 users with a role each, ms per user", digits: 2},
		{label: "server CPU for 3,000 users ÷ for 300", value: 1, digits: 1, target: target{limit: 12, absolute: true}},
	}},
	{name: "permissions", systems: []string{conclaveSystem}, adjust: oneSmallMember, standalone: adminChange(addPermission).growth, lines: []reportLine{
		{label: "server CPU to add 3,000 permissions to a role, ms per permission", digits: 2, target: target{limit: 1, absolute: true}},
		{label: "server CPU for 3,000 permissions ÷ for 300", value: 1, digits: 1},
	}},
	{name: "certificates", systems: []string{conclaveSystem}, adjust: oneSmallMember, onCluster: certificateGrowth, lines: []reportLine{
		{label: "server CPU to issue a certificate among 55,000, ms", digits: 2},
		{label: "server CPU for a certificate among 55,000 ÷ among 1,000", value: 1, digits: 2, target: target{limit: 1.5, absolute: true}},
	}},
}

func oneSmallMember(o *options) { o.members, o.keys = 1, 100 }

// An adminChange makes the nth change of a row.
type adminChange func(ctx context.Context, root *clientv3.Client, n int) error

// addUserWithRole sets no password, because hashing it would hide all other costs.
func addUserWithRole(ctx context.Context, root *clientv3.Client, n int) error {
	name := fmt.Sprint("tenant-", n)
	return errors.Join(
		errorOf(root.RoleAdd(ctx, name)),
		grantTenantPrefix(ctx, root, name, n),
		errorOf(root.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true})),
		errorOf(root.UserGrantRole(ctx, name, name)),
	)
}

func addPermission(ctx context.Context, root *clientv3.Client, n int) error {
	return grantTenantPrefix(ctx, root, plainUser, n)
}

func grantTenantPrefix(ctx context.Context, root *clientv3.Client, role string, n int) error {
	prefix := fmt.Sprintf("tenants/%d/", n)
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	return errorOf(root.RoleGrantPermission(ctx, role, prefix, clientv3.GetPrefixRangeEnd(prefix), readWrite))
}

// growth makes manyChanges in a new cluster. It returns the CPU time of one in milliseconds, and that of
// all divided by that of the first fewChanges.
func (change adminChange) growth(ctx context.Context, b *bench, system string) ([]float64, error) {
	k, err := b.startCluster(ctx, system)
	if err != nil {
		return nil, err
	}
	defer k.stop()

	root, err := k.connectRoot(ctx)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if err := pause(ctx, adminSettle); err != nil {
		return nil, err
	}

	few, err := k.cpuOfChanges(ctx, fewChanges, func(n int) error { return change(ctx, root, n) })
	if err != nil {
		return nil, err
	}
	rest, err := k.cpuOfChanges(ctx, manyChanges-fewChanges, func(n int) error { return change(ctx, root, fewChanges+n) })
	return []float64{(few + rest) / manyChanges, (few + rest) / few}, err
}

// cpuOfChanges makes changes one after the other, and returns the members' CPU time in milliseconds.
func (k *cluster) cpuOfChanges(ctx context.Context, count int, change func(n int) error) (float64, error) {
	before, err := cpuOfAll(k.pids())
	if err != nil {
		return 0, err
	}
	for n := range count {
		if err := change(n); err != nil {
			return 0, err
		}
	}
	if err := pause(ctx, adminCommit); err != nil {
		return 0, err
	}
	after, err := cpuOfAll(k.pids())
	return (after - before) * 1000, err
}
