package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func runUserGet(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	name := s.CLI.Args().First()
	resp, err := cl.UserGet(ctx, name)
	if err != nil {
		return err
	}
	if s.CLI.Bool("detail") {
		return printRolesOf(ctx, s, cl, name, resp.Roles)
	}

	text := term.Sprintf(s.CLI.App.Writer, "User: %s\nRoles:%s\n", name, strings.Join(append([]string{""}, resp.Roles...), " "))
	if err := s.Print.Auth((*pb.AuthUserGetResponse)(resp), text); err != nil {
		return err
	}
	if s.OnTerminal() && !cmdline.Strict(s.CLI.App) {
		return describeUser(ctx, s, cl, name, resp.Roles)
	}
	return nil
}

// printRolesOf prints each role of a user, as role get does.
func printRolesOf(ctx context.Context, s *session.Session, cl *clientv3.Client, name string, roles []string) error {
	if err := session.PrintTextOrJSON(s.CLI, term.Sprintf(s.CLI.App.Writer, "User: %s\n", name), session.Fields{"user": name, "roles": append([]string{}, roles...)}); err != nil {
		return err
	}

	for _, role := range roles {
		if !session.AddsJSON(s.CLI) {
			fmt.Fprintln(s.CLI.App.Writer)
		}

		resp, err := cl.RoleGet(ctx, role)
		if role == auth.Root && errors.Is(err, rpctypes.ErrRoleNotFound) { // a user can have it without that
			resp, err = &clientv3.AuthRoleGetResponse{Header: &pb.ResponseHeader{}}, nil
		}
		if err != nil {
			return err
		}
		if err := printRole(s, role, resp); err != nil {
			return err
		}
	}
	return nil
}

// describeUser says in words what a user's roles allow, and with which credentials it can log in.
func describeUser(ctx context.Context, s *session.Session, cl *clientv3.Client, name string, roles []string) error {
	permissions, rights, err := grantsInWords(newRoleCache(s, cl), roles)
	if err != nil {
		return err
	}

	w := s.CLI.App.Writer
	printSection(w, "Permissions", permissions)
	if len(rights) > 0 {
		printSection(w, "Rights", rights)
	}

	switch inventory := preview.Inventory(s, cl); {
	case inventory.NoInventory == nil:
		printSection(w, "Certificates, join tokens and login rules", inventory.CredentialsOf(name))
	case !errors.Is(inventory.NoInventory, effect.ErrNoCA):
		fmt.Fprint(w, term.Escapef("\nCertificates: not shown (%s)\n", inventory.NoInventory.Error()))
	}

	if status, err := cl.AuthStatus(ctx); err == nil && !status.Enabled { // etcd 3.4 cannot tell
		session.PrintHint(s.CLI, "Authentication is disabled, so every client has full access.")
	}
	return nil
}

// grantsInWords returns one line for each permission and each right of some roles.
func grantsInWords(cache *roleCache, roles []string) (permissions, rights []string, err error) {
	for _, name := range roles {
		role, err := cache.role(name)
		if err != nil {
			return nil, nil, err
		}

		source := term.Escapef(" (role %s)", term.ShowSpaces(name))
		if name == auth.Root {
			permissions = append(permissions, "read and write all keys, and administer the cluster"+source)
		}
		for _, p := range (*pb.AuthRoleGetResponse)(role).GetPerm() {
			permissions = append(permissions, permissionInWords(p)+source)
		}
		for _, right := range rightsOf(role) {
			rights = append(rights, term.Escape(right)+source)
		}
	}
	return permissions, rights, nil
}

func printSection(w io.Writer, title string, lines []string) {
	if len(lines) == 0 {
		fmt.Fprintf(w, "\n%s: none\n", title)
		return
	}

	fmt.Fprintf(w, "\n%s:\n", title)
	for _, line := range lines {
		fmt.Fprintf(w, "  %s\n", line)
	}
}
