//go:build interop

package cluster_test

import "testing"

// etcd passes the suite too, which validates its assumptions about what kube-apiserver relies on.
func TestKube_contractOfEtcd(t *testing.T) {
	t.Parallel()
	skipUnlessEtcdControl(t)
	kubeContract(t, startProcesses(t, toolPath(t, "etcd")))
}
