// Package restores tests conclave restore and --restore-from with whole clusters.
//
//	go test ./test/restores      the hosts' agreement, with members in the test process
//	make soak T=restores         real processes and a real S3 server: lost writes, exactness and speed
//
// The package has only tests. Each ends its own goroutines.
package restores
