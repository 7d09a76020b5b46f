package ledger

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// MaxSightings bounds how many certificates one command of See can contain.
const MaxSightings = 1024

// See returns the command that stores when certificates were last used for a connection. It needs
// feature level 4, and level 9 for the times of handshakes.
func See(list []*pb.Sighting) ([]byte, error) {
	return encode(&pb.LedgerCommand{Kind: &pb.LedgerCommand_Seen{Seen: &pb.Seen{Sightings: list}}})
}

// recordSightings stores the latest time for each certificate in the inventory. It ignores other
// certificates, which bounds what is stored.
func (l *Ledger) recordSightings(list []*pb.Sighting) (changed bool, err error) {
	if len(list) > MaxSightings {
		return false, reject("%d certificates seen in one command, %d are possible", len(list), MaxSightings)
	}
	for _, s := range list {
		have := l.Current().Record(s.GetSerial())
		if have == nil {
			continue
		}

		next := proto.CloneOf(have)
		next.Seen = max(next.Seen, s.GetAt())
		next.Handshake = max(next.Handshake, s.GetHandshake())
		next.SuccessorHandshake = max(next.SuccessorHandshake, s.GetSuccessorHandshake())
		if !proto.Equal(next, have) {
			l.putIssued(next)
			changed = true
		}
	}
	return changed, nil
}
