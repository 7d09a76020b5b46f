// Package doctor diagnoses a host or a cluster, and suggests remedies.
//
// All lists the checks. A check has a name, a group, the set of its readers, and a function over one small
// interface: Host describes this host from the server's settings, and Members are the members' own reports. The
// daemon and the command line implement both.
//
// A check reports conditions, which package internal/health declares with their severities and remedies.
//
// A check never changes anything. It must not know how members are reached, or how results are printed.
//
// Summarize reduces the reports and findings to the status that conclave status and the console show.
//
// Run starts one goroutine for each check. After its timeout, it does not wait for checks that hang on a disk.
package doctor
