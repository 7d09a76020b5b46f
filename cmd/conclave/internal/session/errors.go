package session

import (
	"cmp"
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// serverProblems has the remedies for the errors of servers. A message replaces the server's text, unless the
// server has sent a more specific one.
var serverProblems = []problem.Problem{
	problem.New(problem.EvictsItself, "a member cannot evict itself").With(
		problem.Do("set --endpoints to another member; to see their client URLs").Run("member", "list")),
	problem.New(problem.Evicted, "the member was evicted"),
	problem.New(problem.NothingToRetire, "there are no old CAs to retire").With(
		problem.Do("to replace the current CAs, rotate them first").Run("cert", "ca", "rotate")),
	problem.New(problem.CAExpiresSoon, "--ca-dir: the CA or its issuer expires too soon").With(
		problem.Do("sign ca.csr with a longer validity, and import it again")),
	problem.New(problem.CAIsRoot, "--ca-dir has a root CA, but the cluster requires an intermediate CA").With(
		problem.Do("create one for your root to sign").RunOnHost("conclave", "cert", "ca", "init", "--csr", "--dir", "DIR")),
	problem.New(problem.CAIsActive, "the CA in --ca-dir is already active").With(
		problem.Do("renew every client certificate").Run("cert", "renew", "--force", "FILE"),
		problem.Then("retire the old CAs").Run("cert", "ca", "retire")),
	problem.New(problem.BadLifetime, "--lifetime must be between one second and ten years").With(
		problem.Do("use --lifetime 10y or less")),
	problem.New(problem.CertificateQuota, "the quota of valid certificates is used up").With(
		problem.Do("wait until one expires, or ask an administrator to find one that was replaced or is unused").Run("cert", "list"),
		problem.Then("revoke it by its serial number").Run("cert", "revoke", "--only", "SERIAL")),
	problem.New(problem.FollowCopying, "this cluster follows another one, and the initial copy is incomplete").With(
		problem.Do(`wait for the copy; the output of "conclave follow" shows its progress`)),
	problem.New(problem.FollowsOther, "this cluster already follows a different source"),
	problem.New(problem.FollowAuth, "cannot enable authentication while this cluster follows another one, because that can lock all clients out of the source").With(
		problem.Do(`move the clients to this cluster, and run your "conclave follow" command again with --cut-over (docs/etcd.md)`),
		problem.Then("repeat this command")),
	problem.New(problem.NotReplicated, "the source applied the change, but it has not been replicated to this cluster yet").With(
		problem.Do(`do not repeat the change; check that "conclave follow" is running`)),
	problem.New(problem.DefragOutrun, "defragmentation cannot keep up with the write rate").With(
		problem.Do("retry when there are fewer writes")),

	remedies(problem.EvictsUnknown, problem.Do("check the ID").Run("member", "list")),
	remedies(problem.ValueLost,
		problem.Do("read it from a backup").RunOnHost("conclave", "snapshot", "get", "FILE", "KEY"),
		problem.Then("put or delete the key (docs/damage.md)"),
		problem.Do("to list the lost keys").Run("doctor")),
	remedies(problem.DataDamaged, problem.Do("retry, or use another endpoint; if the error persists").Run("doctor")),
	remedies(errcode.NotCapable, problem.Do("after all members run this version").Run("upgrade", "finish")),
	remedies(errcode.IsLearner, problem.Do("this member is a learner; set --endpoints to a voter")),
	remedies(errcode.TooManyLearners, problem.Do("promote or remove a learner, or raise --max-learners on all voters")),
}

// remedies returns the problem of an error that keeps its text.
func remedies(code problem.Code, all ...problem.Remedy) problem.Problem {
	return problem.Problem{Code: code, Remedies: all}
}

// Explain returns any error as a plain message with the remedies that are known for it. Under the names of
// etcd's programs, a server's text stays as it is.
func Explain(app *cli.App, err error) problem.Problem {
	p, ok := problem.From(err)
	if !ok {
		p = serverProblem(err, cmdline.Strict(app))
	}
	p.Message = cmdline.ErrorText(app, errors.New(p.Message))
	return p
}

func serverProblem(err error, verbatim bool) problem.Problem {
	p := problem.Problem{Code: errcode.Of(err), Message: err.Error()}
	plain := ""
	for _, known := range serverProblems {
		if known.Code == p.Code {
			plain = known.Message
			p.Remedies = known.Remedies
		}
	}

	serverErr := errcode.Find(err)
	if serverErr == nil || verbatim {
		return p
	}
	plain = cmp.Or(term.Escape(serverErr.Message), plain, serverErr.Error())
	p.Message = strings.Replace(p.Message, serverErr.Error(), plain, 1)
	return p
}
