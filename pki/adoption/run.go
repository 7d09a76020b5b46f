package adoption

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// closeTimeout bounds the wait for all members to close their old peer transport.
	closeTimeout = 10 * time.Second
	// runTimeout bounds all attempts to create the CAs, on any leader.
	runTimeout = 25 * time.Second
	// migrationTimeout bounds the wait for all members to use the new CAs.
	migrationTimeout = 15 * time.Second
	// Timeout is enough for a call of Adopt.
	Timeout = runTimeout + migrationTimeout + 5*time.Second

	retryPause = 50 * time.Millisecond
)

// Adopt makes the leader create the CAs, unless they exist, and waits until the members use them. The caller must
// have authorized the request.
func (s *Service) Adopt(ctx context.Context, r *pb.AdoptRequest) (*pb.AdoptionStatus, error) {
	err := retry(ctx, runTimeout, func(ctx context.Context) error { return s.runOnLeader(ctx, r.GetProof()) })
	if IsRefusal(err) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf(`the adoption may be incomplete: %w; check "conclave status", and run the command again`, err)
	}

	moveErr := retry(ctx, migrationTimeout, func(context.Context) error { return checkMigrated(s.host.Cluster()) })
	status := s.status(ctx, s.host.Cluster())
	if moveErr != nil {
		status.Warnings = []string{moveErr.Error()}
	}
	return status, nil
}

// retry repeats attempt until it succeeds, is refused, or the time is up. It returns the last error.
func retry(ctx context.Context, timeout time.Duration, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := attempt(ctx)
		if err == nil || IsRefusal(err) || !wait.For(ctx, retryPause) {
			return err
		}
	}
}

// runOnLeader returns nil once this member has applied the CAs.
func (s *Service) runOnLeader(ctx context.Context, proof []byte) error {
	leader := s.host.Cluster().Leader
	switch {
	case s.adopted():
		return nil
	case leader == 0:
		return errNotLeader
	}

	if _, err := s.call(ctx, leader, kindAdopt, proof); err != nil {
		return err
	}
	return s.host.Sync(ctx)
}

// run performs the adoption on the leader: it checks all members, closes their old peer transport, and creates the CAs.
func (s *Service) run(ctx context.Context, proof []byte) error {
	if s.adopted() {
		return nil
	}
	if err := s.verify(proof, s.challenge); err != nil {
		return err
	}

	select {
	case s.running <- struct{}{}:
		defer func() { <-s.running }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.membership.Lock() // waits for the changes in progress, which have their own timeout
	defer s.membership.Unlock()

	before, err := s.asLeader(ctx)
	if err != nil || s.adopted() {
		return err
	}
	if err := s.checkReady(ctx, before, proof); err != nil {
		return err
	}

	old, err := s.closeAll(ctx, before.Members, proof)
	if err != nil {
		return err
	}

	after, err := s.asLeader(ctx)
	if err != nil || s.adopted() {
		return err
	}
	if !slices.Equal(before.Members, after.Members) { // another member has led meanwhile
		return refuse("the membership changed during the adoption: run the command again")
	}
	return s.host.CreateCAs(ctx, old)
}

// asLeader returns the committed state, if this member leads.
func (s *Service) asLeader(ctx context.Context) (Cluster, error) {
	if err := s.host.Sync(ctx); err != nil {
		return Cluster{}, err
	}
	c := s.host.Cluster()
	if c.Leader != s.self {
		return c, errNotLeader
	}
	return c, nil
}

// checkReady returns an error unless every member would accept the proof, and stay connected afterwards.
func (s *Service) checkReady(ctx context.Context, c Cluster, proof []byte) error {
	status := s.status(ctx, c)
	if err := CheckObstacles(status); err != nil {
		return err
	}
	for _, m := range status.GetMembers() {
		if err := s.verify(proof, m.GetChallenge()); err != nil {
			return err
		}
	}
	return nil
}

// CheckObstacles returns the obstacles of a status as an error, or nil if it has none.
func CheckObstacles(status *pb.AdoptionStatus) error {
	if len(status.GetObstacles()) == 0 {
		return nil
	}
	return refuse("the cluster is not ready to adopt the built-in CA:\n%s", strings.Join(status.GetObstacles(), "\n"))
}

// closeAll closes the old peer transport of every member, and returns how each serves its old clients. This
// member is first, so that all responses are authenticated: they name CAs that clients will trust.
func (s *Service) closeAll(ctx context.Context, members []Member, proof []byte) (old []*pb.OldAccess, err error) {
	if err := s.closeOldPeers(proof); err != nil {
		return nil, err
	}

	reports := collect(members, func(member uint64) (report *pb.MemberAdoption, err error) {
		err = retry(ctx, closeTimeout, func(ctx context.Context) error { // closing a session can interrupt the call
			report, err = s.call(ctx, member, kindCloseOldPeers, proof)
			return err
		})
		return report, err
	})

	for _, m := range reports {
		if m.GetError() != "" {
			return nil, refuse("the adoption has begun, but member %s has not confirmed it: %s\n"+
				"Keep --adopt-ca and the cluster secret on all members, and run the command again", m.GetName(), m.GetError())
		}
		access := cmp.Or(m.GetOldAccess(), new(pb.OldAccess))
		access.Member = m.GetId()
		old = append(old, access)
	}
	return old, nil
}

// closeOldPeers verifies the proof on each member, because an old session can claim to be the leader's.
func (s *Service) closeOldPeers(proof []byte) error {
	if err := s.verify(proof, s.challenge); err != nil {
		return err
	}
	if err := s.host.CloseOldPeers(); err != nil {
		return refuse("member %x cannot record the adoption: %v", s.self, err)
	}
	return nil
}

// checkMigrated returns an error that names the members that do not use the CAs yet.
func checkMigrated(c Cluster) error {
	var names []string
	for _, m := range c.Members {
		if !m.Migrated {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("waiting for new certificates and https peer URLs on %s: a running member gets them automatically; "+
		"keep its flags until then", strings.Join(names, ", "))
}
