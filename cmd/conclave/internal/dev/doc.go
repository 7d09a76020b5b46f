// Package dev is the command conclave dev, which runs a whole cluster on this machine. dir.go and
// state.go keep its files, cluster.go keeps members running, and clients.go sends them requests.
// register.go saves a context and serves the console.
//
// It must not know how a member works; members are processes of the same program.
//
// Goroutines: two for each member, which run its process and wait for it, and one for signals. The command
// waits for them. Each member's process has one that detects when dev exits (lifeline.go).
package dev
