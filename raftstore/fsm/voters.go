package fsm

import (
	"maps"
	"slices"
)

// ReadVoters returns the voters in a snapshot or an unused state file, of conclave or etcd, in any order.
//
// For a file of etcd, it also returns the learners. etcd 3.5.1 to 3.5.19 did not record their promotion there
// (etcd issue 19557), and kubeadm adds every member as a learner.
func ReadVoters(path string) ([]Member, error) {
	if found, err := Peek(path); err == nil && found.Membership != nil {
		return slices.DeleteFunc(slices.Clone(found.Members.All()), func(m Member) bool { return m.Learner }), nil
	}

	f, err := OpenEtcdFile(path)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(f.Members, func(id uint64, _ Member) bool { return f.Removed[id] })
	return slices.Collect(maps.Values(f.Members)), f.Close()
}
