package diagnosis

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// This file finds likely causes for a terminal. They are inferences, so they change no result and no exit code.

// screen returns the results with the causes that the settings, the caller and the host's wait suggest.
func (p *doctorTarget) screen(c *cli.Context, results []doctor.Result) doctorScreen {
	s := doctorScreen{app: c.App, results: results, verbose: c.Bool("verbose")}
	if denial := p.denial(results); denial != nil {
		s.explainDenial(*denial)
		return s
	}

	switch {
	case p.settings != nil && !p.Elsewhere:
		dataDir := p.settings.Config.WithDefaults().DataDir
		s.waiting = host.WaitingFor(dataDir)
		s.restoring = host.DescribeRequest(dataDir) != ""
		s.explainStopped(dataDir)
	case p.settings == nil && !c.IsSet("endpoints"):
		if s.waiting = session.LocalWaitReason(c); s.waiting != "" {
			s.remarks = append(s.remarks, health.Condition{Message: "to check this host and its peers, run the doctor with the server's flags"})
		}
	}

	// That check needs the member's URLs and the peers' responses, so neither can block now.
	if s.hasState("ports", doctor.OK) && !p.host.TakesOver() {
		peer, client := probe.ListenURLs(p.host)
		known, _ := p.host.Peers(c.Context) // the check has passed
		s.explainNeverStarted(p.settings.Config.WithDefaults().DataDir, known)
		s.explainNetwork(hostNetwork{
			listenPeer: peer, listenClient: client, answers: p.host.Answers(c.Context),
			waitsForMore: known.Missing != "" || p.isStandby(c, known) || s.restoring,
		})
	}
	return s
}

// isStandby reports whether autopilot has reached this host, and keeps it as a spare.
func (p *doctorTarget) isStandby(c *cli.Context, known doctor.Peers) bool {
	return slices.ContainsFunc(p.host.Members(c.Context), func(m doctor.Member) bool {
		return slices.Contains(m.Raft.GetAutopilot().GetStandbys(), known.Name)
	})
}

// denial returns the problem of a caller who may not read the member's files, if checks have suffered from that.
func (p *doctorTarget) denial(results []doctor.Result) *problem.Problem {
	switch {
	case doctor.Passed(results):
		return nil
	case p.settings == nil:
		return p.client.LocalDenial()
	case p.Elsewhere:
		return session.Unreadable(p.settings.Config.ClusterSecretFile)
	}
	return session.UnreadableMember(p.settings.Config.WithDefaults())
}

// explainDenial begins the screen with a denial. The checks that it has stopped are shown as unknown, because their
// remedies are for the member's own user, and would open its files to the caller.
func (s *doctorScreen) explainDenial(denial problem.Problem) {
	s.causes = append(s.causes, health.Condition{Message: "Not everything was checked: " + denial.Message, Remedies: denial.Remedies})
	if s.verbose {
		return
	}

	const reason = "not checked as this user; if the member runs as this user, see --verbose"
	isOther := func(line string) bool {
		denied := strings.Contains(line, fs.ErrPermission.Error()) || strings.Contains(line, "not readable by this user")
		return !denied && !strings.Contains(line, "if the server uses TLS")
	}

	s.results = slices.Clone(s.results)
	for i, r := range s.results {
		onlyDenied := r.State == doctor.Failed && !slices.ContainsFunc(r.Problems, isOther)
		if onlyDenied || r.State == doctor.Unknown {
			s.results[i] = doctor.Result{Check: r.Check, Group: r.Group, State: doctor.Unknown, Note: reason}
		}
	}
}

// explainStopped says that this host's member has run, and is down now. No check fails for that, because the doctor
// also runs before a start.
func (s *doctorScreen) explainStopped(dataDir string) {
	urls, _ := host.ClientURLs(dataDir) // a check reports an unreadable directory
	s.stopped = len(urls) > 0 && s.waiting == "" && durable.IsUnlocked(dataDir)
	if s.stopped {
		s.causes = append(s.causes, health.Condition{
			Message:  "The member on this host is not running.",
			Remedies: []problem.Remedy{problem.Do("unless you have stopped it, read its log (with systemd: journalctl -u conclave), and start it")},
		})
	}
}

// explainNeverStarted is explainStopped for a host without a member.
func (s *doctorScreen) explainNeverStarted(dataDir string, known doctor.Peers) {
	mayLackVolume := known.Emptied && !s.hasState("membership", doctor.OK)
	hasRun := s.stopped || known.Formed || mayLackVolume
	if hasRun || s.waiting != "" || !durable.IsUnlocked(dataDir) {
		return
	}

	s.stopped = true
	s.causes = append(s.causes, health.Condition{
		Message:  "The member on this host has not been started yet, or its start has failed.",
		Remedies: []problem.Remedy{problem.Do("if you have started it, read its log (with systemd: journalctl -u conclave); otherwise start it once no check fails")},
	})
}

// hostNetwork describes the listeners and connections of this host.
type hostNetwork struct {
	listenPeer, listenClient []string
	answers                  []doctor.Answer
	// waitsForMore is set if the host would wait even if all others could reach it.
	waitsForMore bool
}

// explainNetwork says why other hosts may not reach this one, which it cannot test from here.
func (s *doctorScreen) explainNetwork(n hostNetwork) {
	var own []string
	others, responding := 0, 0
	for _, a := range n.answers {
		switch {
		case a.Own:
			own = append(own, a.URL)
		case a.State == doctor.Serves, a.State == doctor.Waits:
			responding++
			fallthrough
		default:
			others++
		}
	}

	advertised := strings.Join(own, ",")
	isRemote := len(own) > 0 && others > 0 && !config.OnlyLocal(own)
	hasSymptom := s.waiting != "" || !doctor.Passed(s.results) // a proxy may forward to localhost
	isExplained := s.hasState("membership", doctor.Failed) || s.hasCondition(health.HostRemoved)
	switch {
	case !isRemote || !hasSymptom:
	case config.OnlyLocal(n.listenPeer):
		s.causes = append(s.causes, health.Condition{
			Message:  fmt.Sprintf("This member listens for peers only on localhost (--listen-peer-urls %s), but they connect to %s.", strings.Join(n.listenPeer, ","), advertised),
			Remedies: []problem.Remedy{problem.Do("unless a proxy forwards to it, set that flag to an address of this host, and restart the member")},
		})
	case s.waiting != "" && !n.waitsForMore && responding == others && !isExplained:
		s.causes = append(s.causes, health.Condition{
			Message:  "The other hosts may not reach this one, although it reaches them.",
			Remedies: []problem.Remedy{problem.Do("if this persists, allow their connections to %s in the firewalls; conclave doctor on another host tests that", advertised)},
		})
	}

	if config.OnlyLocal(n.listenClient) && !s.hasCondition(health.LocalClientsOnly) {
		s.remarks = append(s.remarks, health.Condition{Message: "with these settings, clients can connect only from this host. For other hosts, " +
			"set --listen-client-urls and --advertise-client-urls, but only with TLS and authentication, or on a trusted network"})
	}
}

func (s *doctorScreen) hasState(check, state string) bool {
	return slices.ContainsFunc(s.results, func(r doctor.Result) bool { return r.Check == check && r.State == state })
}

func (s *doctorScreen) hasCondition(kind health.Kind) bool {
	return slices.ContainsFunc(s.results, func(r doctor.Result) bool {
		return slices.ContainsFunc(r.Conditions, func(c health.Condition) bool { return c.Code == kind.Code })
	})
}

// duringRestore replaces the remedies for lost disks and stopped members, because "conclave restore" has emptied this host.
func duringRestore(c health.Condition) health.Condition {
	if c.Code == health.HostEmptied.Code || c.Code == health.NoMemberServing.Code {
		c.Message = "no member is serving, because the restore has not finished"
		c.Remedies = []problem.Remedy{
			problem.Do("start the member on every host, and read its log (with systemd: journalctl -u conclave)"),
			problem.Do("if the hosts keep waiting for each other, stop all of them, and run conclave restore again on each"),
		}
	}
	return c
}

// The messages for a refused connection. A group is the address.
var (
	refusedClient = lazy.Regexp(`dial tcp (\S+): connect: connection refused$`)
	refusedPeer   = lazy.Regexp(`\(https?://(\S+)\): connection refused$`)
	refusedLink   = lazy.Regexp(`\(dial .*: connection refused\)$`)
)

// withListenAdvice adds the other cause of a connection that another host refuses: its member may be running, and
// listen only on localhost.
func withListenAdvice(c health.Condition) health.Condition {
	if c.Code == health.LinkBroken.Code && refusedLink().MatchString(c.Message) { // that member is running
		c.Message = refusedLink().ReplaceAllString(c.Message, "(connection refused)")
		c.Remedies = slices.Insert(slices.Clone(c.Remedies), 0, problem.Do("check that its --listen-peer-urls has that address, and not only localhost"))
		return c
	}

	flag := "--listen-client-urls"
	match := refusedClient().FindStringSubmatch(c.Message)
	if c.Code == health.PeerStopped.Code {
		flag = "--listen-peer-urls"
		match = refusedPeer().FindStringSubmatch(c.Message)
	}
	if match == nil || config.OnlyLocal([]string{"http://" + match[1]}) {
		return c
	}

	c.Message = refusedClient().ReplaceAllString(c.Message, "connection refused")
	c.Remedies = slices.Insert(slices.Clone(c.Remedies), 0, problem.Do("it is stopped, or its %s has only localhost", flag))
	return c
}
