package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// roleAccessFlags are the flags with which role add does more than add a role.
func roleAccessFlags() []cli.Flag {
	right := &cli.GenericFlag{Name: "right", Value: new(values), Usage: "grant this right; see role grant-right (repeatable)"}
	return append(prefixFlags(), right)
}

func runRoleAddWithAccess(c *cli.Context) error {
	role, err := parseRole(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	warnRoleWildcards(c, *role, "")
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		steps, err := planRoleAdd(s, cl, role)
		if err != nil {
			return err
		}

		runner := newStepRunner(s, cl, session.Fields{"role": role.Name})
		return changeOf(steps).Run(s, cl, func(context.Context) error { return runner.addRole(role, steps) })
	})
}

// parseRole returns the role that the command line asks for.
func parseRole(c *cli.Context) (role *wanted.Role, err error) {
	role = &wanted.Role{Name: c.Args().First()}
	switch role.Name {
	case "":
		return nil, errors.New("empty role name is not allowed")
	case auth.Root:
		return nil, errors.New("the role root always has full access, so permissions and rights cannot limit it: choose another name")
	}

	if role.Permissions, err = parsePrefixes(c, "use role grant-permission"); err != nil {
		return nil, err
	}

	for _, right := range valuesOf(c, "right") {
		if err := checkRight(right); err != nil {
			return nil, fmt.Errorf("--right %w", err)
		}
		if slices.Contains(role.Rights, right) {
			continue
		}
		if i := slices.IndexFunc(role.Rights, func(earlier string) bool { return auth.Replaces(right, earlier) }); i >= 0 {
			return nil, fmt.Errorf("--right %q would replace --right %q: specify only one", right, role.Rights[i])
		}
		role.Rights = append(role.Rights, right)
	}
	return role, nil
}

// planRoleAdd returns the steps to a role. It completes an existing one only if nobody has it.
func planRoleAdd(s *session.Session, cl *clientv3.Client, role *wanted.Role) ([]wanted.Step, error) {
	current, err := preview.State(s, cl)
	if err != nil {
		return nil, err
	}
	steps, err := planRole(current, role)
	if err != nil {
		return nil, err
	}

	remedy := problem.Do("choose another name, or change the role with role grant-permission and role grant-right")
	if err := checkRoleUnshared(role.Name, current.UsersOf(role.Name), steps, remedy); err != nil {
		return nil, err
	}
	return steps, checkRoleHasNoMore(current, role)
}

// addRole takes the steps of planRoleAdd.
func (r *stepRunner) addRole(role *wanted.Role, steps []wanted.Step) error {
	if len(steps) == 0 {
		fmt.Fprintf(r.text, "Role %q already has this access\n", role.Name)
	}
	for _, step := range steps {
		if err := r.take(step); err != nil {
			return err
		}
	}

	if err := r.checkRoleUnchanged(role); err != nil {
		return err
	}
	return r.finish()
}
