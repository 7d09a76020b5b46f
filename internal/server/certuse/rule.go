package certuse

import (
	"cmp"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// duePercent is the last part of the lifetime, in which a certificate should have been renewed.
	duePercent = 30
	// slack allows for the members' clocks, and for the time that a renewal takes to write its files, in seconds.
	slack = 2
	// keptExpired is how long the inventory keeps an expired certificate, in seconds.
	keptExpired = 24 * 60 * 60
)

// A use is what one or more members know about the connections with a certificate. Times are Unix times, or 0.
type use struct {
	open      uint32 // connections
	seen      int64  // when one was last open
	handshake int64  // when the last one was opened
	successor int64  // the last handshake with one of its renewals, before it expired
}

func (u use) plus(other use) use {
	return use{
		open:      u.open + other.open,
		seen:      max(u.seen, other.seen),
		handshake: max(u.handshake, other.handshake),
		successor: max(u.successor, other.successor),
	}
}

// A history is what the ledger says about one certificate.
type history struct {
	*pb.Issued
	// renewed is when it was first renewed or, for a login, when its caller logged in again.
	renewed int64
	// reissued is the last time in the second half of its lifetime at which its user got a certificate that has been
	// used, and is not a renewal. That may be its replacement, or that of another replica.
	reissued int64
	// rejected is set if it was revoked, its user deleted or its CA retired.
	rejected bool
}

func (h history) recorded() use {
	return use{seen: h.GetSeen(), handshake: h.GetHandshake(), successor: h.GetSuccessorHandshake()}
}

func (h history) lifetime() int64 { return h.GetNotAfter() - h.GetAt() }
func (h history) midlife() int64  { return h.GetAt() + h.lifetime()/2 }

// facts are all that the rule needs to know about past connections.
type facts struct {
	recent   bool // it was used in the second half of its lifetime
	cutOff   bool // it had a connection until it expired
	reused   bool // it had a handshake after its renewal
	replaced bool // its holder appears to have switched to another certificate
}

func (h history) facts(u use) facts {
	f := facts{
		recent: u.seen >= h.midlife() && h.GetLogin() == nil,
		cutOff: u.seen >= h.GetNotAfter()-1,
	}

	if h.renewed != 0 {
		f.reused = u.handshake > h.renewed+slack
		f.replaced = !f.reused || u.successor >= u.handshake
	} else if h.reissued != 0 {
		f.replaced = h.reissued >= cmp.Or(u.handshake, u.seen)
	}
	return f
}

// needsAttention is the rule: the certificate is due or has expired, and a client depends on it.
func (h history) needsAttention(u use, now int64) bool {
	left := h.GetNotAfter() - now
	due := left*100 <= h.lifetime()*duePercent
	if h.rejected || !due || left < -keptExpired {
		return false
	}

	f := h.facts(u)
	switch {
	case h.renewed != 0 && !f.reused: // a healthy watch stays on its old connection
		return false
	case u.open > 0, f.cutOff:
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
	case u.seen != 0 && !replaced:
		return pb.UseUsed
	case !complete:
		return pb.UseUnknown
	case replaced:
		return pb.UseReplaced
	}
	return pb.UseUnused
}
