// Package diagnosis has the commands that look for faults: status, check, debug, doctor and audit.
//
// It must not define health checks: it collects the input of package doctor, and prints the results.
//
// Goroutines: one for each endpoint that is queried, and one for each client of a load test. Each
// command waits for its own.
package diagnosis
