// Package renewals says which certificates may be renewed without bringing back access that was removed. A
// member keeps the list in its data directory, because a command cannot open the database of a running member.
//
// The package owns no goroutines.
package renewals
