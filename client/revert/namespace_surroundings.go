package revert

import (
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// surroundings are what the objects of a namespace need from the rest of the cluster, at the preview revision.
type surroundings struct {
	volumes     map[string]kubernetes.Object
	definitions map[string]bool
	addresses   map[string]bool   // of Services
	gone        map[string]string // the keys of the cluster-scoped objects that only the target has, by UID
}

func newSurroundings() surroundings {
	return surroundings{
		volumes: map[string]kubernetes.Object{}, definitions: map[string]bool{}, addresses: map[string]bool{}, gone: map[string]string{},
	}
}

// addDifference records a cluster-scoped object that differs from the target.
func (s surroundings) addDifference(c objectChange) {
	if c.after.UID != "" && (c.returns() || c.before.Terminating) {
		s.gone[c.after.UID] = string(c.Key)
	}
}

// add records an object that the revert leaves as it is. kv may be nil.
func (s surroundings) add(name kubernetes.Key, kv *mvccpb.KeyValue) {
	if kv == nil {
		return
	}

	switch name.Resource {
	case kubernetes.Volumes:
		s.volumes[name.Name] = objectOf(kv)
	case kubernetes.Definitions:
		s.definitions[name.Name] = true
	case kubernetes.Services:
		for _, address := range objectOf(kv).Addresses {
			s.addresses[address] = true
		}
	}
}

// concerns returns what a change cannot bring back.
func (s surroundings) concerns(e *entry) (concerns []Concern) {
	note := func(concern Concern, applies bool) {
		if applies {
			concerns = append(concerns, concern)
		}
	}
	if e.After == nil {
		note(NamespaceDeleted, e.name.Namespace == "")
		return concerns
	}

	created := e.Before == nil
	definition := e.name.Definition()
	isTaken := func(address string) bool { return s.addresses[address] }
	note(UnknownOwners, created && e.after.Unreadable)
	note(VolumeGone, s.lacksVolume(e.after))
	note(DefinitionMissing, definition != "" && !s.definitions[definition])
	note(AddressTaken, slices.ContainsFunc(e.after.Addresses, isTaken))
	note(LoadBalancerGone, created && e.after.LoadBalancer)
	return concerns
}

func (s surroundings) lacksVolume(claim kubernetes.Object) bool {
	if claim.Volume == "" {
		return false
	}
	volume, exists := s.volumes[claim.Volume]
	reused := volume.ClaimUID != "" && volume.ClaimUID != claim.UID
	return !exists || volume.Terminating || reused
}

func (s surroundings) hasVolume(claim kubernetes.Object) bool {
	_, exists := s.volumes[claim.Volume]
	return exists
}
