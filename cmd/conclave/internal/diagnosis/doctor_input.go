package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// This file has the findings about how the doctor was run: its flags, its working directory and its user.

const noTakeoverChecks = "Note: no takeover check has run, because no data directory of etcd was found. " +
	"To check a switch from etcd, run the doctor with etcd's flags, user and working directory."

// mayBeEtcd reports whether all members respond, but none knows conclave's reports.
func mayBeEtcd(members []doctor.Member) bool {
	return len(members) > 0 && !slices.ContainsFunc(members, func(m doctor.Member) bool {
		return m.Raft != nil || m.Err != "" || m.NoReport != ""
	})
}

// noteLocalWait says what the server on this host is waiting for, unless flags select what to examine.
// No check of the endpoints can see that, because a waiting host has no client port.
func (p *doctorTarget) noteLocalWait(c *cli.Context) {
	if c.IsSet("endpoints") || len(session.GivenServerFlags(c)) > 0 {
		p.noteRestoreRequest(c)
		return
	}
	waiting := session.LocalWaitReason(c)
	if waiting == "" {
		return
	}
	if p.host == nil {
		waiting += ". To check this host and its peers, run the doctor with the server's flags"
	}
	session.PrintMessage(c.App.ErrWriter, "Note: ", "this host is "+waiting+".")
}

// noteUnreadableSettings adds sudo to the error of a configuration file that the caller may not read.
func noteUnreadableSettings(c *cli.Context, err error) {
	file := cmp.Or(c.String("config-file"), session.PackagedSettings)
	if denial := session.Unreadable(file); denial != nil && strings.Contains(err.Error(), file) {
		session.PrintProblem(c.App.ErrWriter, c.App, "Warning: ", *denial)
	}
}

// noteRestoreRequest says that the examined settings have a restore request, which replaces some of them.
func (p *doctorTarget) noteRestoreRequest(c *cli.Context) {
	if p.settings == nil {
		return
	}
	if request := host.DescribeRequest(p.settings.Config.DataDir); request != "" {
		session.PrintMessage(c.App.ErrWriter, "Note: ", request+".")
	}
}

// noteUnknownUser says that root cannot check the permissions of a stopped member if it owns all of its files.
func (p *doctorTarget) noteUnknownUser(c *cli.Context) {
	if p.settings == nil || p.Elsewhere || p.host.TakesOver() {
		return
	}

	cfg := p.settings.Config.WithDefaults()
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "member")); err != nil {
		return
	}
	if _, known := access.MemberUser(cfg); !known {
		session.PrintMessage(c.App.ErrWriter, "Note: ", fmt.Sprintf("--data-dir %q belongs to root, so permissions were checked as root. "+
			"If the member runs as another user, make that user the owner.", cfg.DataDir))
	}
}

// inputErrors returns the errors for the flags, variables and keys that a start would refuse. The first one
// determines the exit code.
func inputErrors(c *cli.Context, server *settings.Settings) []error {
	if server == nil {
		return nil
	}
	return append(cmdline.UnknownFlags(c), server.Refusals()...)
}

// bypassedEtcds returns an error for each running etcd whose default directory a start would not use.
func bypassedEtcds(server *settings.Settings) (errs []error) {
	for _, dir := range server.Hidden {
		if probe.EtcdRunsOn(dir, server.Config.WalDir) {
			errs = append(errs, fmt.Errorf("etcd is running on %s, but conclave would start from %s: move %[2]s away, "+
				"or set --data-dir to the directory to use", dir, server.Config.WithDefaults().DataDir))
		}
	}
	return errs
}

// withInput adds the refusals to the check "settings", which is the first, and the ignored settings after it.
func (p *doctorTarget) withInput(results []doctor.Result, refusals []error) []doctor.Result {
	if !p.Elsewhere {
		refusals = append(refusals, bypassedEtcds(p.settings)...)

		user, _ := access.MemberUser(p.settings.Config.WithDefaults()) // or else root
		if err := user.CheckConfigFile(p.settings.File); err != nil {
			refusals = append(refusals, err)
		}
	}
	for _, err := range refusals {
		results[0].Add(health.SettingsInvalid.From(err))
	}

	mistakes, notes := p.settings.Report()
	if p.host.TakesOver() && p.settings.DataLoss == "" { // they do not stop the switch
		mistakes, notes = nil, append(mistakes, notes...)
	}
	return slices.Insert(results, 1, doctor.IgnoredSettings(mistakes, notes))
}

// explainDenial returns the results to show: those of asWrongUser if this user cannot enter the data directory.
func (p *doctorTarget) explainDenial(results []doctor.Result) []doctor.Result {
	if p.settings == nil {
		return results
	}
	_, err := os.Stat(filepath.Join(p.settings.Config.WithDefaults().DataDir, "member", "snap"))
	if !errors.Is(err, fs.ErrPermission) {
		return results
	}
	return asWrongUser(results)
}

// asWrongUser adds the remedy to the check "data-directory", and returns the results that do not follow from its failure.
func asWrongUser(results []doctor.Result) []doctor.Result {
	const cause = "data-directory"
	denied := func(r doctor.Result) bool {
		return len(r.Problems) == 1 && strings.Contains(r.Problems[0], fs.ErrPermission.Error())
	}
	i := slices.IndexFunc(results, func(r doctor.Result) bool { return r.Check == cause && denied(r) })
	if i < 0 {
		return results
	}

	c := conditionOf(results[i], results[i].Problems[0])
	c.Severity = health.Failure // a line without a condition has none
	c.Remedies = append(c.Remedies, problem.Do("most checks need this directory, so run the doctor as the user that runs etcd or conclave"))
	results[i] = doctor.Result{Check: cause, Group: results[i].Group}
	results[i].Add(c)

	return slices.DeleteFunc(slices.Clone(results), func(r doctor.Result) bool {
		return r.Check != cause && (r.State == doctor.Unknown || denied(r))
	})
}
