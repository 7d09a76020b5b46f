// Package notice finds what does not work as a member's settings suggest, although the member serves.
//
// Package health declares the conditions. Any user can read a notice, so it contains no secret. It does not name
// its member, so that package doctor can combine equal ones.
//
// The package must not know the running member. It owns no goroutine; the daemon calls each Run method.
package notice
