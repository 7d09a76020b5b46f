package preview

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// maxResponse bounds a list of all users, certificates or findings, in bytes.
const maxResponse = 256 << 20

// source obtains findings from a member, or computes them from what any server can list.
type source struct {
	s  *session.Session
	cl *clientv3.Client
	// quick is set outside a dry run. Only unexpected effects matter then, and finding them must not slow the command.
	quick bool
}

// call makes one request, with its own --command-timeout.
func call[Req, Resp any](
	ctx context.Context, from source, method func(context.Context, Req, ...grpc.CallOption) (Resp, error), r Req,
) (Resp, error) {
	ctx, cancel := from.s.WithTimeout(ctx)
	defer cancel()
	resp, err := method(ctx, r, client.WaitForReady, grpc.MaxCallRecvMsgSize(maxResponse))
	if status.Code(err) == codes.Unimplemented {
		return resp, errors.ErrUnsupported
	}
	return resp, client.StripStatus(clientv3.ContextError(ctx, err))
}

func (from source) access() pb.AccessClient { return pb.NewAccessClient(from.cl.ActiveConnection()) }

func (from source) findings(ctx context.Context, requests []proto.Message) ([]*pb.AccessFinding, error) {
	r := &pb.AccessPreviewRequest{Changes: effect.Changes(requests...), LoginUser: from.loginUser()}
	// A new user or role has no access. Skipping it keeps the cost of adding many linear.
	if from.quick && !slices.ContainsFunc(requests, mayNeedWarning) {
		return nil, nil
	}

	resp, err := call(ctx, from, from.access().Preview, r)
	if !isTooOld(err) {
		return resp.GetFindings(), err
	}

	current, err := from.state(ctx)
	if err != nil {
		return nil, err
	}

	findings, err := effect.Preview(current, from.caller(ctx, r.GetLoginUser()), r.GetChanges())
	switch { // as the server would report them
	case errors.Is(err, auth.ErrUserNotFound):
		return nil, rpctypes.ErrUserNotFound
	case errors.Is(err, auth.ErrRoleNotFound):
		return nil, rpctypes.ErrRoleNotFound
	}
	return findings, err
}

// isTooOld reports whether a server has no previews, or none for one of the changes.
func isTooOld(err error) bool {
	if err == nil {
		return false
	}
	return errors.Is(err, errors.ErrUnsupported) || strings.Contains(err.Error(), effect.ErrUnknownChange.Error())
}

func mayNeedWarning(request proto.Message) bool {
	switch request.(type) {
	case *etcdserverpb.AuthUserAddRequest, *etcdserverpb.AuthRoleAddRequest:
		return false
	}
	return true
}

// State reads the users, roles, login rules and certificates of a cluster. The users have no password hashes.
func State(s *session.Session, cl *clientv3.Client) (*effect.State, error) {
	return source{s: s, cl: cl}.state(s.CLI.Context)
}

func (from source) state(ctx context.Context) (*effect.State, error) {
	list, err := call(ctx, from, from.access().List, &pb.AccessListRequest{})
	onlyEtcdAPI := errors.Is(err, errors.ErrUnsupported)
	if onlyEtcdAPI {
		list, err = from.listOneByOne(ctx, etcdserverpb.NewAuthClient(from.cl.ActiveConnection()))
	}
	if err != nil {
		return nil, err
	}

	current := &effect.State{Now: time.Now().Unix(), PasswordsUnknown: onlyEtcdAPI}
	current.NoInventory = from.readInventory(ctx, current)
	if current.Auth, err = effect.ViewOf(list); err != nil {
		return nil, err
	}

	current.RootCanBeSetUp, err = from.rootCanBeSetUp(ctx, current)
	return current, err
}

// rootCanBeSetUp finds State.RootCanBeSetUp, which depends on the cluster's feature level.
func (from source) rootCanBeSetUp(ctx context.Context, current *effect.State) (bool, error) {
	if current.NoInventory != nil || !current.Auth.IsRootWithoutPassword(auth.Root) {
		return false, nil
	}
	levels, err := call(ctx, from, pb.NewUpgradeClient(from.cl.ActiveConnection()).Status, &pb.UpgradeStatusRequest{})
	return levels.GetLevel() >= feature.RootSetUp, err
}

// Inventory is State without the users and roles.
func Inventory(s *session.Session, cl *clientv3.Client) *effect.State {
	current := &effect.State{Now: time.Now().Unix()}
	current.NoInventory = source{s: s, cl: cl}.readInventory(s.CLI.Context, current)
	return current
}

func (from source) readInventory(ctx context.Context, into *effect.State) error {
	pki := pb.NewPKIClient(from.cl.ActiveConnection())
	list, err := call(ctx, from, pki.List, &pb.ListRequest{})
	if errors.Is(err, errors.ErrUnsupported) {
		return effect.ErrNoCA
	} else if err != nil {
		return err
	}
	tokens, err := call(ctx, from, pki.ListJoinTokens, &pb.ListJoinTokensRequest{})
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	into.SetInventory(list, tokens)
	return nil
}

// Caller returns the client as which the cluster sees the session.
func Caller(s *session.Session, cl *clientv3.Client) effect.Caller {
	from := source{s: s, cl: cl}
	return from.caller(s.CLI.Context, from.loginUser())
}

func (from source) loginUser() string {
	if from.s.Auth == nil {
		return ""
	}
	return from.s.Auth.Username
}

func (from source) caller(ctx context.Context, loginUser string) effect.Caller {
	serial := OwnSerial(from.s)
	if loginUser != "" { // a login takes precedence over a certificate
		return effect.Caller{User: loginUser, Password: true, Serial: serial}
	}
	me, err := call(ctx, from, from.access().Check, &pb.AccessCheckRequest{})
	return effect.Caller{User: me.GetUser(), Password: me.GetToken(), Serial: serial, Unknown: err != nil}
}

// OwnSerial returns the serial number of the session's client certificate, "" if it has no such file.
func OwnSerial(s *session.Session) string {
	if info, err := os.Stat(s.TLS.Cert); err != nil || !info.Mode().IsRegular() { // a pipe cannot be read again
		return ""
	}
	text, _ := os.ReadFile(s.TLS.Cert) // parsing fails then
	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		return ""
	}
	return certificate.SerialText(cert.SerialNumber.Bytes())
}
