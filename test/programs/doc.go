// Package programs tests that real programs keep their access while certificates and CAs are replaced:
//
//	make programs                as root, on Debian 12
//	make programs LIFETIME=2m    on a slow machine
//
// The permissions, recipes and commands come from docs/programs.md, docs/issue-certificates.md and docs/ca.md.
// The test runs in its own network, mount and PID namespaces, so it can use the manual's host names and ports,
// and leaves no process behind. It must know conclave only as an operator does.
//
// The test stands in for systemd. Each program has a goroutine that runs the command of its timer, and a server
// that handles its calls of systemctl.
package programs
