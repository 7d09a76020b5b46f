package revert

import (
	"regexp"

	"github.com/conclave-kv/conclave/internal/pb/kubernetes"
)

// isControlledPod reports whether an entry is a pod with a controller. For an unreadable pod, its name decides.
//
// Such a pod is worse than useless. If the garbage collector sees it before its ReplicaSet, it checks the owners of
// the ReplicaSet, and may remember that the Deployment's UID was deleted (absentOwnerCache). It then deletes the ReplicaSet.
func (n *namespacePlan) isControlledPod(e *entry) bool {
	if e.name.Resource != "pods" {
		return false
	}
	o := e.object()
	return o.Controlled || (o.Unreadable && namedByController(e.name, n.names))
}

// podSuffixes has the suffix that each controller appends to its own name to name a pod.
var podSuffixes = map[string]*regexp.Regexp{
	"replicasets": randomSuffix, "daemonsets": randomSuffix, "jobs": randomSuffix, "controllers": randomSuffix,
	"statefulsets": regexp.MustCompile(`-[0-9]+$`),
}

// randomSuffix matches what the API server appends to a generateName.
var randomSuffix = regexp.MustCompile(`-[bcdfghjklmnpqrstvwxz2456789]{5}$`)

// namedByController reports whether a pod has the name that one of the objects would give to its pods.
func namedByController(pod kubernetes.Key, objects map[kubernetes.Key]bool) bool {
	for resource, suffix := range podSuffixes {
		owner := kubernetes.Key{Resource: resource, Namespace: pod.Namespace, Name: suffix.ReplaceAllString(pod.Name, "")}
		if owner.Name != pod.Name && objects[owner] {
			return true
		}
	}
	return false
}
