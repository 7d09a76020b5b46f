// Package kubelet tests the Helm chart and the etcd image on a real Kubernetes node: containerd, the kubelet,
// kubeadm's control plane, kube-proxy and CoreDNS, on a host of package hosts. The images of Kubernetes are built
// from local programs, so no registry is needed. The pod network does not enforce NetworkPolicies.
//
// `make kubelet` runs TestChart, whose scenarios share a node, and TestKubeadm_replaceEtcd. `make kubelet-load` runs
// TestLoad, which needs an otherwise idle machine. To get a node for experiments:
//
//	go test -C test/external/runtimes/kubelet -v -timeout 0 -run TestNode_explore . -runtimes -explore 1h
//
// The package must know the product only by its release, its chart and its docs. It owns no goroutine: those of its
// tests end with the test.
package kubelet
