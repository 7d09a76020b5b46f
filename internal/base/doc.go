// Package base groups helpers that do not depend on conclave's logic, such as crash-safe files
// (durable), backoff (wait), logs (logging) and terminal output (term). A package belongs here if an
// unrelated program could use it unchanged, or if it only holds shared values (version, feature, override).
package base
