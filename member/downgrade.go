package member

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Downgrade implements etcd's Downgrade call. VALIDATE checks whether the cluster could go back to a version.
// ENABLE begins a downgrade. CANCEL ends it, and succeeds even if there is none. Status reports a downgrade
// in progress, which has no other effect: these are versions of etcd's API. Whether a member can return to an
// older conclave depends on the feature level instead (docs/upgrade.md). Errors: ErrDowngradeFormat,
// ErrDowngradeTarget, ErrDowngradeInProgress, ErrNoVersion.
func (m *Member) Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	if r.Action == pb.DowngradeRequest_CANCEL {
		err := m.proposeDowngrade(ctx, r)
		if err != nil && !errors.Is(err, fsm.ErrNoDowngrade) {
			return nil, err
		}
		return m.downgradeResponse(), nil
	}

	target, err := majorMinor(r.Version)
	if err != nil {
		return nil, err
	}

	if err := m.linearize(ctx); err != nil {
		return nil, err
	}
	view := m.View()
	current, err := majorMinor(view.ClusterVersion)
	switch {
	case view.ClusterVersion == "" || err != nil:
		return nil, ErrNoVersion
	case target != [2]int{current[0], current[1] - 1}: // only the previous minor version is allowed
		return nil, ErrDowngradeTarget
	case view.Downgrade.Enabled:
		return nil, ErrDowngradeInProgress
	}

	if r.Action == pb.DowngradeRequest_ENABLE {
		version := fmt.Sprintf("%d.%d.0", target[0], target[1])
		if err := m.proposeDowngrade(ctx, &pb.DowngradeRequest{Action: r.Action, Version: version}); err != nil {
			return nil, err
		}
	}
	return m.downgradeResponse(), nil
}

func (m *Member) proposeDowngrade(ctx context.Context, r *pb.DowngradeRequest) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	_, err := m.proposer.Propose(ctx, m.origin(ctx), fsm.KindDowngrade, r)
	return err
}

func (m *Member) downgradeResponse() *pb.DowngradeResponse {
	view := m.View()
	return &pb.DowngradeResponse{Header: m.Header(view.KV.Rev()), Version: view.ClusterVersion}
}

// majorMinor parses a version like "3.6" or "3.6.1".
func majorMinor(version string) (out [2]int, err error) {
	parts := strings.Split(version, ".")
	if len(parts) != 2 && len(parts) != 3 {
		return out, ErrDowngradeFormat
	}
	for i, p := range parts {
		n, err := strconv.ParseUint(p, 10, 16)
		if err != nil || p != strconv.FormatUint(n, 10) {
			return out, ErrDowngradeFormat
		}
		if i < len(out) {
			out[i] = int(n)
		}
	}
	return out, nil
}
