// Package hosts provides throwaway Debian hosts, on which tests run real Docker, systemd and Kubernetes.
//
// A host is a runc container with an overlay on the root folder that `.ci/tool debian` installs. The tests run in
// mount, network and process namespaces of their own, and share a bridge with the hosts that has no route out.
// A host has its own cgroups, no access to the machine's disks, and can change only the kernel settings of its own
// network. Everything is removed afterwards, also after a timeout or an interrupt. If the machine refuses any of
// this, the tests fail.
//
// `make runtimes kubelet kubelet-load` runs all tests, as root. Each of them can also run alone:
//
//	go test -C test/external/runtimes/kubelet -v -timeout 0 -run TestChart/lifeCycle . -runtimes -hold 10m
//
// The flag -hold keeps the hosts of a failed test, and prints the command that enters them. The tests build a
// release of the checkout, unless -dist names the folder of a release or -binary a statically linked conclave.
//
// The package must know the product only by the files of its release. It owns no goroutine.
package hosts
