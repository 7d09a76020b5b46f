// Conclave is the project's only binary. Without a command it is the server; with one it is a
// client or a tool.
//
//	conclave --discovery-srv example.com     a member that finds its peers in DNS
//	conclave --config-file node1.yaml        a member configured by a file
//	conclave get foo --prefix                a client, with etcdctl's flags and output
//	conclave dev                             a local cluster for development
//
// run.go chooses between the server and a command, and turns errors into exit codes. The packages
// below parse and print:
//
//   - cmdline parses the arguments, and settings turns them into a daemon.Config;
//   - commands lists the commands, most of which are grouped by noun under internal;
//   - internal/printing has one file for each output format;
//   - internal/dev runs the processes of a local cluster;
//   - internal/lategc saves short commands a garbage collection;
//   - internal/exit, internal/typed and internal/globals are shared by all of them.
//
// The package must not know about consensus, certificates or storage. The server's goroutines wait for
// signals, pace the garbage collector, notify systemd's watchdog and print the final error (serve.go).
package main
