// Package repairlog is a member's durable history of repairs and scrubs. Every automatic repair
// passes through it, and becomes a log line, a metric and an audit record. It also decides whether
// another repair is allowed: a disk that keeps damaging data must be replaced.
//
// A History works before the member and the audit log exist. Its file has a checksum. A damaged
// file is reported and replaced, and never stops a start.
//
// The package must not know how anything is repaired. It owns no goroutines.
package repairlog
