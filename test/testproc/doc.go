// Package testproc runs conclave, and other programs, as child processes of tests and of the benchmark.
//
// Most tests need only a Cluster. It chooses ports, directories and flags, kills its processes when the
// test ends, and shows their output if the test failed:
//
//	c := testproc.NewCluster(t, 3)
//	c.Launch()
//	c.AwaitReady()
//	load := c.StartLoad(5 * time.Millisecond)
//	leader := c.AwaitLeader()
//	leader.Proc.Kill()
//	load.AwaitWrite(t, time.Minute)
//	leader.Launch()
//	leader.AwaitReady()
//	load.Acknowledged().Verify(t, "after the restart", leader.Client())
//
// Launch, Run and Retry start any other program for a test.
//
// Some suites cannot end a test when something fails, because they inject faults from other goroutines,
// or shrink a failed sequence. They use the core of the package, which returns errors:
//
//	FindBinary  the conclave binary, linked once for all test processes; CONCLAVE_BINARY overrides it
//	Host        a member's addresses, files and command, which can be started repeatedly
//	URLs        a member's addresses, and the flags for them
//	Process     a running program, which can be killed, stopped and paused
//	Cgroup      a memory limit for processes
//	Load        writers that record which writes were acknowledged
//
// The package must know conclave only as an operator does, so it can run etcd and released versions
// too. For members in the test's own process, see internal/testkit/testcluster.
// Only on Linux can a process be paused, and does it die with its parent.
//
// A Process owns one goroutine, which waits for its exit. A Load owns one for each writer.
package testproc
