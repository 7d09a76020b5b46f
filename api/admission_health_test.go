package api

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestExemptHealthChecks(t *testing.T) {
	const flood = 100
	for _, c := range []struct {
		path           string
		protocol, want int
	}{
		{"/health", 1, uncountedHealthChecks},
		{"/readyz/linearizable_read", 1, uncountedHealthChecks},
		{"/health", 2, 0},
		{"/v3/maintenance/status", 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var direct, admitted atomic.Int64
			finish := make(chan struct{})
			counting := func(n *atomic.Int64) http.Handler {
				return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
					n.Add(1)
					<-finish
				})
			}
			h := exemptHealthChecks(counting(&direct), counting(&admitted))

			for round := range 2 { // the second round shows that finished checks free their slots
				for range flood {
					r := httptest.NewRequest(http.MethodGet, c.path, nil)
					r.ProtoMajor = c.protocol
					go h.ServeHTTP(httptest.NewRecorder(), r)
				}
				synctest.Wait()
				if d, a := int(direct.Swap(0)), int(admitted.Swap(0)); d != c.want || a != flood-c.want {
					t.Errorf("%+v, round %d: %d requests were exempt and %d were admitted", c, round, d, a)
				}

				for range flood {
					finish <- struct{}{}
				}
				synctest.Wait()
			}
		})
	}
}
