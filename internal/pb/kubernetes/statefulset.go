package kubernetes

import (
	"strconv"
	"strings"
)

// A StatefulSet describes which PersistentVolumeClaims the pods of such an object use. The controller names
// each of them TEMPLATE-STATEFULSET-ORDINAL.
type StatefulSet struct {
	ClaimPrefixes          []string // the names without their ordinals
	FirstOrdinal, Replicas int64
	DeletesWhenScaled      bool // the claims of a pod are deleted when it is scaled away
}

func describeStatefulSet(name string, spec any) *StatefulSet {
	s := &StatefulSet{
		FirstOrdinal:      integerAt(spec, "ordinals", "start"),
		Replicas:          integerAt(spec, "replicas"),
		DeletesWhenScaled: at[string](spec, "persistentVolumeClaimRetentionPolicy", "whenScaled") == "Delete",
	}
	for _, template := range at[[]any](spec, "volumeClaimTemplates") {
		s.ClaimPrefixes = append(s.ClaimPrefixes, at[string](template, "metadata", "name")+"-"+name+"-")
	}
	return s
}

// integerAt returns a nested number of protobuf or JSON.
func integerAt(value any, names ...string) int64 {
	if number, isJSON := at[any](value, names...).(float64); isJSON {
		return int64(number)
	}
	return at[int64](value, names...)
}

// Uses reports whether one of the pods uses a claim of the same namespace.
func (s *StatefulSet) Uses(claim string) bool {
	for _, prefix := range s.ClaimPrefixes {
		suffix, matches := strings.CutPrefix(claim, prefix)
		ordinal, err := strconv.ParseInt(suffix, 10, 64)
		if matches && err == nil && ordinal >= s.FirstOrdinal && ordinal < s.FirstOrdinal+s.Replicas {
			return true
		}
	}
	return false
}
