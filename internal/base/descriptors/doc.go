// Package descriptors divides the file descriptors of the process among its ports, so that incoming
// connections never take those that a member needs for its log, database, peers and backups.
//
// The package only computes the shares. Each port enforces its own. It owns no goroutines.
package descriptors
