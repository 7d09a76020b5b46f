package budget

// Fractions of the memory limit.

// nonHeap is set aside for memory that Go does not count.
func nonHeap(limit int64) int64 { return limit / 8 }

// minNonHeap replaces nonHeap while the process serves only one large request, which would otherwise be refused.
func minNonHeap(limit int64) int64 { return limit / 16 }

// garbageReserve is the part of the heap that is left for garbage. With less, the collector would run all the time.
func garbageReserve(limit int64) int64 { return limit / 8 }

// baseCapacity is the most that clients get besides their connections. The rest is kept for the server's own
// data, which may grow.
func baseCapacity(limit int64) int64 { return limit / 2 }

// minCapacity is the memory that clients get however large the server's own data is, so that they can delete data.
func minCapacity(limit int64) int64 { return limit / 16 }

// idleUsage is the most that clients may hold while a large request counts as the only one. It is not zero,
// because idle connections and streams hold memory too.
func idleUsage(limit int64) int64 { return limit / 16 }

// manyConnections is the memory that connections must hold before closing some of them frees a useful amount.
func manyConnections(limit int64) int64 { return limit / 8 }

// Fractions that divide the capacity, by the first two rules of the package comment.

// kindShare limits a kind to a fraction of the memory that other kinds leave. The rest lets admitted requests
// obtain the memory for their responses.
func kindShare(left int64) int64 { return left / 2 }

// clientShare limits a client to a fraction of the memory that other clients leave in a kind. The rest makes the
// heaviest client the first to wait.
func clientShare(left int64) int64 { return left / 4 * 3 }

// longLivedKindShare is kindShare for connections and streams. It is larger, because they cannot wait for
// each other's memory.
func longLivedKindShare(left int64) int64 { return left / 16 * 15 }

// longLivedClientShare is clientShare for connections and streams, and larger for the same reason.
func longLivedClientShare(left int64) int64 { return left / 8 * 7 }

// minKindShare is the fraction that a kind may take whatever the other kinds hold, so that none of them starves.
func minKindShare(capacity int64) int64 { return capacity / 16 }

// reducedMinShare replaces that minimum if connections and streams fill the capacity, so that
// requests are still served.
func reducedMinShare(minShare int64) int64 { return minShare / 4 }
