// Package daemon assembles one conclave process, runs it, and stops it in reverse order.
//
// It must not know how flags are parsed or output is printed (cmd/conclave), nor what a request
// means (member and below). It also exports the configuration for package embed, which is
// implemented in host/config.
//
// The engines start most goroutines of a process. Run waits for all of them before it returns.
//
// # Files
//
// A Daemon is the process. It makes one attempt for each decision of bootstrap/start, and another one
// after a restore, a repair or a refusal. attempt.start lists the steps of an attempt.
//
//	daemon.go attempt.go close.go      New and Run; one attempt; its shutdown
//	decide.go waiting.go               the decision; reporting what a start waits for
//	standby.go vote.go                 when a standby or a learner counts as started
//	listen.go state.go serve.go        the ports; peer connections, state file, member and raft; clients
//	firststate.go remember.go          the initial users; updating the identity and the host record
//	origin.go                          replicating which restore or recovery has created the cluster
//	versions.go                        reports of members whose version is too old
//	notices.go                         what does not work as configured, although the member serves
//	audit.go autopilot.go dns.go       the audit log, autopilot and the DNS server
//
// The parts of an attempt have their own state:
//
//	security   security.go acme.go expiry.go guests.go evict.go   certificates, join tokens and eviction
//	gate       gate.go firststart.go initialstate.go              which peers may connect; the first start
//	watcher    watch.go leave.go                                  decides again while the member runs
//	mover      move.go move_tls.go                                changed peer URLs
//	reporter   peerhttp.go answer.go overview.go history.go       HTTP on the peer port, and the console
//	restorer   restore.go restore_claim.go                        an empty host that restores a backup
//	repairer   rebuild.go merge.go repairlog.go                   the repair stage for damaged data
//	backups    backup.go                                          the settings and the destination of backup/service
package daemon
