// Package backup groups continuous backup and restore: the format of the stored log (segment), writing
// it (shipper), the tree of histories in a store (branch), replaying it (restore), and what a restore
// would yield now (restorable). Snapshots and their destinations are in the top-level package backup.
package backup
