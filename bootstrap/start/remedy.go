package start

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// or returns the problem with one more remedy.
func (p Problem) or(fix Fix, format string, args ...any) Problem {
	return p.orStep(fix, problem.Do(format, args...))
}

func (p Problem) orStep(fix Fix, first problem.Remedy) Problem {
	p.Remedies = append(slices.Clone(p.Remedies), Remedy{fix, []problem.Remedy{first}})
	return p
}

// then adds a step to the last remedy.
func (p Problem) then(format string, args ...any) Problem {
	p, last := p.lastRemedy()
	last.Steps = append(last.Steps, problem.Then(format, args...))
	return p
}

// run gives the last step a command that connects to the cluster.
func (p Problem) run(args ...string) Problem {
	p, last := p.lastRemedy()
	step := &last.Steps[len(last.Steps)-1]
	*step = step.Run(args...)
	return p
}

// runOnHost gives the last step a command that takes no connection flags.
func (p Problem) runOnHost(args ...string) Problem {
	p, last := p.run(args...).lastRemedy()
	last.Steps[len(last.Steps)-1].OnHost = true
	return p
}

// lastRemedy returns a copy of the problem, and that copy's last remedy.
func (p Problem) lastRemedy() (Problem, *Remedy) {
	p.Remedies = slices.Clone(p.Remedies)
	last := &p.Remedies[len(p.Remedies)-1]
	last.Steps = slices.Clone(last.Steps)
	return p, last
}

// addMemberFlags makes the commands of a step's remedies find this member.
func (e Evidence) addMemberFlags(s Step) Step {
	s.Problem.Remedies = slices.Clone(s.Problem.Remedies)
	for i, remedy := range s.Problem.Remedies {
		steps := make([]problem.Remedy, len(remedy.Steps))
		for j, step := range remedy.Steps {
			steps[j] = e.Settings.MemberFlags.AddTo(step)
		}
		s.Problem.Remedies[i].Steps = steps
	}
	return s
}

// restoreInPlace adds the steps that replace this member's data with a snapshot, for a cluster of these members.
func (p Problem) restoreInPlace(e Evidence, initialCluster string) Problem {
	command := []string{
		"snapshot", "restore", "FILE", "--data-dir", e.Dir.AbsolutePath, "--name", e.Settings.Name,
		"--initial-cluster", initialCluster, "--initial-advertise-peer-urls", strings.Join(e.Settings.PeerURLs, ","),
	}
	if e.Dir.AbsoluteWAL != "" {
		command = append(command, "--wal-dir", e.Dir.AbsoluteWAL)
	}
	return p.runOnHost("reset").then("restore it").runOnHost(command...).
		then("repeat both steps for the other members, with the same file and their own names, URLs and directories")
}

func (e Evidence) addCommand() []string {
	return []string{"member", "add", cmp.Or(e.Settings.Name, "NAME"), "--peer-urls=" + cmp.Or(strings.Join(e.Settings.PeerURLs, ","), "URL")}
}

// moveCommand returns the command that lets this host into the other cluster among its peers. A restored cluster may list
// the host already, as a founder that has not started, and so has no name.
func (e Evidence) moveCommand() []string {
	for _, p := range e.Peers {
		for _, m := range p.Members {
			if !p.Is(e.Dir.Cluster) && slices.ContainsFunc(m.PeerURLs, e.isSelf) {
				return readmitCommand(strconv.FormatUint(m.ID, 16))
			}
		}
	}
	return e.addCommand()
}

func readmitCommand(name string) []string {
	return []string{"member", "readmit", cmp.Or(name, "NAME")}
}

// orJoinAgain adds the remedy for a host that must join a cluster with an empty data directory. The remedy's text
// begins with condition. command adds the host if autopilot does not.
func (p Problem) orJoinAgain(e Evidence, condition string, command []string) Problem {
	const start = "start it with --initial-cluster-state existing"
	needsOperator := e.Settings.listsOwnMembers() && slices.Equal(command, e.addCommand())
	if e.Settings.CanRejoin && !needsOperator {
		return p.or(SetAside, "%s, reset this host", condition).runOnHost("reset").then(start)
	}

	p = p.or(SetAside, "%s, on the cluster", condition).run(command...).
		then("on this host").runOnHost("reset")
	if e.Settings.AwaitsAddition() {
		return p.then(start)
	}
	return p.then(start + ", and the flags that the first command prints")
}

// orReadmit is orJoinAgain for a member whose data is lost.
func (p Problem) orReadmit(e Evidence, condition string) Problem {
	return p.orJoinAgain(e, condition, readmitCommand(e.Settings.Name))
}

// orReinstall follows orJoinAgain if the host may have been evicted.
func (p Problem) orReinstall() Problem {
	return p.or(SetAside, "if the host was evicted, reinstall it first, and add it with --join-token")
}

const whenToRecover = "only if the disks of a majority are permanently lost, on a member that has its data"

func (p Problem) orRecover() Problem {
	return p.or(RecoverSurvivor, whenToRecover).runOnHost("recover")
}

// orCompare is the first remedy for two clusters that may both have taken writes.
func (p Problem) orCompare() Problem {
	return p.or(CompareData, "first save a snapshot of each, and compare them").runOnHost("snapshot", "diff", "FILE1", "FILE2")
}

// orLeaveRecorded adds the remedy for an empty host that a running cluster no longer lists, and that is tied to it
// only by its host record. members are the members of that cluster.
func (p Problem) orLeaveRecorded(e Evidence, members []Peer) Problem {
	recorded := e.Record != nil && e.Dir.Content == Empty && !e.Settings.Existing
	stillTied := slices.ContainsFunc(members, func(peer Peer) bool { return e.inDiscovery(peer) || peer.ListedAs.ID != 0 })
	if !recorded || stillTied || e.Discovery.Failure != "" {
		return p
	}
	return p.or(ForgetCluster, "the host record %s ties this host to that cluster. Only if the host has left it permanently, "+
		"and is to form a separate cluster, stop it and delete the record, with this member's flags", e.Record.Path).
		runOnHost("reset", "--forget-cluster")
}
