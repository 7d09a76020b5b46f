package doctor

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/internal/health"
)

// sizeText formats a number of bytes in the units of the table of conclave status.
func sizeText(n int64) string { return humanize.Bytes(uint64(n)) }

// defragReserve is how many bytes must stay free beside the copy that a defragmentation makes; see
// raftstore/fsm.
const defragReserve = 256 << 20

// LargestState returns how large the state of a member can become on its disk, in bytes. size is
// that of the present state file, and free the rest of the disk. A defragmentation, and a state
// that comes from the leader, need space for a second file.
func LargestState(size, free int64) int64 { return max(0, (size+free-defragReserve)/2) }

// nearlyFullAt returns the fraction of the quota above which a member is in danger. While early compactions
// work, they keep the usage between 75% and 90%, and their own warning is enough.
func nearlyFullAt(all []Member) float64 {
	for _, m := range all {
		for _, n := range m.Raft.GetNotices() {
			if n.GetCode() == string(health.CompactedEarly.Code) {
				return 0.93
			}
		}
	}
	return 0.8
}

// quotas finds members whose state is near their quota, or near what their disk holds.
func quotas(all []Member) (f Finding) {
	nearlyFull := nearlyFullAt(all)
	checked := 0
	for _, m := range all {
		used := m.Figures.GetInUse()
		quota := m.Figures.GetQuota()
		free := m.Raft.GetDisk().GetFreeBytes()
		if used == 0 {
			if m.Raft != nil {
				f.addNote("skipped " + m.label() + ", which did not report its database size")
			}
			continue
		}

		checked++
		diskLimit := LargestState(m.Figures.GetSize(), free)
		if free == 0 { // not measured during a write; the quota can still be checked
			diskLimit = math.MaxInt64
		}

		diskFillsFirst := quota <= 0 || diskLimit < quota
		switch {
		case diskLimit == 0: // deleting keys cannot help
			f.Add(health.NoSpaceForCopy.New(health.Args{"member": m.label()}))
		case used > diskLimit/5*4 && diskFillsFirst: // above 80% of the disk's limit
			f.Add(health.DatabaseNearDisk.New(health.Args{"member": m.label(), "used": sizeText(used), "limit": sizeText(diskLimit)}))
		case quota > 0 && float64(used) > float64(quota)*nearlyFull:
			limitText := "half of the space"
			if free != 0 {
				limitText = fmt.Sprintf("%d bytes", diskLimit)
			}
			f.Add(health.DatabaseNearQuota.New(health.Args{
				"member": m.label(),
				"used":   sizeText(used),
				"quota":  sizeText(quota),
				"limit":  limitText,
			}))
		case diskLimit < quota && f.Note == "":
			f.Note = fmt.Sprintf("the disk of %s fits a database of %s, less than the quota of %s", m.label(), sizeText(diskLimit), sizeText(quota))
		}
	}

	if checked == 0 {
		f.Unknown = "no member reported its database size"
	}
	return f
}
