package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Phase is the progress of a planned host. The values are part of the protocol between hosts.
type Phase string

// The phases.
const (
	Absent   Phase = "absent"   // its address accepts no connection
	Other    Phase = "other"    // something responds, but takes no part in this restore
	Member   Phase = "member"   // it has run as a member of a cluster
	Empty    Phase = "empty"    // its data directory is empty, and it wants to restore
	Failed   Phase = "failed"   // like Empty, but it cannot restore, and is about to exit
	Restored Phase = "restored" // its data directory has the restored state, and it has never started
)

// An Offer is a host's choice of backups, based on its own listing of the store.
type Offer struct {
	// Text names the backups. It is empty until the host has chosen.
	Text string `json:"text"`
	// Revision and Index are those of the newest state in the listing.
	Revision int64  `json:"revision"`
	Index    uint64 `json:"index"`
}

// Older reports whether o comes from an older listing than other.
func (o Offer) Older(other Offer) bool {
	return cmp.Or(cmp.Compare(o.Revision, other.Revision), cmp.Compare(o.Index, other.Index)) < 0
}

// Status is a host's answer to the others.
type Status struct {
	// Host is its name in messages, and URL is where it has responded. The receiver sets them.
	Host  string `json:"-"`
	URL   string `json:"-"`
	Phase Phase  `json:"phase"`
	// Settings describes the flags that must be the same on all hosts.
	Settings string `json:"settings,omitempty"`
	// Time is the target in seconds since 1970, or 0 for the newest state.
	Time int64 `json:"time,omitempty"`
	// Relative means that Time counts back from the host's start. Hosts with equal Settings agree on that.
	Relative bool  `json:"-"`
	Offer    Offer `json:"offer"`
	// Own is what the host's old data adds to its offer. It is nil until the host has compared both.
	Own *OldData `json:"own,omitempty"`
	// Used is what the host has taken from the old data of all hosts.
	Used OldData `json:"used,omitzero"`
	// State is a hash of the state that it has built from its offer and Used, empty until then.
	State string `json:"state,omitempty"`
	// Reason explains Absent, Other and Failed.
	Reason string `json:"reason,omitempty"`
}

// Serves returns the access that other hosts can fetch from this one.
func (s Status) Serves() Access {
	switch {
	case s.State != "":
		return s.Used.Access
	case s.Own != nil:
		return s.Own.Access
	}
	return Access{}
}

// WithoutState returns s as it was before the host has replayed its offer.
func (s Status) WithoutState() Status {
	s.Own = nil
	s.Used = OldData{}
	s.State = ""
	return s
}

// Action is the next step of an empty host.
type Action int

// The actions.
const (
	Wait   Action = iota // ask the others again later
	Join                 // never restore: join the cluster that exists
	Fail                 // exit
	Refuse               // take the phase Failed, so that the others learn why before this host exits
	Retime               // take Decision.Time as the target, and drop the offer and the state
	List                 // list the store, and replace the offer unless the new one is older
	Replay               // drop the state, replay the offer beside the data directory, and set Status.Own
	Build                // build the state from that replay and Decision.Old
	Commit               // make that state the data directory
)

// Decision is the result of Decide.
type Decision struct {
	Action Action
	Reason string // for Wait, Join, Fail and Refuse, and for List if the offers differ
	Time   int64
	Old    OldData
}

// Decide returns the next action of an empty host. peers are all other planned hosts, which the
// host has asked after it last changed its own status. With majority, absent hosts are not awaited
// as long as more than half are present.
//
// A host commits only if every present host has built the same state. Each host publishes its status before it
// asks the others, so two hosts that see each other cannot commit different states. A commit does not create a
// cluster yet. That requires the usual first start, in which a majority durably records each data directory,
// and directories with different states reject each other. A host that was absent does not restore again,
// because it finds either the members or the branch.Claim, which such a cluster stores before its first vote.
func Decide(self Status, peers []Status, majority bool) Decision {
	if p, ok := find(peers, func(p Status) bool { return p.Phase == Member }); ok {
		return Decision{Action: Join, Reason: p.Host + " is a member of an existing cluster"}
	}
	if self.Phase == Failed {
		if _, unaware := find(peers, func(p Status) bool { return p.Phase == Empty }); unaware {
			return Decision{Reason: self.Reason}
		}
		return Decision{Action: Fail, Reason: self.Reason}
	}
	if p, ok := find(peers, func(p Status) bool { return p.Phase == Failed }); ok {
		return Decision{Action: Fail, Reason: fmt.Sprintf("%s cannot restore: %s", p.Host, p.Reason)}
	}

	present := slices.DeleteFunc(slices.Clone(peers), func(p Status) bool { return p.Phase == Absent })
	if reason := waitReason(self, peers, present, majority); reason != "" {
		return Decision{Reason: reason}
	}

	// The hosts agree in stages: on the target time, on the backups, on their old data, and on the state that they build.
	if p, ok := find(present, func(p Status) bool { return p.Time != 0 && p.Time != self.Time }); ok && self.Time != 0 && !self.Relative {
		return Decision{Action: Refuse, Reason: timeConflict(self, p)}
	}
	if p, ok := find(present, func(p Status) bool { return p.Phase == Empty && p.Time == 0 }); ok && self.Time != 0 {
		return Decision{Reason: p.Host + " has not read --restore-to yet"}
	}
	if at := commonTime(self, present); at != self.Time {
		return Decision{Action: Retime, Time: at}
	}

	if self.Offer.Text == "" {
		return Decision{Action: List}
	}
	if p, ok := find(present, func(p Status) bool { return p.Phase == Restored && p.Offer != self.Offer && !self.Offer.Older(p.Offer) }); ok {
		return Decision{Action: Fail, Reason: fmt.Sprintf("%s has already restored %s, but this host would restore %s; it has never started, so stop it, run \"conclave reset\" there, and start all hosts again",
			p.Host, p.Offer.Text, self.Offer.Text)}
	}
	if p, ok := find(present, func(p Status) bool { return p.Offer.Text != "" && p.Offer != self.Offer }); ok {
		return Decision{Action: List, Reason: fmt.Sprintf("%s found %s, but this host found %s; all hosts must read the same backups, in --restore-from and in --backup-to: if each has its own directory, copy the files of all these directories to every host, where the member's user must be able to read them", p.Host, p.Offer.Text, self.Offer.Text)}
	}
	if p, ok := find(present, func(p Status) bool { return p.Offer.Text == "" }); ok {
		return Decision{Reason: p.Host + " is listing the backups"}
	}

	return decideState(self, present)
}

// decideState is Decide for hosts that have the same offer.
func decideState(self Status, present []Status) Decision {
	if self.Own == nil {
		return Decision{Action: Replay}
	}
	if p, ok := find(present, func(p Status) bool { return p.Own == nil && p.State == "" }); ok {
		return Decision{Reason: p.Host + " is still restoring"}
	}

	old := commonOldData(self, present)
	if self.State == "" {
		return Decision{Action: Build, Old: old}
	}
	if self.Used != old { // a host with later data has come
		return Decision{Action: Replay}
	}

	rebuilds := func(p Status) bool { return p.Phase == Empty && p.Own != nil && p.Used != old }
	if p, ok := find(present, func(p Status) bool { return p.State == "" || rebuilds(p) }); ok {
		return Decision{Reason: p.Host + " is still restoring"}
	}
	if p, ok := find(present, func(p Status) bool { return p.State != self.State }); ok {
		return Decision{Action: Fail, Reason: fmt.Sprintf("%s restored a different state from the same backups (%s, and %s here); use the same version of conclave, the same keys and the same store on all hosts", p.Host, p.State, self.State)}
	}
	return Decision{Action: Commit}
}

// commonOldData returns what all hosts take from their old data. The choice of a host that has restored is final.
// What a host has used stays known, even if the host that had it is gone.
func commonOldData(self Status, present []Status) OldData {
	if p, ok := find(present, func(p Status) bool { return p.Phase == Restored }); ok {
		return p.Used
	}

	old := self.Own.with(self.Used)
	for _, p := range present {
		if p.Own != nil {
			old = old.with(*p.Own).with(p.Used)
		}
	}
	return old
}

func find(hosts []Status, match func(Status) bool) (Status, bool) {
	if i := slices.IndexFunc(hosts, match); i >= 0 {
		return hosts[i], true
	}
	return Status{}, false
}

// waitReason returns why the hosts may not restore yet, or "".
func waitReason(self Status, peers, present []Status, majority bool) string {
	if p, ok := find(present, func(p Status) bool { return p.Phase != Empty && p.Phase != Restored }); ok {
		return fmt.Sprintf("%s may have data: %s", p.Host, p.Reason)
	}
	if p, ok := find(present, func(p Status) bool { return p.Settings != self.Settings }); ok {
		return fmt.Sprintf("%s has %s, but this host has %s; use the same flags and version of conclave on all hosts "+
			"(in Kubernetes, delete the pods that still have the old ones)", p.Host, p.Settings, self.Settings)
	}

	haveMajority := 2*(len(present)+1) > len(peers)+1
	if len(present) == len(peers) || (majority && haveMajority) {
		return ""
	}

	var missing []string
	for _, p := range peers {
		if p.Phase == Absent {
			missing = append(missing, fmt.Sprintf("%s (%s)", p.Host, p.Reason))
		}
	}

	reason := fmt.Sprintf("%d of %d hosts respond; missing %s", len(present)+1, len(peers)+1, strings.Join(missing, ", "))
	if haveMajority {
		reason += "; if they are permanently lost, pass --restore-majority, and --restore-incarnation with the ID that --restore-dry-run shows"
	}
	return reason
}

// timeConflict describes two readings of one absolute --restore-to.
func timeConflict(self, p Status) string {
	utc := func(s Status) string { return time.Unix(s.Time, 0).UTC().Format(time.RFC3339) }
	reason := fmt.Sprintf("%s reads --restore-to as %s, but %s reads it as %s, because their time zones or dates differ; pass the time that you mean in this form on all hosts",
		self.Host, utc(self), p.Host, utc(p))
	if p.Phase == Restored {
		reason += fmt.Sprintf("; %s has already restored but has never started, so first stop it and run \"conclave reset\" there", p.Host)
	}
	return reason
}

// commonTime returns the target for all hosts. They differ at first if --restore-to is relative.
func commonTime(self Status, present []Status) int64 {
	if p, ok := find(present, func(p Status) bool { return p.Phase == Restored }); ok {
		return p.Time
	}
	at := self.Time
	for _, p := range present {
		if p.Time != 0 {
			at = min(at, p.Time)
		}
	}
	return at
}
