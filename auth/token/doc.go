// Package token authenticates users: by passwords, whose bcrypt hashes are in the replicated state, and by
// the tokens that they get when they log in. Tokens are random (simple) or signed (JWT).
//
// It does everything that needs randomness, a clock or much processor time, before a
// change enters the log: it hashes passwords and generates tokens. It knows the names and
// hashes of package auth, and must not know requests or members.
//
// It owns no goroutine. bcrypt runs on the callers' goroutines, a few at a time.
package token
