package registry

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Limits on the fields of a command, which keep the size of the registry bounded.
const (
	maxPath   = 256  // bytes of a token
	maxMember = 16   // digits of a member's id
	maxValue  = 1024 // bytes of a member's name and URLs
	// MaxSize is the largest cluster that a token may be for. It is the same for every source
	// of initial members.
	MaxSize = 64
)

// SetSize is the command that creates a token for a cluster of size members. now and expires are in
// seconds since 1970.
func SetSize(token string, size uint32, expires, now int64) ([]byte, error) {
	return encode(&pb.RegistryCommand{Now: now, Kind: &pb.RegistryCommand_SetSize{
		SetSize: &pb.SetTokenSize{Token: token, Size: size, Expires: expires},
	}})
}

// Register is the command that adds a member: its id in hexadecimal, and its
// name and URLs as in --initial-cluster.
func Register(token, member, value string, now int64) ([]byte, error) {
	return encode(&pb.RegistryCommand{Now: now, Kind: &pb.RegistryCommand_Register{
		Register: &pb.RegisterMember{Token: token, Member: member, Value: value},
	}})
}

// Remove is the command that removes a member, or the whole token where member
// is empty.
func Remove(token, member string, now int64) ([]byte, error) {
	return encode(&pb.RegistryCommand{Now: now, Kind: &pb.RegistryCommand_Unregister{
		Unregister: &pb.RemoveRegistration{Token: token, Member: member},
	}})
}

func encode(c *pb.RegistryCommand) ([]byte, error) {
	b, err := proto.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err) // text that is not UTF-8
	}
	return b, nil
}

// decode reads a command. Fields that this version does not know make it unknown
// as a whole: they could change what the known ones mean.
func decode(b []byte) (*pb.RegistryCommand, error) {
	c := new(pb.RegistryCommand)
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnknownCommand, err)
	}

	unknown := len(c.ProtoReflect().GetUnknown())
	switch k := c.GetKind().(type) {
	case *pb.RegistryCommand_SetSize:
		unknown += len(k.SetSize.ProtoReflect().GetUnknown())
	case *pb.RegistryCommand_Register:
		unknown += len(k.Register.ProtoReflect().GetUnknown())
	case *pb.RegistryCommand_Unregister:
		unknown += len(k.Unregister.ProtoReflect().GetUnknown())
	default:
		return nil, fmt.Errorf("%w: kind of a newer version", ErrUnknownCommand)
	}
	if unknown > 0 {
		return nil, fmt.Errorf("%w: field of a newer version", ErrUnknownCommand)
	}
	return c, nil
}

// checkToken checks that a token is valid as the path of a URL.
func checkToken(token string) error {
	if token == "" || len(token) > maxPath {
		return invalid("the token has %d bytes; it must have 1 to %d", len(token), maxPath)
	}
	for part := range strings.SplitSeq(token, "/") {
		if part == "" || part == "." || part == ".." || strings.HasPrefix(part, "_config") {
			return invalid("invalid token %q; use letters and digits", token)
		}
	}
	return nil
}

func checkMember(member, value string) error {
	if member == "" || len(member) > maxMember || strings.Trim(member, "0123456789abcdef") != "" {
		return invalid("invalid member ID %q; it must have 1 to %d digits 0-9 and a-f", member, maxMember)
	}
	if value == "" || len(value) > maxValue {
		return invalid("the registration has %d bytes; it must have 1 to %d", len(value), maxValue)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}
