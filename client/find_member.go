package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// ErrNoMember means that no member has a name or ID.
var ErrNoMember = errors.New("no member has the name or ID")

// IDs are random 64-bit numbers, so nearly all have 15 or 16 digits.
const (
	// minIDLength is the length below which an unknown word is more likely a mistyped name.
	minIDLength = 12
	// typicalIDLength is the length from which a word is never taken for a name. Shorter hexadecimal
	// names are common: containers have host names of 12 digits.
	typicalIDLength = 14
)

// FindMember returns the member with a name or hexadecimal ID. It fails if the text could mean
// more than one member. For an ID that is not in the list, such as that of a removed member, it
// returns a member that has only this ID.
func FindMember(list []*pb.Member, nameOrID string) (*pb.Member, error) {
	id, parseErr := strconv.ParseUint(nameOrID, 16, 64)
	var found []*pb.Member
	for _, m := range list {
		byName := nameOrID != "" && m.GetName() == nameOrID
		byID := parseErr == nil && m.GetID() == id
		if byName || byID {
			found = append(found, m)
		}
	}

	switch {
	case len(found) > 1:
		advice := "specify the ID"
		if parseErr == nil {
			advice += ", with a leading 0 to distinguish it from a name"
		}
		return nil, fmt.Errorf("%q is ambiguous: it matches %s; %s", nameOrID, memberLabels(found), advice)
	case len(found) == 1 && parseErr == nil && found[0].GetID() != id && len(nameOrID) >= typicalIDLength:
		return nil, fmt.Errorf("%q is ambiguous: it is the name of member %x, but may be the ID of a removed member; specify the ID, with a leading 0 to distinguish it from a name", nameOrID, found[0].GetID())
	case len(found) == 1:
		return found[0], nil
	case parseErr == nil && id != 0 && len(nameOrID) >= minIDLength:
		return &pb.Member{ID: id}, nil
	}
	return nil, fmt.Errorf("%w %q; the members are %s", ErrNoMember, nameOrID, memberLabels(list))
}

func memberLabels(list []*pb.Member) string {
	labels := make([]string, len(list))
	for i, m := range list {
		labels[i] = MemberLabel(m)
	}
	return strings.Join(labels, ", ")
}
