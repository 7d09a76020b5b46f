package kubelet

import "strings"

// The API server accepts larger claims of this class. No driver resizes them: the volumes are large enough already.
const expandableClass = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: expandable}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true`

// The documented steps grow the claims and restart no pod. A later volume has the new size, and a rollback works.
func growVolumes(r *release) {
	const (
		identify = "kubectl get pod conclave-{0..2} -o jsonpath={.items[*].metadata.uid}"
		sizes    = "kubectl get pvc -o jsonpath={.items[*].spec.resources.requests.storage}"
	)
	r.WriteFile("class.yaml", expandableClass)
	r.Run("kubectl create -f class.yaml; " + testdata + "volumes.sh 4 expandable")
	r.install(smallResourceFlags + "--set storage.className=expandable")
	pods := r.Run(identify)

	r.writeDuring(r.connect(1), func() {
		steps := r.docBlock("storage.size=30Gi")
		_, patch, _ := strings.Cut(steps, "kubectl ")
		if notes := r.Run(steps); !strings.Contains(notes, patch) || !strings.Contains(notes, "still get 10Gi") {
			r.t.Errorf("the notes lack the remaining steps:\n%s", notes)
		}

		if notes := r.Run(r.docBlock("--cascade=orphan")); strings.Contains(notes, "WARNING") {
			r.t.Errorf("the notes still warn:\n%s", notes)
		}
		r.Run("kubectl rollout status statefulset/conclave")
	})
	r.expect(identify, pods)
	r.expectNoRestarts()

	r.loseVolume("conclave-1")
	r.expect(sizes, "30Gi 30Gi 30Gi")

	members := r.awaitMembers(3)
	r.Run("kubectl delete statefulset conclave --cascade=orphan; helm rollback conclave 1" + waitFlags)
	r.expectMembers(members)
	r.expect(sizes, "30Gi 30Gi 30Gi")
}
