package kubelet

import (
	"os"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// downloadReleasedModules lets fromLastRelease compile that release without a network.
func downloadReleasedModules() error {
	dir, err := os.MkdirTemp("", "conclave-released-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := released.Latest.Extract(dir); err != nil {
		return err
	}
	_, err = testproc.Try(dir, "", "go", "mod", "download")
	return err
}

// The chart and the binary of the last release are upgraded, rolled back and upgraded again, while clients write.
func fromLastRelease(r *release) {
	last := released.Latest
	r.importProgram(r.t, "localhost/released:"+last.Version, last.Binary(r.t))
	testproc.Run(r.t, last.Source(r.t), "cp", "-r", chart, r.Path("/root/released-chart"))
	r.Run("helm install conclave ~/released-chart --set image.repository=localhost/released" + smallResourceFlags + waitFlags)
	r.seed()
	members := r.awaitMembers(3)

	expectImage := func(want string) {
		r.t.Helper()
		r.expectMembers(members)
		r.expect(`kubectl get pod conclave-{0..2} -o json | jq -r '.items[].spec.containers[].image' | cut -d: -f1 | uniq`, want)
	}

	r.writeDuring(r.connect(1), func() {
		r.upgrade("--set image.repository=localhost/conclave")
		expectImage("localhost/conclave")
		r.Run("helm rollback conclave 1" + waitFlags)
		expectImage("localhost/released")
		r.upgrade("--set image.repository=localhost/conclave")
		r.Run(r.client("upgrade finish"))
		expectImage("localhost/conclave")
	})

	r.Until(timeout, "kubectl exec conclave-0 -- conclave status | grep '^Nodes: .*node node .* 3 of 3 voters'")
}
