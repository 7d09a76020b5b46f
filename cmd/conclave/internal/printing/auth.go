package printing

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// authMessage is a response of the Auth service.
type authMessage interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

func (p *simplePrinter) Auth(_ authMessage, text string) error {
	_, err := fmt.Fprint(p.Out, text)
	return err
}

func (p *protobufPrinter) Auth(m authMessage, _ string) error { return p.write(m) }
func (u unsupported) Auth(authMessage, string) error          { return u.err() }

// Auth prints a role, and adds the rights for which etcdctl has no field.
func (p *jsonPrinter) Auth(m authMessage, _ string) error {
	role, ok := m.(*pb.AuthRoleGetResponse)
	if !ok {
		return p.write(m)
	}
	rights, err := conclavepb.RightsOf(role)
	if err != nil {
		return err
	}
	return p.write(struct {
		*pb.AuthRoleGetResponse
		Rights []string `json:"rights,omitempty"`
	}{role, rights})
}

func (p *fieldsPrinter) Auth(m authMessage, _ string) error {
	switch m.(type) {
	case *pb.AuthUserGetResponse, *pb.AuthUserListResponse, *pb.AuthStatusResponse:
		return p.err()
	}

	p.header(m.GetHeader())
	switch m := m.(type) {
	case *pb.AuthRoleGetResponse:
		for _, perm := range m.GetPerm() {
			fmt.Fprintf(p.out, "%q :  %s\n", "PermType", perm.GetPermType())
			p.text("Key", string(perm.GetKey()))
			p.text("RangeEnd", string(perm.GetRangeEnd()))
		}
		rights, err := conclavepb.RightsOf(m)
		for _, right := range rights {
			p.text("Right", right)
		}
		return err
	case *pb.AuthRoleListResponse:
		fmt.Fprintf(p.out, "%q :", "Roles")
		for _, role := range m.GetRoles() {
			fmt.Fprintf(p.out, " %q", role)
		}
		fmt.Fprintln(p.out)
	}
	return nil
}
