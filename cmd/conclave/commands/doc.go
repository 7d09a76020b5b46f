// Package commands lists the client commands (all.go). Most are grouped by noun in the packages
// below cmd/conclave/internal. This package has the rest:
//
//   - commands that turn their flags into the options of an engine under internal/, and run it;
//   - limits, top and the standalone discovery service;
//   - what needs the whole command tree: completion, and the warnings about ignored flags.
//
// Commands that etcdctl also has use its arguments and exit codes.
//
// The package must not implement a server, consensus, certificates or storage.
//
// Goroutines: top has one for each member, discovery serve one for each listener, register one that
// maintains its key, completion one for its request, and NotifySystemd at most one.
package commands
