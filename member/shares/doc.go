// Package shares divides a member's capacity among its clients. Wherever requests wait (for a batch, for disk
// space, for CPU or for response memory), each caller gets an equal share, and a full queue drops the newest
// request of the heaviest one. While nothing waits, a request is not queued at all.
//
// Queue and Semaphore implement fair queuing by caller and key prefix. A Reserve keeps capacity for light
// users. A Limiter enforces the rate limits of the cluster, and a Usage counts requests by caller and prefix.
//
// The package must not know what a request means, or how it is served. It owns no goroutine.
package shares
