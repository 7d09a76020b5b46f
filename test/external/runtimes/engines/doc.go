// Package engines tests a release's images and Compose files on Docker, and its units and playbook under systemd. The tests
// take their commands from the docs, and run them on the hosts of package hosts, which explains the flags.
//
// The package must know the product only by its command line. It owns no goroutine.
package engines
