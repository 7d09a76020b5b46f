package grpcserver

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
)

// expiryGrace is how long after its deadline a stream is reset at the latest. Its context is done at
// the deadline itself. The delay also bounds how often a connection's streams are searched.
const expiryGrace = 10 * time.Millisecond

var timeoutUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// maxTimeout caps a timeout so that it cannot overflow a time.Duration.
const maxTimeout = 100 * 365 * 24 * time.Hour

// parseTimeout reads up to eight digits and a unit.
func parseTimeout(s string) (time.Duration, error) {
	digits := len(s) - 1
	switch {
	case digits < 1:
		return 0, fmt.Errorf("transport: timeout string is too short: %q", s)
	case digits > 8:
		return 0, fmt.Errorf("transport: timeout string is too long: %q", s)
	}

	unit := timeoutUnits[s[digits]]
	if unit == 0 {
		return 0, fmt.Errorf("transport: timeout unit is not recognized: %q", s)
	}
	amount, err := strconv.ParseUint(s[:digits], 10, 64)
	return time.Duration(min(amount, uint64(maxTimeout/unit))) * unit, err
}

// setTimeout sets the deadline of a call. It returns the refusal that takes precedence: that of the
// other headers, or that of the timeout.
func (c *call) setTimeout(timeout string, refused *rejection) *rejection {
	d, err := parseTimeout(timeout)
	switch {
	case refused.badHeaders():
	case err != nil:
		return refuse(http.StatusBadRequest, codes.Internal, "malformed grpc-timeout: %v", err)
	case d > 0:
		c.deadline = time.Now().Add(d)
	case refused == nil || refused.httpStatus == http.StatusOK:
		return refuse(http.StatusOK, codes.DeadlineExceeded, "%v", context.DeadlineExceeded)
	}
	return refused
}

func (c *call) expired() bool { return !c.deadline.IsZero() && time.Until(c.deadline) <= 0 }

// resetAt schedules the reset of a stream that is still open at t; the zero time means never. The connection has one
// timer, for the earliest of these times, so most calls do not touch it. c.mu is held.
func (c *conn) resetAt(call *call, t time.Time) {
	call.expires = 0
	if !t.IsZero() {
		call.expires = max(int64(t.Sub(c.createdAt)), 1)
		c.expireAt(call.expires)
	}
}

// expireAt makes sure that expire runs soon after the given age. c.mu is held.
func (c *conn) expireAt(age int64) {
	alreadyScheduled := c.expiryAt != 0 && c.expiryAt <= age
	if c.ended || alreadyScheduled {
		return
	}

	c.expiryAt = age
	wait := time.Duration(age-c.age()) + expiryGrace
	if c.expiry == nil {
		c.expiry = time.AfterFunc(wait, c.expire)
	} else {
		c.expiry.Reset(wait)
	}
}

// expire resets the streams whose time has passed, whatever they wait for: the rest of the request,
// the handler or the client's window.
func (c *conn) expire() {
	defer c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()

	now := c.age()
	next := int64(0)
	for _, call := range c.calls {
		switch {
		case call.expires == 0:
		case call.expires <= now:
			_ = c.framer.WriteRSTStream(call.id, http2.ErrCodeCancel)
			c.sent++ // like a status, it resets the count of early pings
			c.removeCall(call)
			if call.deadline.IsZero() { // otherwise the context reports its deadline, not a cancellation
				call.cancel()
			}
		case next == 0 || call.expires < next:
			next = call.expires
		}
	}

	c.expiryAt = 0
	if next != 0 {
		c.expireAt(next)
	}
}
