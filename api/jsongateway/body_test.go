package jsongateway

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// deadlineRecorder records the last read deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	read time.Time
	set  int
}

func (d *deadlineRecorder) SetReadDeadline(t time.Time) error {
	d.read = t
	d.set++
	return nil
}

// After the body's EOF, net/http reads the connection itself. A deadline that is set then would
// cancel each later request on the connection.
func TestBody_leavesEndedConnectionAlone(t *testing.T) {
	for _, duplex := range []bool{false, true} {
		w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
		b := newBody(io.NopCloser(strings.NewReader("{}")), http.NewResponseController(w), limits{100, time.Minute, time.Minute}, func() {})
		if _, err := io.ReadAll(b); err != nil {
			t.Fatal(err)
		}
		set := w.set
		b.finish(duplex)
		if w.set != set || !w.read.IsZero() {
			t.Errorf("duplex %t: the deadline was set again, to %v", duplex, w.read)
		}
	}
}
