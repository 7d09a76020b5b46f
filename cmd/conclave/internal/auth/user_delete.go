package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// runUserDelete deletes the user first, so that nobody can renew a certificate during the revocation.
func runUserDelete(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	name := s.CLI.Args().First()
	if s.CLI.Bool("purge") {
		return purgeUser(s, cl, name)
	}

	inventory := preview.Inventory(s, cl)
	if err := checkInventory(inventory); err != nil {
		return err
	}

	var revocations []wanted.Step
	if inventory.NoInventory == nil && !slices.Contains(sparedSubjects(s, cl), effect.SubjectOf(name)) {
		revocations = planRevocations(inventory, name)
	}

	change := preview.Of(&pb.AuthUserDeleteRequest{Name: name})
	change.Requests = append(change.Requests, changeOf(revocations).Requests...)
	return change.Run(s, cl, func(ctx context.Context) error {
		resp, err := cl.UserDelete(ctx, name)
		if err != nil {
			return err
		}

		for i, step := range revocations {
			if err := sendStep(s, cl, step); err != nil {
				return notRevoked(name, revocations[i:], err)
			}
		}
		return s.Print.Auth((*pb.AuthUserDeleteResponse)(resp), term.Sprintf(s.CLI.App.Writer, "User %s deleted\n", name))
	})
}

// checkInventory fails if the credentials to revoke are unknown, and another attempt may find them. A plaintext client
// never can, and must still be able to delete a user; its preview says what was not checked.
func checkInventory(current *effect.State) error {
	err := current.NoInventory
	if err == nil || errors.Is(err, effect.ErrNoCA) || strings.Contains(err.Error(), tlsRequired) {
		return nil
	}
	return err
}

// tlsRequired is how members refuse to manage certificates for a plaintext client.
const tlsRequired = "only over TLS"

// notRevoked is the error of a deletion whose revocations are incomplete. Repeating the command would find no user.
func notRevoked(user string, remaining []wanted.Step, err error) error {
	var remedies []problem.Remedy
	for _, step := range remaining {
		remedies = append(remedies, problem.Do("to %s", step.Text).Run(commandOf(step.Request)...))
	}
	return problem.WithRemedies("not-revoked", fmt.Errorf("user %q was deleted, but the command failed to %w", user, err), remedies...)
}

// sparedSubjects returns the names whose credentials a deletion does not revoke, because that could leave nobody to
// administer the cluster: root's and the caller's.
func sparedSubjects(s *session.Session, cl *clientv3.Client) []string {
	spared := []string{auth.Root, s.Identity.User, effect.SubjectOf(preview.Caller(s, cl).User)}

	// A caller who logs in with a password may still need a certificate to connect.
	if leaf := s.Settings.Leaf(); leaf != nil {
		spared = append(spared, effect.SubjectOf(leaf.Subject.CommonName))
	}
	return spared
}

// planRevocations returns the steps that accompany the deletion of a user. The deletion alone leaves its certificates
// valid while authentication is disabled, and the join tokens that it created for others at all times.
//
// web/static/clientplan.js has the same rules, and web/testdata/clientplan.json tests both.
func planRevocations(current *effect.State, user string) (steps []wanted.Step) {
	if current.NoInventory != nil {
		return nil
	}

	// A URI can be too long for the request, and some names fit into no certificate.
	for _, name := range []string{user, effect.SubjectOf(user)} {
		if certificate.CheckUser(name) == nil {
			text := fmt.Sprintf("revoke all certificates and join tokens of %q", user)
			steps = append(steps, wanted.Step{Text: text, Request: &conclavepb.RevokeRequest{User: name}})
			break
		}
	}

	for _, t := range current.TokensCreatedBy(user) {
		text := fmt.Sprintf("revoke join token %x, which %q created", t.GetId(), user)
		steps = append(steps, wanted.Step{Text: text, Request: &conclavepb.RevokeJoinTokenRequest{Id: t.GetId()}})
	}
	return steps
}
