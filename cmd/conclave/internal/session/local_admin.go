package session

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki"
)

// localAdminKey is the key of a command's localAdmin in the metadata of its App.
const localAdminKey = "local administration"

// localAdmin is shared by the sessions of one command, so that all of them act as the same user.
type localAdmin struct {
	decided    bool
	credential *host.Admin // nil if the command does not act as root
	// err is why it does not. It matters only if the command cannot connect: it may be meant for another server.
	err error
	// denial is set if the command cannot connect, because the caller may not read the member's files.
	denial *problem.Problem
}

// deniedTimeout replaces the timeouts of a command that cannot connect. It still tries, and so keeps its exit code.
const deniedTimeout = 200 * time.Millisecond

// WithLocalAdmin lets a command act as root on a member's host, where it would otherwise fail for lack of TLS.
// It never changes the address to which the command connects.
func WithLocalAdmin(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		admin := new(localAdmin)
		setMetadata(c, localAdminKey, admin)
		err := action(c)
		if admin.credential != nil {
			admin.credential.Close()
		}
		return admin.explain(c, err)
	}
}

// explain returns the error of a command, and says why it could not act as root if that is the cause.
func (admin *localAdmin) explain(c *cli.Context, err error) error {
	_, unreachable := errors.AsType[*client.UnreachableError](err)
	switch {
	case unreachable && admin.denial != nil:
		return exit.With(exit.Code(err), *admin.denial)
	case err != nil && admin.denial != nil:
		PrintProblem(c.App.ErrWriter, c.App, "Warning: ", *admin.denial)
	case unreachable && admin.err != nil:
		Warn(c, "cannot act as root on this host: "+admin.err.Error())
	}
	return err
}

// useLocalAdmin gives the session the root credential of WithLocalAdmin, if that applies.
func (s *Session) useLocalAdmin() {
	admin, allowed := s.CLI.App.Metadata[localAdminKey].(*localAdmin)
	if !allowed || !s.unconfigured() || AnySet(s.CLI, "password") {
		return
	}
	address := s.Endpoints[0] // the default
	if !admin.decided {
		admin.decided = true
		admin.credential, admin.err = s.openLocalAdmin(address)
		if denial := s.LocalDenial(); admin.credential == nil && denial != nil && emptyVariable() == "" && RequiresTLS(address) {
			denial.Message += ", and " + address + " requires a certificate"
			admin.denial = denial
		}
	}

	if admin.denial != nil {
		s.CommandTimeout = deniedTimeout
		s.DialTimeout = deniedTimeout
	}
	if admin.credential != nil {
		s.actAsRoot([]string{"https://" + address}, admin.credential.TLS)
		s.LocalDataDir = admin.credential.DataDir
	}
}

// openLocalAdmin returns a root credential, and says so, if this host's member requires one at address. It returns
// nil without an error if the host has no member.
func (s *Session) openLocalAdmin(address string) (*host.Admin, error) {
	cfg, ok := localSettings(s.CLI)
	if !ok || cfg.ClientTLS.Given() {
		return nil, nil
	}
	switch err := checkReadable(cfg.DataDir); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case emptyVariable() != "":
		return nil, fmt.Errorf("%s is set but empty; give it a value, or unset it", emptyVariable())
	case err != nil:
		return nil, fmt.Errorf("%w; %s, or use a context", err, useSudo)
	case !pki.MemberRuns(cfg.DataDir):
		return nil, fmt.Errorf("no member with the built-in CA is serving from %s; see conclave status. "+
			"While it is stopped, cert issue works with --data-dir and --cluster-secret-file", cfg.DataDir)
	}

	credential, err := host.NewAdmin(cfg)
	if err != nil {
		return nil, err
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	if !credential.NeededAt(ctx, address) {
		credential.Close()
		return nil, fmt.Errorf("the member in %s does not respond at https://%s; use a context", cfg.DataDir, address)
	}

	fmt.Fprintf(s.Stderr, "Acting as root through the member on this host (%s).\n", term.Escape(cfg.DataDir))
	return credential, nil
}

// checkReadable returns an error if the caller cannot read a data directory, or the more private one with its CA.
func checkReadable(dataDir string) error {
	if _, err := os.ReadDir(filepath.Join(dataDir, "pki")); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, err := os.ReadDir(dataDir)
	return err
}

// emptyVariable returns a variable for a cluster or credentials that is set to nothing, or "". Such a variable usually
// comes from an unset one in a script, which was meant for another cluster or user.
func emptyVariable() string {
	for _, flag := range slices.Concat(locationFlags, credentialFlags, []string{globals.Context, "password"}) {
		for _, prefix := range globals.Prefixes {
			name := globals.Variable(prefix, flag)
			if value, set := os.LookupEnv(name); set && value == "" {
				return name
			}
		}
	}
	return ""
}
