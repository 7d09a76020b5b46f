// Package health declares everything that conclave status, conclave doctor and the console can report as wrong.
//
// A [Kind] is declared once, with a code, a severity, a message and remedies. A [Condition] is one occurrence of it.
// The severity decides the exit codes. The design follows tailscale.com/health.
//
// # Add a condition
//
// First, declare it in the file for its subject:
//
//	var DiskSlow = declare(Kind{
//		Code:     "disk-slow",
//		Severity: Warning,
//		Message:  "the disk is slow: recent syncs took {seconds} s each",
//		Remedies: remedies{do("check the disk's I/O limits and what else uses it")},
//	})
//
// Second, report DiskSlow.New(health.Args{"seconds": ...}) from the place that has the facts:
//
//   - A check in package doctor passes it to Finding.Add.
//   - A method of doctor.Host returns it as an error.
//   - A running member adds its [Condition.Notice] to its report, in daemon/notices.go. Any user can read that.
//
// Third, provoke it in a test. Add a situation to doctor/situations_test.go, or call testhealth.Provoked in any
// package. Then run "make reference".
//
// The package must not know how a condition is found or printed. It owns no goroutine.
package health
