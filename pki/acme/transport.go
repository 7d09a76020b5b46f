package acme

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"
)

const (
	maxResponseBytes = 1 << 20 // bytes
	// maxRetryAfter is the longest window of Let's Encrypt's limits.
	maxRetryAfter = 7 * 24 * time.Hour
)

var errRetryLater = errors.New("the server asked to retry later")

// transport carries the requests of one attempt, one at a time. It limits the size of responses,
// and notes Retry-After (RFC 8555, section 6.6), which the library does not always pass on.
type transport struct {
	next http.RoundTripper
	now  func() time.Time

	retryAfter time.Duration // of the last response
	blocked    bool          // that response was an error, and no request may follow it
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.blocked {
		if r.Body != nil {
			_ = r.Body.Close() // it is in memory
		}
		return nil, errRetryLater
	}

	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	t.retryAfter = retryAfter(resp.Header, t.now())
	errorWithRetryAfter := resp.StatusCode >= http.StatusBadRequest && t.retryAfter > 0
	t.blocked = resp.StatusCode == http.StatusTooManyRequests || errorWithRetryAfter

	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(resp.Body, maxResponseBytes), resp.Body}
	return resp, nil
}

// backoff is the library's RetryBackoff. With 0 the attempt fails, and Run schedules the next.
func (t *transport) backoff(retry int, _ *http.Request, _ *http.Response) time.Duration {
	if retry > 3 || t.blocked {
		return 0
	}
	return time.Duration(retry) * time.Second
}

// retryAfter reads the header in both forms of RFC 9110, section 10.2.3. A date is compared with
// the server's clock if the response has it.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil {
		now = date
	}
	return min(max(at.Sub(now), 0), maxRetryAfter)
}
