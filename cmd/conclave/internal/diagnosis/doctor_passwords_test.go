package diagnosis

import (
	"context"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestPasswordResult_saysWhatWasNotChecked(t *testing.T) {
	type response = conclavepb.EmptyPasswordsResponse
	var found []health.Condition
	for _, c := range []struct {
		resp        *response
		err         error
		state, text string
	}{
		{resp: &response{}, state: doctor.OK},
		{resp: &response{Empty: []string{"$(id)"}}, state: doctor.Failed, text: `user passwd -- '$(id)'`},
		{resp: &response{Empty: []string{"a\x1b[2J"}}, state: doctor.Failed, text: "user passwd -- NAME"},
		{resp: &response{Empty: []string{"a"}, Costly: []string{"b"}}, state: doctor.Failed, text: `too high: "b"`},
		{resp: &response{Costly: []string{"b"}}, state: doctor.Skipped, text: `too high: "b"`},
		{resp: &response{Remaining: slices.Repeat([]string{"c"}, 25)}, state: doctor.Skipped, text: `"c" and 5 more`},
		{err: rpctypes.ErrGRPCPermissionDenied, state: doctor.Skipped, text: "role root"},
		{err: rpctypes.ErrGRPCAuthNotEnabled, state: doctor.Skipped, text: "disabled"},
		{err: context.DeadlineExceeded, state: doctor.Unknown, text: "deadline"},
	} {
		r := passwordResult(c.resp, c.err)
		if r.State != c.state || !strings.Contains(r.Note+strings.Join(r.Problems, "\n"), c.text) {
			t.Errorf("got %+v, want %s with %q", r, c.state, c.text)
		}
		found = append(found, r.Conditions...)
	}

	testhealth.Provoked(t, "password-empty", found...)
	testhealth.Provoked(t, "passwords-costly", found...)
	testhealth.Provoked(t, "passwords-remaining", found...)
}
