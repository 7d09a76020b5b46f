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

// Ordinal returns the number of the pod to which a claim of the same namespace would belong, if any.
func (s *StatefulSet) Ordinal(claim string) (ordinal int64, ok bool) {
	for _, prefix := range s.ClaimPrefixes {
		suffix, matches := strings.CutPrefix(claim, prefix)
		if ordinal, err := strconv.ParseInt(suffix, 10, 64); matches && err == nil {
			return ordinal, true
		}
	}
	return 0, false
}

// HasPod reports whether an ordinal is among the replicas.
func (s *StatefulSet) HasPod(ordinal int64) bool {
	return s.FirstOrdinal <= ordinal && ordinal < s.FirstOrdinal+s.Replicas
}
