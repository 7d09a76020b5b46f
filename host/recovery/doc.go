// Package recovery turns a surviving member of a cluster that has lost its quorum into a new
// cluster. It gathers the evidence from which start.Decide verifies that the quorum is lost and that neither
// another survivor nor the backups are newer. Package datadir replaces the files.
//
// It must not know a running member. Its only goroutines query the other members and the backups, within a timeout.
package recovery
