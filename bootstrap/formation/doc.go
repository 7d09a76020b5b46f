// Package formation decides when hosts without data form a cluster of a given size, and which of
// them. Discovery only says whom to ask: its answers may be stale, partial, or different on each host.
//
// Each host has a [Ticket], and publishes a [Status]. It proposes the first N blank hosts that it
// finds. Once all of these propose the same [Plan], it records its consent on its disk. A cluster
// is formed only when all N have consented.
//
// A ticket consents to one plan, ever. Any two sets of N among fewer than 2N hosts share a host,
// so at most one plan gets all consents. A host takes a new ticket only if its plan can never get
// them: another of the plan's tickets was used for a different plan, or was replaced for that reason.
// A host that is silent, or has lost its disk, may have consented, so the others wait for an operator.
//
// A first start can fail after all have consented, and the hosts may return with other addresses. So a consent
// is revocable until its host creates a member ([Record.Commit]). A host that has changed withdraws its ticket,
// and the others follow if they all still can. A plan is void once each of its tickets is withdrawn, and only then
// may those hosts consent again. A ticket is either committed or withdrawn, durably and never both, so a void plan
// has no member. Only the disk that had a ticket answers for it, at whatever address.
//
// [Decide] is a pure function, and [Record] is its durable state. start.Decide calls it, and package
// join asks the other hosts and acts. This package must not know the network, and has no goroutines.
package formation
