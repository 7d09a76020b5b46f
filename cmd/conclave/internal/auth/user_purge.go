package auth

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// purgeUser is user delete --purge. It deletes the user first, so that nobody can renew a certificate during the
// revocation. A repetition takes the steps that are left.
func purgeUser(s *session.Session, cl *clientv3.Client, name string) error {
	if err := checkPurgeable(s, cl, name); err != nil {
		return err
	}

	current, err := readAccess(s, cl)
	if err != nil {
		return err
	}
	steps, err := planPurge(current, name)
	if err != nil {
		return err
	}

	change := changeOf(steps)
	change.Reported = []string{effect.KindCertificates}
	err = change.Run(s, cl, func(context.Context) error {
		runner := newStepRunner(s, cl, session.Fields{"user": name})
		for _, step := range steps {
			if err := runner.take(step); err != nil {
				return err
			}
		}

		ended := current.CredentialsOf(name)
		if len(ended) > 0 {
			fmt.Fprintln(runner.text, "These credentials no longer work:")
			printDetails(runner.text, ended)
		}
		runner.result["revoked"] = append([]string{}, ended...)
		return runner.finish()
	})
	if err != nil {
		return err
	}

	warnAboutLeftovers(s, current, name)
	return nil
}

// checkPurgeable refuses the users without whom the caller could not finish the purge, or administer the cluster.
func checkPurgeable(s *session.Session, cl *clientv3.Client, name string) error {
	subject := effect.SubjectOf(name)
	if subject == "" {
		return errEmptyName
	}
	if subject == auth.Root {
		refusal := problem.New("purge-root", "nothing was changed: the user root cannot be purged")
		return refusal.With(problem.Do("to see what revoking its certificates would do").Run("cert", "revoke", "--user", auth.Root, "--dry-run"))
	}

	if slices.Contains(sparedSubjects(s, cl), subject) {
		refusal := problem.New("purge-self", "nothing was changed: this command runs with the credentials of user %q", name)
		return refusal.With(problem.Do("run it as another administrator"))
	}
	return nil
}

func planPurge(current *effect.State, name string) (steps []wanted.Step, err error) {
	role := ownRole(name)
	hasUser := current.Auth.User(name) != nil
	for _, user := range current.Auth.Users() {
		if !hasUser && effect.SubjectOf(user) == name {
			return nil, fmt.Errorf("nothing was changed: the certificates of %q log in as user %s, so specify that name", name, user)
		}
	}

	deletesRole := current.Auth.Role(role) != nil && len(otherUsersOfOwnRole(current, name)) == 0
	hasCredentials := current.ListsCredentialOf(name) || len(current.TokensCreatedBy(name)) > 0
	if !hasUser && !deletesRole && !hasCredentials {
		return nil, fmt.Errorf("no user, certificate or join token is named %s%s", quoteUser(name), typed.DidYouMean(name, "", current.Auth.Users()))
	}

	if hasUser {
		steps = append(steps, wanted.Step{Text: fmt.Sprintf("delete user %q", name), Request: &pb.AuthUserDeleteRequest{Name: name}})
	}
	steps = append(steps, planRevocations(current, name)...)
	if deletesRole {
		steps = append(steps, wanted.Step{Text: fmt.Sprintf("delete role %q", role), Request: &pb.AuthRoleDeleteRequest{Role: role}})
	}
	return steps, nil
}

func warnAboutLeftovers(s *session.Session, current *effect.State, name string) {
	if others := otherUsersOfOwnRole(current, name); len(others) > 0 {
		session.Warn(s.CLI, fmt.Sprintf("role %q is kept for %s", ownRole(name), userList(others)))
	}
	if current.NoInventory != nil {
		session.Warn(s.CLI, fmt.Sprintf("no certificate is revoked, because this server does not use the built-in CA. "+
			"A certificate of %q from another CA can still connect, and would log in as a new user of that name", name))
	}
}
