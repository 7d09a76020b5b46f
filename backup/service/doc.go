// Package service runs the backups of one member. It connects the Keeper of package backup, the Shipper of continuous
// backup and the Tracker of branches to the running member, and to the same parts of the other members. It also
// takes a backup on request, and reports the state of the backups in the member's status and metrics.
//
// It must not know the host: its caller passes the settings, and a function that opens the destination.
//
// Goroutines: one each for the Keeper, the Shipper, the retries of the setup, and the events that call for an early
// backup. Stop waits for them. A test restore cannot be interrupted, so it may outlive Stop.
package service
