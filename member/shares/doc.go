// Package shares divides a member among its callers. Where requests wait, a Queue or a Turn lets those
// of different callers and prefixes go on in turns. A Reserve keeps room for those who take little. A Limiter
// enforces the limits that the cluster has set, and a Usage counts who asks what.
//
// The package must not know what a request means, or how it is answered. It owns no goroutine.
package shares
