package ledger

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Create returns the command that makes g the running generation of CAs.
func Create(g *pb.Generation) ([]byte, error) {
	return encode(&pb.LedgerCommand{Kind: &pb.LedgerCommand_CreateGeneration{
		CreateGeneration: &pb.CreateGeneration{Generation: g},
	}})
}

// Certify returns the command that stores the latest certificate of a member, and adds the
// certificates issued with it to the inventory. now is in seconds since 1970.
func Certify(m *pb.CertifiedMember, issued []*pb.Issued, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_CertifyMember{
		CertifyMember: &pb.CertifyMember{Member: m, Issued: issued},
	}})
}

// Record returns the command that adds certificates to the inventory. now is in seconds since 1970.
func Record(issued []*pb.Issued, now int64) ([]byte, error) {
	return RecordWithin(issued, nil, 0, now)
}

// RecordWithin is Record with the limits of the user who issues the certificates. The command is
// rejected if all of the quotas are exhausted, or if the user would have more than limit valid
// certificates. Empty quotas and a limit of 0 restrict nothing. It needs feature level 4.
func RecordWithin(issued []*pb.Issued, quotas []*pb.Quota, limit uint32, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_RecordIssued{
		RecordIssued: &pb.RecordIssued{Issued: issued, Within: quotas, Most: limit},
	}})
}

// Revoke returns the command that revokes certificates. It needs feature level 4. now is in seconds
// since 1970.
func Revoke(r *pb.Revoke, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_Revoke{Revoke: r}})
}

// Change returns the command that changes the CAs, the cluster secret or the keys that open the
// vault. It needs feature level 4. now is in seconds since 1970.
func Change(c *pb.ChangeTrust, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_ChangeTrust{ChangeTrust: c}})
}

func encode(c *pb.LedgerCommand) ([]byte, error) {
	b, err := proto.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode a ledger command: %w", err)
	}
	return b, nil
}

// decode decodes a command. A command with an unknown field is unknown as a whole, since that
// field could change the meaning of the others.
func decode(b []byte) (*pb.LedgerCommand, error) {
	c := new(pb.LedgerCommand)
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("%w: %w", errUnknownCommand, err)
	}
	if c.Kind == nil || hasUnknown(c.ProtoReflect()) {
		return nil, fmt.Errorf("%w: kind or field of a newer version", errUnknownCommand)
	}
	return c, nil
}

// hasUnknown reports whether m or a message in it has fields that are not in
// this version's schema. The depth is the schema's own.
func hasUnknown(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	found := false
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil, f.IsMap(): // maps have only strings
		case f.IsList():
			for i := range v.List().Len() {
				found = found || hasUnknown(v.List().Get(i).Message())
			}
		default:
			found = hasUnknown(v.Message())
		}
		return !found
	})
	return found
}
