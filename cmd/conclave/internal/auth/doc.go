// Package auth has the commands for authentication and access control: user, role, auth and apply.
//
// It must not decide access itself: auth explain uses the server's authorizer, and reads
// the arguments of a command on keys with that command's keys.Selection.
//
// Goroutines: auth enable --dry-run has one for each member, and waits for them.
package auth
