// Package logging builds the one logger of a process. Other packages get a zerolog.Logger and
// never build one.
//
// Lines have the keys of etcd's log (level, ts, caller, msg, error), so tools that read etcd's log
// can read conclave's. The format json writes one object on each line; console writes the same
// content separated by tabs; text is for people. File rotates other files of lines in the same way.
//
// The package must not know what is logged, or by whom.
//
// Goroutines: a line is written on the caller's goroutine. If the output is slow, lines wait in
// memory for a goroutine that ends when none is left. A rotated file has a goroutine that removes
// and compresses old files; the Close of Output or File ends it.
package logging
