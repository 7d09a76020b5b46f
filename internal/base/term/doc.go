// Package term interacts with the user's terminal: escaping, colors, tables, prompts, hidden
// input, progress bars, and child processes with job control.
//
// It must not know flags or clusters.
//
// Goroutines: ReadSecret and onSignal own one that waits for signals, Elapsed one that redraws,
// and Command.Run one that waits for the child. Each ends with the call, or with the function
// that the call returns.
package term
