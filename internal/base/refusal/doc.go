// Package refusal names the resources for lack of which a member refuses a client, so that every
// layer reports a refusal in the same way. Package api turns the reports into a metric, a log line
// and a count in conclave top.
//
// The package must not know who the clients are. It owns no goroutines.
package refusal
