package pki

import (
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/calendar"
)

// StoredTrust returns the CAs that the member of a data directory knows. If there are none, the error wraps
// ErrNoMirror.
func StoredTrust(dataDir string) (*pb.Trust, error) {
	m, err := loadMirror(dataDir)
	return m.GetTrust(), err
}

// DatesOf returns the dates of the CAs that would sign a member's certificates at a time. It needs no key.
func DatesOf(t *pb.Trust, now time.Time) (peer, client calendar.CA, err error) {
	known, err := parseTrust(t)
	if err != nil {
		return peer, client, err
	}

	newest := known[len(known)-1]
	peer = calendar.CA{Generation: newest.generation, NotBefore: newest.peer.NotBefore, NotAfter: newest.peer.NotAfter}
	return peer, calendarOf(known).Serving(now), nil
}
