// Package duration parses the durations that people type in flags, arguments and files. It accepts
// everything that time.ParseDuration does, and also days, weeks and years.
//
// It must not know what a duration is for, and owns no goroutine.
package duration
