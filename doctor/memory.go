package doctor

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/health"
)

const (
	// bytesPerKey is how many bytes of memory a key takes while many are written, measured with names of
	// 40 bytes. Without writes it is less than half of that.
	bytesPerKey = 400
	// largeDataPercent is the part of the memory limit from which a member's data gets a warning. At
	// about 70%, package budget leaves clients only their minimum.
	largeDataPercent = 60
)

// memoryUsage finds members whose data is outgrowing their memory.
func memoryUsage(all []Member) (f Finding) {
	if !slices.ContainsFunc(all, func(m Member) bool { return m.Raft.GetMemory().GetLimitBytes() > 0 }) {
		return Finding{Skipped: "no member reports a memory limit"}
	}

	for _, m := range all {
		memory := m.Raft.GetMemory()
		limit := memory.GetLimitBytes()
		if limit <= 0 {
			continue
		}

		needed := memory.GetKeys() * bytesPerKey
		tooManyKeys := needed > limit/5*4 // over 80% of the limit
		if tooManyKeys {
			f.Add(health.TooManyKeys.New(health.Args{
				"member": m.label(),
				"keys":   memory.GetKeys(),
				"needed": sizeText(needed),
				"limit":  sizeText(limit),
			}))
		}
		if memory.GetDataBytes() <= limit/100*largeDataPercent {
			continue
		}

		large := health.DataNearMemory.New(health.Args{
			"member": m.label(),
			"used":   sizeText(memory.GetDataBytes()),
			"limit":  sizeText(limit),
		})
		if tooManyKeys { // doctor lists one problem for a member, but a status still has the line
			f.Conditions = append(f.Conditions, large)
		} else {
			f.Add(large)
		}
	}
	return f
}

// addMemory adds one line for all members whose data is near their limit.
func (s *statusBuilder) addMemory() {
	found := s.conditionsOfKind(health.DataNearMemory)
	if len(found) == 0 {
		return
	}

	combined := found[0]
	for _, c := range found[1:] {
		combined.Message += "; " + c.Message
	}
	s.addConditionDetail("Memory", combined)
}
