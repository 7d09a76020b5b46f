// Package deploy tests the files of deploy for Kubernetes and firewalls. The helm binary renders the chart, and a
// real API server validates the result, which a real scheduler places.
// Clusters with several control plane nodes run kubeadm's etcd pods with runc,
// each in a network namespace. The packages in ../runtimes run the chart's pods and the Compose files.
//
// It imports no Helm or Kubernetes library: those take minutes to compile.
// `make interop T=chart-test` runs the tests that need only helm, and
// `make interop T=deploy-test` runs all tests as root.
//
// The package must know the product only by its command line. It owns no goroutine: those of its
// tests end with the test.
package deploy
