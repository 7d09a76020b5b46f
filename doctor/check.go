package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
)

// Limit is how long all checks together may take. It allows for discovery, and for three rounds of requests
// to members that are slow or silent.
const Limit = 15 * time.Second

// Reader is a set of places that use a check.
type Reader uint8

// The readers.
const (
	Command Reader = 1 << iota // conclave doctor
	Start                      // a server whose start is taking long
	Debug                      // conclave debug raft, for several members
	Ready                      // /readyz
	Live                       // /livez
)

// The groups, in the order in which they are shown.
const (
	Lists        = "records and lists"
	Reachability = "reachability"
	Schemes      = "schemes"
	Certificates = "certificates"
	Clocks       = "clocks"
	Disks        = "disks"
	Backups      = "backups"
	Versions     = "versions"
	Quorum       = "quorum"
	Clients      = "service to clients"
)

// Check describes one diagnostic check.
type Check struct {
	Name, Group string
	Readers     Reader
	// Exactly one of these is set, depending on what the check examines.
	Host    func(context.Context, Host) Finding
	Members func([]Member) Finding
	Service func(context.Context, Service) error
	// First marks a prerequisite: if it fails, the other checks cannot run.
	First bool
	// Here marks a check that applies only if this host has a member.
	Here bool
	// Each marks a check that examines every member, and is incomplete if a report is missing.
	Each bool

	// liveness marks a check of which members are up. A status skips it, and uses its own table of members.
	liveness bool
	// optional means that a cluster can be healthy although the check could not run.
	optional bool
}

// Finding is the outcome of a check.
type Finding struct {
	// Problems has one line for each fault, which ends with the remedy.
	Problems []string
	// Note is information from a check that found nothing wrong. It may have several lines.
	Note string
	// Skipped is the reason why there is nothing to check, such as a cluster that has not formed.
	Skipped string
	// Unknown is the reason why the check, or a part of it, applies but could not run.
	Unknown string
	// Conditions has the problems, warnings and notes as data.
	Conditions []health.Condition
}

// Add adds a condition, and its line to the field for its severity.
func (f *Finding) Add(c health.Condition) {
	f.Conditions = append(f.Conditions, c)
	switch {
	case c.Severity.FailsCheck():
		f.Problems = append(f.Problems, c.Error())
	case c.Severity == health.Unknown:
		f.Unknown = strings.TrimPrefix(f.Unknown+"\n"+c.Error(), "\n")
	default:
		f.addNote(c.Error())
	}
}

// The states of a Result.
const (
	OK      = "ok"
	Failed  = "failed"
	Skipped = "skipped"
	Unknown = "unknown"
)

// Passed reports whether no check has failed and none is unknown.
func Passed(results []Result) bool {
	return !slices.ContainsFunc(results, func(r Result) bool { return r.State == Failed || r.State == Unknown })
}

// Result is a check with its outcome.
type Result struct {
	Check    string   `json:"check"`
	Group    string   `json:"group"`
	State    string   `json:"state"`
	Note     string   `json:"note,omitempty"`
	Problems []string `json:"problems,omitempty"`
	// Conditions has the problems, warnings and notes as data.
	Conditions []health.Condition `json:"conditions,omitempty"`
}

// Add adds a problem, or a warning or note, to the result of a check that has run.
func (r *Result) Add(c health.Condition) {
	r.Conditions = append(r.Conditions, c)
	if !c.Severity.FailsCheck() {
		r.Note = strings.TrimPrefix(r.Note+"\n"+c.Error(), "\n")
		return
	}

	r.State = Failed
	r.Problems = append(r.Problems, c.Error())
}

// All lists every check, except those that apply only before the takeover of an etcd.
func All() []Check {
	return []Check{
		{Name: "settings", Group: Lists, Readers: Command, Host: settings, First: true},
		{Name: "peers", Group: Lists, Readers: Command, Host: peers},
		{Name: "discovery-exec", Group: Lists, Readers: Command, Host: discoveryCommand, Here: true},
		{Name: "data-directory", Group: Lists, Readers: Command, Host: directory, Here: true},
		{Name: "membership", Group: Lists, Readers: Command, Host: withAnswers(membership), Here: true},
		{Name: "member-names", Group: Lists, Readers: Command | Start | Debug, Members: names},
		{Name: "conflicts", Group: Lists, Readers: Command, Members: conflicts},
		{Name: "notices", Group: Lists, Readers: Command, Members: noticesOf("notices")},
		{Name: "host-names", Group: Reachability, Readers: Command | Start, Host: withPeers(hostNames)},
		{Name: "ports", Group: Reachability, Readers: Command, Host: withAnswers(ports), Here: true},
		{Name: "members", Group: Reachability, Readers: Command | Start, Host: withAnswers(unreachableMembers)},
		{Name: "endpoints", Group: Reachability, Readers: Command, Members: endpoints, First: true, liveness: true},
		{Name: "both-ways", Group: Reachability, Readers: Command | Start | Debug, Members: links, Each: true},
		{Name: "schemes", Group: Schemes, Readers: Command | Start, Host: withPeers(schemes)},
		{Name: "certificate-files", Group: Certificates, Readers: Command | Start, Host: files},
		{Name: "shown-certificates", Group: Certificates, Readers: Command | Start, Host: withAnswers(peerCertificates)},
		{Name: "certificate-ends", Group: Certificates, Readers: Command, Members: certificateExpiry, Each: true},
		{Name: "cluster-secret", Group: Certificates, Readers: Command, Host: secret, Here: true},
		{Name: "evicted-cas", Group: Certificates, Readers: Command, Members: evictedCAs},
		{Name: "login-rules", Group: Certificates, Readers: Command, Members: loginRules},
		{Name: "adoption", Group: Certificates, Readers: Command, Members: noticesOf("adoption")},
		{Name: "old-clients", Group: Certificates, Readers: Command, Members: noticesOf("old-clients"), Each: true, optional: true},
		{Name: "this-clock", Group: Clocks, Readers: Command | Start, Host: withAnswers(clock)},
		{Name: "member-clocks", Group: Clocks, Readers: Command | Debug, Members: memberClocks, Each: true},
		{Name: "free-space", Group: Disks, Readers: Command | Start, Host: space, Here: true},
		{Name: "set-aside", Group: Disks, Readers: Command, Host: setAside, Here: true},
		{Name: "member-disks", Group: Disks, Readers: Command, Members: memberDisks, Each: true},
		{Name: "integrity", Group: Disks, Readers: Command, Members: integrity, Each: true},
		{Name: "quota", Group: Disks, Readers: Command, Members: quotas, Each: true},
		{Name: "memory", Group: Disks, Readers: Command, Members: memoryUsage, Each: true, optional: true},
		{Name: "last-snapshot", Group: Backups, Readers: Command, Members: backups},
		{Name: "feature-level", Group: Versions, Readers: Command, Members: levels, optional: true},
		{Name: "leader", Group: Quorum, Readers: Command, Members: leader, liveness: true},
		{Name: "service", Group: Quorum, Readers: Command, Host: withAnswers(service)},
		{Name: "serving", Group: Quorum, Readers: Command, Members: serving, Each: true, liveness: true},
		{Name: "autopilot", Group: Quorum, Readers: Command, Members: autopilot, optional: true},
		{Name: "zones", Group: Quorum, Readers: Command, Members: zones, optional: true},
		{Name: "nodes", Group: Quorum, Readers: Command, Members: nodes, optional: true},
		{Name: "follow", Group: Clients, Readers: Command, Members: following},
		{Name: "clients", Group: Clients, Readers: Command, Members: clients, optional: true},
		{Name: "data_corruption", Group: Clients, Readers: Ready, Service: noCorruption},
		{Name: "serializable_read", Group: Clients, Readers: Ready | Live, Service: serializableRead},
		{Name: "linearizable_read", Group: Clients, Readers: Ready, Service: linearizableRead},
		{Name: "non_learner", Group: Clients, Readers: Ready, Service: nonLearner},
	}
}

// Patient is the host and the cluster that the checks examine. Host is nil without settings of a
// server. Members asks every known member once.
type Patient struct {
	Host Host
	// Elsewhere is set if this host will not be a member.
	Elsewhere bool
	Members   func(context.Context) []Member
}

// Run runs the checks for reader, all at the same time, and returns within Limit. The results
// have the order of All.
func Run(ctx context.Context, reader Reader, p Patient) []Result {
	results := run(ctx, Limit, checksFor(p.Host), reader, p)
	attributeToRestore(results)
	return results
}

func run(ctx context.Context, limit time.Duration, all []Check, reader Reader, p Patient) []Result {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	type outcome struct {
		at      int
		finding Finding
	}

	var results []Result
	outcomes := make(chan outcome, len(all)) // buffered, so that a check that times out can still exit
	for _, c := range all {
		lacksHost := c.Host != nil && p.Host == nil
		lacksMember := c.Here && p.Elsewhere
		if c.Readers&reader == 0 || lacksHost || lacksMember {
			continue
		}

		at := len(results)
		timedOut := health.HostCheckTimedOut
		if c.Host == nil {
			timedOut = health.CheckTimedOut
		}
		results = append(results, Result{Check: c.Name, Group: c.Group})
		results[at].Add(timedOut.New(health.Args{"limit": limit})) // until its outcome arrives
		go func() { outcomes <- outcome{at, c.run(ctx, p)} }()
	}

	for range results {
		select {
		case o := <-outcomes:
			results[o.at].setFinding(o.finding)
		case <-ctx.Done():
			// Outcomes that arrived at the same moment count.
			for len(outcomes) > 0 {
				o := <-outcomes
				results[o.at].setFinding(o.finding)
			}
			return results
		}
	}
	return results
}

// run runs the check, or says why it cannot.
func (c Check) run(ctx context.Context, p Patient) Finding {
	if c.Host == nil {
		members := p.Members(ctx)
		switch {
		case c.First && len(members) > 0:
		case !slices.ContainsFunc(members, func(m Member) bool { return m.Raft != nil }):
			return p.withoutReports(ctx, members)
		case c.Each:
			return p.markIncomplete(ctx, members, c.Members(members))
		}
		return c.Members(members)
	}
	if p.Host.Settings() != nil && !c.First && !p.Host.TakesOver() {
		return Finding{Unknown: invalidSettings}
	}
	return c.Host(ctx, p.Host)
}

func (r *Result) setFinding(f Finding) {
	*r = Result{Check: r.Check, Group: r.Group, State: OK, Note: f.Note, Problems: f.Problems, Conditions: f.Conditions}
	switch {
	case len(f.Problems) > 0:
		r.State = Failed
	case f.Unknown != "":
		r.State = Unknown
		r.Note = f.Unknown
	case f.Skipped != "":
		r.State = Skipped
		r.Note = f.Skipped
	}
}
