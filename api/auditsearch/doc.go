// Package auditsearch searches the audit logs of all members, for `conclave audit search` and the console.
//
// The member that receives a request has every member scan a bounded part of its own files, backwards, and merges
// the matches by time. No member keeps state between pages: the cursor has each member's position, and the gaps
// that were found up to there. A gap is any reason why a matching request may be missing from the result.
//
// The time of a record is that of the response, because the files are in that order.
//
// The package must not authorize callers; package api does that. It does not verify hashes.
//
// Goroutines: Search starts one for each member, and waits for them.
package auditsearch
