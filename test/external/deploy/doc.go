// Package deploy tests the files of deploy for Kubernetes, containers and firewalls. The helm binary
// renders the chart, a real API server validates the result, and the tests run the containers'
// commands. Each container is a network namespace, and a root directory with the files of the release's image.
//
// It imports no Helm or Kubernetes library: those take minutes to compile.
// `make interop T=chart-test` runs the tests that need only helm, and
// `make interop T=deploy-test` runs all tests as root.
//
// The package must know the product only by its command line. It owns no goroutine: those of its
// tests end with the test.
package deploy
