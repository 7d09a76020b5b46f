package doctor

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Member is the report of one running member about itself and the others. It needs no quorum.
type Member struct {
	At   string                 `json:"at,omitempty"` // the URL it was asked at
	Raft *conclavepb.RaftReport `json:"raft"`         // nil: it did not answer, or runs etcd
	// Levels are the feature levels as it knows them, nil where unknown.
	Levels *conclavepb.UpgradeStatusResponse `json:"levels,omitempty"`
	// NoLevels is why the request for them failed.
	NoLevels string `json:"-"`
	// Figures are for the console; nil if the member sent none.
	Figures *conclavepb.MemberFigures `json:"figures,omitempty"`
	// Err is why the member does not respond. If Raft is nil without an error, it runs etcd.
	Err     string `json:"error,omitempty"`
	Advised bool   `json:"-"` // Err says what to do
	// NoReport is why a serving member sent no report, unless it runs etcd.
	NoReport string `json:"no_report,omitempty"`
	// Endings are the certificates of the member and of the caller that expire soon, one line
	// each, which says what to do.
	Endings []string `json:"endings,omitempty"`
	// Hides is the member that the cluster lists with this URL, if another member responds there.
	Hides string `json:"hides,omitempty"`
}

// label returns the member's name for a problem, or its id if it has no name.
func (m Member) label() string { return cmp.Or(m.Raft.GetName(), m.Raft.GetMemberId()) }

// newestReport returns the report with the newest membership.
func newestReport(all []Member) *conclavepb.RaftReport {
	var out *conclavepb.RaftReport
	for _, m := range all {
		if m.Raft.GetAppliedIndex() >= out.GetAppliedIndex() && len(m.Raft.GetMembership().GetServers()) > 0 {
			out = m.Raft
		}
	}
	return out
}

// endpoints says which members that were asked gave no answer.
func endpoints(all []Member) (f Finding) {
	withoutDetails := 0
	var firstReady Member
	for _, m := range all {
		if m.Raft.GetReady() && firstReady.Raft == nil {
			firstReady = m
		} else if m.Raft.GetReady() && conclavepb.OtherCluster(m.Raft, firstReady.Raft) {
			f.Add(health.EndpointsMixed.New(health.Args{"endpoint": firstReady.At, "other": m.At}))
		}
		if m.NoReport != "" {
			f.Unknown = fmt.Sprintf("%s serves clients but sent no report: %s", m.At, m.NoReport)
		} else if m.Raft == nil && m.Err == "" {
			withoutDetails++
		}
		if m.Hides != "" {
			f.Add(health.EndpointHidden.New(health.Args{"member": m.Hides, "url": m.At, "other": m.label()}))
		}
		switch {
		case m.Err != "" && m.Advised:
			f.Add(health.EndpointDown.Text(m.At + " is not responding: " + m.Err))
		case m.Err != "":
			f.Add(health.EndpointDown.New(health.Args{"endpoint": m.At, "error": m.Err}))
		}
	}

	f.Note = fmt.Sprintf("%d queried, all responded", len(all))
	if withoutDetails > 0 {
		f.Note += fmt.Sprintf("; %d run etcd and report no details", withoutDetails)
	}
	return f
}

// names finds members that share a name.
func names(all []Member) (f Finding) {
	urls := map[string][]string{}
	servers := newestReport(all).GetMembership().GetServers()
	for _, s := range servers {
		if s.GetName() != "" {
			urls[s.Name] = append(urls[s.Name], fmt.Sprintf("%s at %s", s.Id, strings.Join(s.PeerUrls, ",")))
		}
	}
	for _, s := range servers {
		if same := urls[s.GetName()]; len(same) > 1 {
			f.Add(health.MemberNameShared.New(health.Args{"number": len(same), "name": s.Name, "members": strings.Join(same, "; ")}))
			delete(urls, s.Name) // report each name once
		}
	}
	return f
}

// conflicts lists what the members have found in discovery, such as another cluster, and members that run twice.
func conflicts(all []Member) (f Finding) {
	for _, r := range reportsOf(all) {
		for _, c := range r.GetConflicts() {
			found := health.MemberConflict.Text(c.GetMessage())
			if c.GetCondition() != nil {
				found = health.FromProto(c.GetCondition())
			}
			found = printableCondition(found)
			if !slices.Contains(f.Problems, found.Error()) {
				f.Add(found)
			}
		}
	}
	return f
}

// links finds members that reach each other in one direction only, or not at all.
func links(all []Member) (f Finding) {
	byID := map[string]Member{}
	for _, m := range all {
		if m.Raft != nil {
			byID[m.Raft.MemberId] = m
		}
	}

	peerURLs := map[string]string{}
	for _, s := range newestReport(all).GetMembership().GetServers() {
		peerURLs[s.Id] = strings.Join(s.PeerUrls, ",")
	}

	for _, m := range all {
		for _, p := range m.Raft.GetPeers() {
			peer, isRunning := byID[p.Id]
			if !isRunning || p.Outbound || p.Error == "" {
				continue // another check reports members that do not run
			}
			f.Add(health.LinkBroken.New(health.Args{
				"member":   m.label(),
				"peer":     peer.label(),
				"url":      peerURLs[p.Id],
				"error":    p.Error,
				"hostname": dnsName(peerURLs[p.Id]),
			}))
		}
	}
	return f
}

// dnsName returns the first host that is not an IP address in URLs that commas separate, or "".
func dnsName(urls string) string {
	for u := range strings.SplitSeq(urls, ",") {
		name := HostOf(u)
		if _, err := netip.ParseAddr(name); err != nil && name != "" {
			return name
		}
	}
	return ""
}

// memberClocks finds the member whose clock differs from most others.
func memberClocks(all []Member) (f Finding) {
	for _, m := range all {
		skewedPeers := 0
		maxSkew := 0.0
		peers := m.Raft.GetPeers()
		for _, p := range peers {
			// Count a peer only if the skew exceeds one second beyond the round trip, which bounds the measurement error.
			if skew := math.Abs(p.ClockSkewSeconds) - p.RoundTripSeconds; skew > 1 {
				skewedPeers++
				maxSkew = max(maxSkew, skew)
			}
		}
		if skewedPeers > len(peers)/2 {
			f.Add(health.MemberClock.New(health.Args{"member": m.label(), "number": skewedPeers, "seconds": fmt.Sprintf("%.1f", maxSkew)}))
		}
	}
	return f
}

// hasFreeSpaceStat reports whether a member has reported its free space. During a write, 0 means not measured.
func hasFreeSpaceStat(disk *conclavepb.RaftDisk) bool {
	return disk != nil && (disk.GetFreeBytes() > 0 || disk.GetStuckSeconds() == 0)
}

// corruptAlarm returns the condition with the remedy for a CORRUPT alarm.
func corruptAlarm(alarm string, r *conclavepb.RaftReport) health.Condition {
	_, id, _ := strings.Cut(alarm, " of member ")
	args := health.Args{"alarm": alarm, "id": id}
	switch {
	case id == "0":
		return health.CorruptUnnamed.New(args)
	case !slices.ContainsFunc(r.GetMembership().GetServers(), func(s *conclavepb.RaftServer) bool { return s.GetId() == id }):
		return health.CorruptRemoved.New(args)
	case r.GetAutopilot() != nil:
		return health.CorruptWithAutopilot.New(args)
	}
	return health.CorruptMember.New(args)
}

// levels finds an unfinished upgrade.
func levels(all []Member) Finding {
	var highest *conclavepb.UpgradeStatusResponse
	for _, m := range all {
		if m.Levels.GetLevel() >= highest.GetLevel() && m.Levels != nil {
			highest = m.Levels
		}
	}

	var f Finding
	switch {
	case highest == nil:
		return Finding{Skipped: "no member reports its feature level", Unknown: levelsError(all)}
	case highest.GetCapable() > highest.GetLevel():
		f.Add(health.UpgradeUnfinished.New(health.Args{"level": highest.GetLevel(), "supported": highest.GetCapable()}))
	case highest.GetCapable() == 0:
		f.Note = fmt.Sprintf("feature level %d; not all members have started yet", highest.GetLevel())
	default:
		f.Note = fmt.Sprintf("feature level %d", highest.GetLevel())
	}
	return f
}

// levelsError returns why the feature level could not be read from members that have one.
func levelsError(all []Member) string {
	for _, m := range all {
		votes := slices.ContainsFunc(votersOf(m.Raft), func(s *conclavepb.RaftServer) bool { return s.GetId() == m.Raft.GetMemberId() })
		if m.NoLevels != "" && votes { // a learner refuses the request
			return fmt.Sprintf("%s did not report its feature level: %s", m.label(), m.NoLevels)
		}
		if m.Raft != nil && (!m.Raft.Ready || m.Raft.Leader == "") {
			return "not checked: " + m.label() + " is not serving"
		}
	}
	return ""
}

// maxContactSeconds is how recently a follower must have heard from a leader for that leader to count.
const maxContactSeconds = 10

// leader checks whether there is a quorum. Members that sent no report
// count if others are connected to them.
func leader(all []Member) (f Finding) {
	servers := map[string]*conclavepb.RaftServer{}
	reachable := reachableMembers(all)
	for _, s := range newestReport(all).GetMembership().GetServers() {
		servers[s.Id] = s
	}

	leaderID := ""
	leaderReports := false
	for _, r := range reportsOf(all) {
		leaderReports = leaderReports || r.Leader == r.MemberId
		leaderID = cmp.Or(currentLeader(r), leaderID)
	}

	voters := 0
	missing := []string{}
	for _, s := range votersOf(newestReport(all)) {
		voters++
		if !reachable[s.Id] {
			missing = append(missing, serverLabel(s))
		}
	}

	// A leader that has just lost its majority still reports itself as the leader.
	if leaderReports && voters-len(missing) <= voters/2 {
		leaderID = ""
	}

	switch {
	case voters == 0:
		f.Unknown = "not checked: no member knows the membership yet"
	case leaderID != "" && len(missing) == 0:
		f.Note = fmt.Sprintf("%s is the leader of %d voters", nameIn(servers, leaderID), voters)
		if voters == 1 {
			f.Note = nameIn(servers, leaderID) + " is the leader and the only voter"
		}
	case leaderID != "":
		f.Note = fmt.Sprintf("%s is the leader; not connected: %s", nameIn(servers, leaderID), strings.Join(missing, ", "))
	case voters-len(missing) <= voters/2:
		f.Add(noQuorum(voters, missing))
	default:
		f.Add(health.NoLeader.New(nil))
	}
	return f
}

// reachableMembers returns the IDs of the members that have reported, or are connected to one that has.
func reachableMembers(all []Member) map[string]bool {
	reachable := map[string]bool{}
	for _, r := range reportsOf(all) {
		reachable[r.MemberId] = true
		for _, p := range r.Peers {
			reachable[p.Id] = reachable[p.Id] || p.Inbound || p.Outbound
		}
	}
	return reachable
}

func noQuorum(voters int, missing []string) health.Condition {
	return health.NoQuorum.New(health.Args{
		"responding": voters - len(missing),
		"voters":     voters,
		"required":   voters/2 + 1,
		"members":    strings.Join(missing, ", "),
	})
}

// serving finds members that run beside a leader and still turn clients away.
func serving(all []Member) (f Finding) {
	if !slices.ContainsFunc(all, func(m Member) bool { return m.Raft.GetLeader() != "" }) {
		return Finding{Unknown: "not checked: there is no leader (see the check leader)"}
	}
	for _, m := range all {
		switch {
		case m.Raft.GetTerm() == 0: // no report, or raft has not started
		case !m.Raft.GetReady():
			f.Add(health.MemberStarting.New(health.Args{"member": m.label()}))
		case m.Raft.GetLeader() == "":
			f.Add(health.MemberNoLeader.New(health.Args{"member": m.label()}))
		}
	}
	return f
}

func nameIn(servers map[string]*conclavepb.RaftServer, id string) string {
	return cmp.Or(servers[id].GetName(), id)
}

// serverLabel names a member and its address. One that never started has no name.
func serverLabel(s *conclavepb.RaftServer) string {
	return fmt.Sprintf("%s (%s)", cmp.Or(s.Name, s.Id), strings.Join(s.PeerUrls, ","))
}
