package certuse

import (
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// duePercent is the last part of the lifetime, in which a certificate should have been renewed.
	duePercent = 30
	// clockSlack allows for the members' clocks, and for the time that a renewal takes to write its files, in seconds.
	clockSlack = 2
	// A reload may leave the old process running for this part of the lifetime, and at most maxOverlap seconds.
	overlapPercent = 5
	maxOverlap     = 5 * 60
	// expiredRetention is how long the inventory keeps an expired certificate, in seconds.
	expiredRetention = 24 * 60 * 60
)

// A use is what one or more members know about the connections with a certificate. Times are Unix times, or 0.
type use struct {
	open      uint32 // connections
	lastSeen  int64  // when one was last open
	handshake int64  // when the last one was opened
	successor int64  // the first handshake with its last renewal, before it expired
}

func (u use) merge(other use) use {
	return use{
		open:      u.open + other.open,
		lastSeen:  max(u.lastSeen, other.lastSeen),
		handshake: max(u.handshake, other.handshake),
		successor: max(u.successor, other.successor),
	}
}

// A history is the ledger's record of one certificate.
type history struct {
	*pb.Issued
	// renewed is when it was last renewed (each copy is renewed separately) or, for a login, when its caller
	// logged in again.
	renewed int64
	// rejected is set if it was revoked, its user deleted or its CA retired.
	rejected bool
}

func (h history) recorded() use {
	return use{lastSeen: h.GetSeen(), handshake: h.GetHandshake(), successor: h.GetSuccessorHandshake()}
}

func (h history) lifetime() int64 { return h.GetNotAfter() - h.GetAt() }
func (h history) midlife() int64  { return h.GetAt() + h.lifetime()/2 }
func (h history) overlap() int64  { return min(h.lifetime()*overlapPercent/100, maxOverlap) }

// facts are all that the rule needs to know about past connections.
type facts struct {
	recent          bool // it was used in the second half of its lifetime
	usedUntilExpiry bool // it had a connection until it expired
	reused          bool // it had a handshake after its renewal
	switched        bool // its renewal has had a handshake
	replaced        bool // it had no handshake after its renewal, or none after the switch
}

func (h history) facts(u use) facts {
	f := facts{
		recent:          u.lastSeen >= h.midlife() && h.GetLogin() == nil,
		usedUntilExpiry: u.lastSeen >= h.GetNotAfter()-1,
	}

	if h.renewed != 0 {
		f.reused = u.handshake > h.renewed+clockSlack
		f.switched = u.successor >= h.renewed
		restarted := f.switched && u.handshake <= u.successor+h.overlap()
		f.replaced = !f.reused || restarted
	}
	return f
}

// needsAttention is the rule: the certificate is due or has expired, and a client depends on it.
func (h history) needsAttention(u use, now int64) bool {
	remaining := h.GetNotAfter() - now
	renewalDue := remaining*100 <= h.lifetime()*duePercent
	if h.rejected || !renewalDue || remaining < -expiredRetention {
		return false
	}

	f := h.facts(u)
	switch {
	case h.renewed != 0 && !f.reused: // a healthy watch stays on its old connection
		return false
	case u.open > 0, f.usedUntilExpiry:
		return true
	}
	return f.recent && !f.replaced
}

// describe returns CertificateRecord.Use. complete says that every member has reported its connections.
func (h history) describe(u use, complete bool) string {
	replaced := h.facts(u).replaced
	switch {
	case u.open > 0:
		return pb.UseConnected
	case u.lastSeen != 0 && !replaced:
		return pb.UseUsed
	case !complete:
		return pb.UseUnknown
	case replaced:
		return pb.UseReplaced
	}
	return pb.UseUnused
}
