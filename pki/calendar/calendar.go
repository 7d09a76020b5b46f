package calendar

import (
	"slices"
	"time"
)

// Handover is how long before its expiry a CA gives way to another one. It is short, because clients that have
// not renewed may trust no other.
const Handover = 5 * time.Minute

// A Calendar has the dates of the CAs that are not retired.
type Calendar struct {
	// Clients are the client CAs, oldest first. There is at least one.
	Clients []CA
	// PeerExpiry is when the newest peer CA expires.
	PeerExpiry time.Time
	// SecretExpiry is when the CA in the cluster secret expires, or the zero time if there is no secret.
	SecretExpiry time.Time
}

// A CA is a client CA together with the chain above it.
type CA struct {
	Generation uint64
	// Created is when the cluster began to use it.
	Created             time.Time
	NotBefore, NotAfter time.Time
	// Company is the name of the first certificate to expire in a company's chain, or "" for a self-signed CA.
	Company string
	// Distrusted means that an evicted host has its key.
	Distrusted bool
}

// ValidAt reports whether the CA can sign at a time.
func (ca CA) ValidAt(t time.Time) bool { return !t.Before(ca.NotBefore) && t.Before(ca.NotAfter) }

// Nearest returns t if the CA is valid then, and otherwise its first or last valid second.
func (ca CA) Nearest(t time.Time) time.Time {
	switch {
	case ca.ValidAt(t):
		return t
	case t.Before(ca.NotBefore):
		return ca.NotBefore
	}
	return ca.NotAfter.Add(-time.Second)
}

// Newest returns the client CA of the last rotation.
func (c Calendar) Newest() CA { return c.Clients[len(c.Clients)-1] }

// Serving returns the CA of the members' client ports. That is the oldest valid one, since clients may know no
// newer one. If none is valid, it is the newest.
func (c Calendar) Serving(now time.Time) CA { return c.firstValid(c.Clients, now) }

// Signing returns the CA of new certificates. That is the newest valid one whose key is safe, or else the newest.
func (c Calendar) Signing(now time.Time) CA {
	safe := slices.DeleteFunc(slices.Clone(c.Clients), func(ca CA) bool { return ca.Distrusted })
	slices.Reverse(safe)
	return c.firstValid(safe, now)
}

func (c Calendar) firstValid(candidates []CA, now time.Time) CA {
	for _, until := range []time.Time{now.Add(Handover), now} {
		for _, ca := range candidates {
			if ca.ValidAt(now) && ca.ValidAt(until) {
				return ca
			}
		}
	}
	return c.Newest()
}

// Begins returns the time from which a new self-signed CA is valid. Its host's clock may be far ahead, and be
// corrected later. A CA for ten years begins 13 months ago.
func Begins(now time.Time, lifetime time.Duration) time.Time {
	const share, least = 9, 5 * time.Minute // much more would make a new CA look due for renewal
	return now.Add(-max(lifetime/share, least))
}
