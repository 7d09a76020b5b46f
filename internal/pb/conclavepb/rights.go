package conclavepb

import "google.golang.org/protobuf/proto"

// RightsOf reads the rights from one of etcd's messages about a role. That message has no field
// for them, so they are in an unknown one.
func RightsOf(role proto.Message) ([]string, error) {
	var r RoleRights
	err := proto.Unmarshal(role.ProtoReflect().GetUnknown(), &r)
	return r.GetRights(), err
}

// AddRights adds rights where RightsOf finds them. Without rights, the message is the same as
// etcd's.
func AddRights(role proto.Message, rights []string) error {
	own, err := proto.Marshal(&RoleRights{Rights: rights})
	role.ProtoReflect().SetUnknown(append(role.ProtoReflect().GetUnknown(), own...))
	return err
}
