// Package probe gathers the facts about a host and its peers that the checks of package doctor
// evaluate. It takes the steps of a start through package host, without their side effects.
//
// It must not lock the data directory, write, or listen on a configured port. Its goroutines query peers, and each call
// waits for them.
package probe
