// Package autopilot tests formation by consent and --autopilot with real members, together with the
// built-in CA, join tokens, backups and recovery. The members, the DNS server that lists them and the
// operator's commands all run in the test's process.
//
//	go test ./test/autopilot               the shortest scenarios
//	TEST_LONG=1 go test ./test/autopilot   those of CI
//	make soak T=autopilot                  all of them
//
// To show that something does not happen, a test waits until a host has logged why, or until a later
// event has happened instead. A few long scenarios wait for a fixed time. A slow machine can then hide
// a bug, but cannot cause a failure.
//
// The package has only tests. They run only on Linux, where all of 127.0.0.0/8 is local. Each test
// stops the goroutines of its members and of its DNS server.
package autopilot
