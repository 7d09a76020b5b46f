// Package moment parses and prints the times that people type in place of a revision, and explains why a
// time has no revision. It also loads the local time zone, and embeds the zone database.
//
// It must not read the clock or know a cluster, and owns no goroutine.
package moment
