// Package base groups helpers that know nothing of conclave's logic, such as crash-safe files
// (durable), backoff (wait), logs (logging) and terminal output (term). A package belongs here if
// an unrelated program could use it as it is.
package base
