// Package lifecycle tests features in combination. It runs random sequences of operator actions
// against real conclave processes, with the real command line, while clients write. After every
// step it compares the cluster with a small model:
//
//  1. Every acknowledged write is readable, unless a restore or a recovery announced its loss.
//  2. At most one cluster accepts writes.
//  3. A revoked certificate stays rejected, unless a restore or a recovery announced otherwise,
//     and a valid certificate works. A deleted user's watch ends.
//  4. If the documented prerequisites exist, the documented commands and the printed remedies
//     succeed, and the cluster serves.
//  5. Neither doctor nor /readyz reports success while clients cannot work.
//  6. No host changes its cluster, and status names another cluster or a missing voter in discovery.
//  7. A clone of a member exits with its remedies, also after it or the original restarts.
//  8. Continuous backup ships every acknowledged write. --restore-from gives the newest shipped state, with
//     its revocations. It asks if and only if no branch continues all others, and its remedies work.
//  9. The cluster reports a conflict if and only if its store has changes that it lacks, as after a
//     rollback of all disks. Those backups stay untouched.
//  10. An OIDC token obtains a certificate if and only if a login rule allows it. A narrowed or removed rule
//     and its certificates stay so, unless a restore or a recovery announced otherwise.
//  11. --restore-from gives exactly the state of a snapshot file, or of the newest one in a directory, at a
//     raised revision. It asks before it discards newer backups or keeps the CAs.
//  12. A cluster that is formed with the built-in CA begins with authentication on, unless --first-state
//     turns it off or the previous release forms it. One that adopts the CA keeps its setting.
//
// A sequence that violates an invariant is shrunk, and printed both as steps for -replay and as
// shell commands.
//
//	go test ./test/lifecycle                               three short regression sequences
//	TEST_LONG=1 go test ./test/lifecycle                   all short regression sequences and a fixed seed
//	make soak T=lifecycle                                  long regression sequences and 300 seeds
//	go test ./test/lifecycle -v -sequences 1 -first 17     one seed
//	go test ./test/lifecycle -v -sequences 1 -run /wiped   long regression sequences by name
//	go test ./test/lifecycle -v -sequences 9 -favor drill  some actions more often
//	go test ./test/lifecycle -v -replay 'form 3; wipe m2; readmit m2'
//
// Seeds that are multiples of 3 use --autopilot, from the beginning or after an upgrade. Only they
// have discovery, so only they omit a voter from it or list another cluster. Even seeds
// use continuous backup. Their --restore-from stays at the first --backup-to, wherever that moves.
// Seeds that end in 0, 1, 5 or 6 use login rules. About one seed in six begins without the built-in CA,
// and adopts it.
//
// A seed determines the steps, but not the timing of the processes, so a failure that depends on a
// race can need several runs. CONCLAVE_BINARY selects the binary under test.
//
// To add an operator action, add an entry to the table in actions_test.go: its targets, its
// precondition, and a function that runs the commands and updates the model. The model is in
// model_test.go, and the invariants are in invariants_test.go. outsiders_test.go says which hosts
// may start without their data. Add the action to a sequence in longRegressions too: a run with
// -sequences fails unless every action ran, except when -first or -run selects a part of it. Choose a
// weight with which the action runs at least once in 15 sequences, which a run of 300 or more requires. If its
// precondition is too rare for that, add more sequences to longRegressions.
//
// The package has only tests, and they run only on Linux. It knows the product by its commands and
// its HTTP API. Each sequence owns its processes, and one writing goroutine per host.
package lifecycle
