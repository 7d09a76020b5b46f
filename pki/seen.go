package pki

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

const (
	// lastSeenPrecision is the precision of the time at which a certificate was last used. An open connection
	// costs one entry of the log in that time.
	lastSeenPrecision = time.Hour
	// reportInterval is the shortest pause between two reports.
	reportInterval = time.Minute
	// maxSeen bounds the certificates that a member remembers for its reports.
	maxSeen = 1 << 16
)

// sightings say when each certificate last had an open connection to this member.
type sightings struct {
	mu        sync.Mutex
	last      map[string]*int64 // by serial number, in seconds since 1970
	users     map[string]bool   // the common names in them
	scannedAt time.Time         // when unreported last scanned the sightings
}

// record notes that cert is in use. It is called once a second for each open connection.
func (s *sightings) record(cert *x509.Certificate, now time.Time) {
	serial := cert.SerialNumber.Bytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.last[string(serial)]; at != nil {
		*at = max(*at, now.Unix())
		return
	}

	if s.last == nil {
		s.last = make(map[string]*int64)
		s.users = make(map[string]bool)
	}
	if len(s.users) < maxSeen {
		s.users[cert.Subject.CommonName] = true
	}
	if len(s.last) < maxSeen {
		at := now.Unix()
		s.last[string(serial)] = &at
	}
}

// lastSeen returns when this member last saw a certificate, 0 for never.
func (s *sightings) lastSeen(serial []byte) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.last[string(serial)]; at != nil {
		return *at
	}
	return 0
}

// hasUser reports whether a certificate of the user has connected since this member started.
func (s *sightings) hasUser(user string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.users[user]
}

// unreported returns the sightings that the ledger lacks, the oldest first. It forgets other
// certificates that were not in use for an hour.
func (s *sightings) unreported(view *ledger.View, now time.Time) []*pb.Sighting {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.scannedAt.IsZero() { // do not report right after the start
		s.scannedAt = now
	}
	if now.Sub(s.scannedAt).Abs() < reportInterval {
		return nil
	}
	s.scannedAt = now

	precision := int64(lastSeenPrecision / time.Second)
	var out []*pb.Sighting
	for serial, lastSeen := range s.last {
		record := view.Record([]byte(serial))
		switch {
		case record != nil && *lastSeen-record.GetSeen() >= precision:
			out = append(out, &pb.Sighting{Serial: []byte(serial), At: *lastSeen})
		case now.Unix()-*lastSeen > precision:
			delete(s.last, serial)
		}
	}

	slices.SortFunc(out, func(a, b *pb.Sighting) int { return cmp.Compare(a.GetAt(), b.GetAt()) })
	return out[:min(len(out), ledger.MaxSightings)]
}

// reportSightings reports to the cluster which certificates are in use. That is only informational, so
// nothing waits for it, and the next report repeats a failed one.
func (r *Renewer) reportSightings(ctx context.Context, c Cluster, view *ledger.View) {
	now := r.o.Now()
	if ring := r.ring.Load(); !ring.admission && ring.peer != nil && ring.server != nil {
		r.seen.record(ring.peer.leaf(), now) // presented by this member, not to it
		r.seen.record(ring.server.leaf(), now)
	}

	list := r.seen.unreported(view, now)
	if len(list) == 0 {
		return
	}

	cmd, err := ledger.See(list)
	if err == nil {
		err = propose(ctx, c, cmd)
	}
	if err != nil {
		r.o.Log.Debug().Err(err).Msg("cannot report which certificates are in use")
	}
}
