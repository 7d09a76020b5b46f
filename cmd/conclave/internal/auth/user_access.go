package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/cert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// An admission is one run of user add with access flags.
type admission struct {
	accessRequest
	stepRunner
	credential    cert.Credential // nil if none is requested
	before, after *effect.State
}

func runUserAddWithAccess(c *cli.Context) error {
	request, err := parseAccessRequest(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	jsonFlag := session.JSONFlag(c)

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		a := &admission{accessRequest: request, stepRunner: newStepRunner(s, cl, session.Fields{"user": request.user})}
		if dir := c.String("cert-out"); dir != "" {
			a.credential = cert.UserCertificate(s, a.user, dir)
		}
		if path := c.String("join-token"); path != "" {
			a.credential = cert.UserToken(s, a.user, path, jsonFlag)
		}
		if c.String("join-token") == "-" && !jsonFlag { // standard output is for the token alone
			a.text = c.App.ErrWriter
			a.asJSON = false
		}
		return a.run()
	})
}

func (a *admission) run() (err error) {
	if a.before, err = readAccess(a.s, a.cl); err != nil {
		return err
	}

	credentialStep, credentialCommand, err := a.planCredential()
	if err != nil {
		return err
	}
	steps, err := a.plan(a.before, credentialCommand)
	if err != nil {
		return err
	}

	if credentialStep != "" {
		if err := a.checkEnforced(a.remediesWhileFollowing); err != nil {
			return err
		}
	}

	change := changeOf(steps)
	change.Reported = []string{effect.KindGain}
	if credentialStep != "" {
		change.Steps = append(change.Steps, credentialStep)
	}
	if a.after, err = a.before.After(effect.Changes(change.Requests...)); err != nil {
		return err
	}
	if err := a.askPassword(); err != nil {
		return exit.With(exit.BadArgs, err)
	}

	if err := change.Run(a.s, a.cl, func(context.Context) error { return a.apply(steps) }); err != nil {
		return err
	}
	a.warnAboutAccess()
	return nil
}

// checkBuiltInCA refuses a credential that the cluster cannot issue, or that would log in as another user.
func (a *admission) checkBuiltInCA() error {
	if a.before.NoInventory != nil {
		return fmt.Errorf("nothing was changed: cannot issue a certificate: %w", a.before.NoInventory)
	}

	return a.checkURI(preview.Caller(a.s, a.cl))
}

// checkURI refuses a plain name if the caller's own shows that certificates log in by their URI.
func (a *admission) checkURI(caller effect.Caller) error {
	if caller.Password || !isURI(caller.User) || isURI(a.user) {
		return nil
	}
	uri := strings.TrimSuffix(caller.User, effect.SubjectOf(caller.User)) + a.user
	refusal := problem.New("user-is-uri", "nothing was changed: with --client-cert-user uri, the certificate would not log in as %q", a.user)
	refusal = refusal.With(problem.Do("name the user %s, and add --no-password", uri))
	if a.before.Auth.User(auth.Root) == nil {
		refusal = refusal.With(problem.Then("add the user that auth enable requires").Run("user", "add", auth.Root, "--role", auth.Root, "--no-password"))
	}
	return refusal
}

// unenforced reports whether the request has limited permissions, which limit nothing yet.
func (a *admission) unenforced() bool {
	limited := len(a.roles) > 0 && !slices.Contains(a.roles, auth.Root)
	return limited && !a.before.Auth.Enabled()
}

// checkEnforced refuses a new credential with limited permissions while they would not limit it. whileFollowing
// is remediesWhileFollowing, which asks the cluster.
func (a *admission) checkEnforced(whileFollowing func() []problem.Remedy) error {
	if !a.unenforced() {
		return nil
	}

	refusal := problem.New("auth-required", "nothing was changed: authentication is disabled, so a certificate of %q would have full access", a.user)
	if remedies := whileFollowing(); remedies != nil {
		return refusal.With(remedies...)
	}
	if a.before.Auth.User(auth.Root) == nil {
		refusal = refusal.With(problem.Do("add the user that authentication requires").Run("user", "add", auth.Root, "--role", auth.Root, "--no-password"))
	}
	return refusal.With(
		problem.Do("see who would lose access with authentication").Run("auth", "enable", "--dry-run"),
		problem.Then("enable it, and then repeat this command").Run("auth", "enable"),
	)
}

// remediesWhileFollowing returns what to do if the cluster refuses to enable authentication because it follows another, or nil.
func (a *admission) remediesWhileFollowing() []problem.Remedy {
	_, err := enableChange().Findings(a.s, a.cl)
	if errcode.Of(err) != problem.FollowAuth {
		return nil
	}
	return session.Explain(a.s.CLI.App, err).Remedies
}

// planCredential returns the credential's step in words, and the command that takes it. Either may be empty.
func (a *admission) planCredential() (step string, command []string, err error) {
	if a.credential == nil {
		return "", nil, nil
	}
	if err := a.checkBuiltInCA(); err != nil {
		return "", nil, err
	}

	if step, err = a.credential.Plan(a.before); err != nil {
		return "", nil, fmt.Errorf("nothing was changed: %w", err)
	}
	return step, a.credential.Command(), nil
}

// askPassword reads the password of a new user, unless the command line decides it.
func (a *admission) askPassword() (err error) {
	if a.login == anyLogin && a.setsPassword(a.before) {
		a.password, err = firstPassword(a.s.CLI, a.user)
	}
	return err
}

func (a *admission) apply(steps []wanted.Step) error {
	if len(steps) == 0 {
		fmt.Fprintf(a.text, "User %q already has this access\n", a.user)
	}
	for _, step := range steps {
		if add, ok := step.Request.(*pb.AuthUserAddRequest); ok {
			step.Request = &pb.AuthUserAddRequest{Name: add.GetName(), Options: add.GetOptions(), Password: a.password}
		}
		if err := a.take(step); err != nil {
			return err
		}
	}

	if err := a.checkRoleUnchanged(a.own); err != nil {
		return err
	}

	if a.credential != nil {
		ctx, cancel := a.s.Timeout()
		defer cancel()
		switch err := a.credential.Create(ctx, a.s, a.cl, a.text, a.result); {
		case problem.Is(err, cert.FileExists): // the same command would fail again
			return fmt.Errorf("user %q has its access, but no certificate: %w", a.user, err)
		case err != nil:
			return interrupted(fmt.Errorf("user %q has its access, but no new credential: %w", a.user, err))
		}
	}

	a.warnAboutCredentials(len(steps) > 0 && !a.setsUpRoot(a.before))
	return a.finish()
}

// warnAboutCredentials says who else can log in as the user, and whether a password has not been set.
func (a *admission) warnAboutCredentials(changed bool) {
	c := a.s.CLI
	existing := a.before.Auth.User(a.user)
	if existing != nil && existing.HasPassword() && a.login != noPassword {
		session.PrintMessage(c.App.ErrWriter, "Note: ", fmt.Sprintf("user %q already existed, and keeps its password", a.user))
	}

	earlier := a.before.CredentialsOf(a.user)
	a.result["earlier_credentials"] = append([]string{}, earlier...)
	if changed && len(earlier) > 0 {
		session.Warn(c, fmt.Sprintf("these credentials already bear the name %q, and now have its access:", a.user))
		printDetails(c.App.ErrWriter, earlier)
	}
}

func printDetails(w io.Writer, lines []string) {
	for _, line := range lines {
		fmt.Fprintf(w, "\t%s\n", line)
	}
}

// warnAboutAccess says why the user will have more or less access than the command line suggests.
func (a *admission) warnAboutAccess() {
	c := a.s.CLI
	warn := func(p problem.Problem) { session.PrintProblem(c.App.ErrWriter, c.App, "Warning: ", p) }

	if a.own != nil {
		warnRoleWildcards(c, *a.own, "")
	}
	if a.unenforced() {
		remedy := problem.Do("see who would lose access with authentication").Run("auth", "enable", "--dry-run")
		warn(problem.New("auth-required", "authentication is disabled, so user %q has full access until it is enabled", a.user).With(remedy))
	}

	switch {
	case a.credential == nil, a.setsUpRoot(a.before):
	case len(a.roles) == 0 && !a.before.Auth.Enabled():
		warn(problem.New("no-access", "user %q has no role, so its certificate has full access only until authentication is enabled", a.user))
	case len(a.roles) == 0:
		warn(problem.New("no-access", "user %q has no role, so it can neither access keys nor renew its certificate", a.user))
	case a.after.MayRenew(a.user):
	case isURI(a.user):
		warn(problem.New("cannot-renew", "with --client-cert-user uri, only the role root can renew this certificate, so replace it before it expires"))
	default:
		role := a.roles[0]
		remedy := problem.Do("to let all users of role %q renew theirs", role).Run(withOperands([]string{"role", "grant-right"}, role, "renew")...)
		warn(problem.New("cannot-renew", "user %q cannot renew its certificate, because its roles lack the right \"renew\"", a.user).With(remedy))
	}
}

// readAccess returns the cluster's users, roles and credentials. It fails if a cluster has credentials that it
// does not list.
func readAccess(s *session.Session, cl *clientv3.Client) (*effect.State, error) {
	current, err := preview.State(s, cl)
	if err != nil {
		return nil, err
	}
	if err := current.NoInventory; err != nil && !errors.Is(err, effect.ErrNoCA) {
		return nil, fmt.Errorf("nothing was changed: cannot list certificates: %w", err)
	}
	return current, nil
}
