// Package sidefaults tests one rule: a member with data starts despite every failure of a side job that it survives
// while running, unless starting would weaken security or risk data.
//
// The table in table_test.go has a row for each file, directory, command and service that a setting names. A cell is
// a row with one fault. It runs a one-member cluster as an unprivileged process, injects the fault, and checks that:
//
//  1. The member keeps serving writes on an open connection, and exits promptly after SIGTERM.
//  2. conclave doctor and the running member predict whether it starts.
//  3. It starts and reports the failure, or, if the row gives a reason, it refuses and names the setting.
//  4. After the repair, the job resumes without a restart, or the member that refused starts. It still has its data.
//
// A plain go test checks only that no setting lacks a row. The cells need root and /dev/fuse. CI runs a sample:
//
//	make side-faults                                  # all cells
//	make side-faults CELLS=TestRule/audit-log/full    # some of them
//	CONCLAVE_BINARY=/path/to/old make side-faults     # another version
//
// The package must know a running member only as an operator does. Its goroutines are those of the services that it
// provides, which end with their cell.
package sidefaults
