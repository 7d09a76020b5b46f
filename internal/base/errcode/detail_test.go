package errcode

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

func TestStatus_roundTrip(t *testing.T) {
	for message, want := range map[string]string{"plain": "plain", "a\xff": "a\uFFFD", strings.Repeat("x", maxMessage+1): ""} {
		cause := problem.CAIsRoot.Explain(errors.New("text"), "%s", message)
		err := Status(codes.Aborted, fmt.Errorf("refused: %w", cause))
		if st := status.Convert(err); st.Code() != codes.Aborted || st.Message() != "refused: text" {
			t.Errorf("the status is %v", st)
		}

		got := Find(fmt.Errorf("rotate: %w", err))
		if got.Code != problem.CAIsRoot || got.Message != want || got.Error() != "refused: text" {
			t.Errorf("got %#v, want the message %q", got, want)
		}
	}
}

func TestOf_prefersTheDetail(t *testing.T) {
	for err, want := range map[error]problem.Code{
		nil:                          "",
		errors.New("something else"): "",
		New(problem.ValueLost, codes.DataLoss, `key "too many requests"`): problem.ValueLost,
		errors.New("etcdserver: data is damaged on this member"):          problem.DataDamaged,
		rpctypes.ErrGRPCNotCapable:                                        NotCapable,
		rpctypes.ErrGRPCNotSupportedForLearner:                            IsLearner,
		rpctypes.ErrTooManyLearners:                                       TooManyLearners,
		rpctypes.ErrPermissionDenied:                                      PermissionDenied,
		rpctypes.ErrPermissionNotGranted:                                  NotGranted,
		rpctypes.ErrInvalidAuthToken:                                      InvalidToken,
		rpctypes.ErrUserEmpty:                                             NoUser,
		rpctypes.ErrAuthNotEnabled:                                        AuthDisabled,
		rpctypes.ErrNoSpace:                                               NoSpace,
		rpctypes.ErrUnhealthy:                                             Unhealthy,
		rpctypes.ErrTooManyRequests:                                       TooManyRequests,
		rpctypes.ErrNoLeader:                                              NoLeader,
	} {
		if got := Of(err); got != want {
			t.Errorf("%v has the code %q, want %q", err, got, want)
		}
	}
}

func TestReasons_areInTheReference(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, code := range []problem.Code{
		problem.EvictsItself, problem.Evicted, problem.EvictsUnknown, problem.NothingToRetire, problem.CAExpiresSoon,
		problem.CAIsRoot, problem.CAIsActive, problem.BadLifetime, problem.CertificateQuota, problem.FollowCopying,
		problem.FollowNotEmpty, problem.FollowsOther, problem.FollowEnded, problem.NotReplicated, problem.DefragOutrun,
		problem.ValueLost, problem.DataDamaged, problem.FollowAuth,
	} {
		info := status.Convert(New(code, codes.Unknown, "text")).Details()[0].(*errdetails.ErrorInfo)
		if !strings.Contains(string(page), "| `"+info.GetReason()+"` |") {
			t.Errorf("the page lacks %s", info.GetReason())
		}
	}
}
