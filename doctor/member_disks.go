package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func memberDisks(all []Member) Finding {
	f := noticesOf("member-disks")(all)
	for _, m := range all {
		disk := m.Raft.GetDisk()
		if disk.GetFreeBytes() > 0 && disk.GetFreeBytes() < minFreeBytes {
			f.Add(health.DiskLow.New(health.Args{
				"member":   m.label(),
				"free":     sizeText(disk.FreeBytes),
				"required": sizeText(minFreeBytes),
			}))
		}
		if hasFreeSpaceStat(disk) && disk.GetFreeBytes() == 0 {
			f.Add(health.DiskFull.New(health.Args{"member": m.label()}))
		}
		if writeOverdue(m.Raft) {
			f.Add(health.DiskStalled.New(health.Args{"member": m.label(), "seconds": fmt.Sprintf("%.1f", disk.StuckSeconds)}))
		}
	}

	for _, alarm := range newestReport(all).GetAlarms() {
		if strings.HasPrefix(alarm, "NOSPACE") {
			f.Add(spaceAlarm(alarm, all))
			continue
		}
		f.Add(corruptAlarm(alarm, newestReport(all)))
	}
	return f
}

// writeOverdue reports whether the write in progress has taken longer than the member's notices explain.
func writeOverdue(r *conclavepb.RaftReport) bool {
	stuck := r.GetDisk().GetStuckSeconds()
	switch {
	case hasNotice(r, health.DiskStalled):
		return stuck > maxStallSeconds
	case hasNotice(r, health.DiskSlow):
		return stuck > health.StalledSync.Seconds()
	}
	return stuck > 1
}

// lacksSpace reports whether a member's disk is too full for it to count toward the quorum for writes.
func lacksSpace(reports []*conclavepb.RaftReport, id string) bool {
	return slices.ContainsFunc(reports, func(r *conclavepb.RaftReport) bool {
		return r.GetMemberId() == id && hasFreeSpaceStat(r.GetDisk()) && r.GetDisk().GetFreeBytes() < minFreeBytes
	})
}

func lacksInodes(reports []*conclavepb.RaftReport, id string) bool {
	return slices.ContainsFunc(reports, func(r *conclavepb.RaftReport) bool {
		return r.GetMemberId() == id && hasNotice(r, health.InodesExhausted)
	})
}

// missingForSpace returns the unreachable voters, if the voters with space are a quorum only together with them.
func missingForSpace(all []Member) (missing []string) {
	voters := votersOf(newestReport(all))
	reachable := reachableMembers(all)
	withSpace := 0
	for _, s := range voters {
		switch {
		case !reachable[s.GetId()]:
			missing = append(missing, printable(cmp.Or(s.GetName(), s.GetId())))
		case !lacksSpace(reportsOf(all), s.GetId()):
			withSpace++
		}
	}

	required := len(voters)/2 + 1
	if withSpace >= required || withSpace+len(missing) < required {
		return nil
	}
	return missing
}

// spaceAlarm returns the cause of a NOSPACE alarm. On a full disk, a compaction would discard history in vain.
func spaceAlarm(alarm string, all []Member) health.Condition {
	_, id, _ := strings.Cut(alarm, " of member ")
	i := slices.IndexFunc(all, func(m Member) bool { return m.Raft.GetMemberId() == id })
	switch {
	case i < 0 || !hasFreeSpaceStat(all[i].Raft.GetDisk()):
		return health.NoSpaceInQuota.New(health.Args{"id": id, "unmeasured": id})
	case all[i].Raft.GetDisk().GetFreeBytes() < minFreeBytes:
		return health.NoSpaceOnDisk.New(health.Args{"id": id, "member": all[i].label(), "members": strings.Join(missingForSpace(all), ", ")})
	}
	return health.NoSpaceInQuota.New(health.Args{"id": id, "unmeasured": ""})
}
