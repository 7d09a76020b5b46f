package overload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// tally counts the outcomes of a load's operations in all rounds.
type tally struct {
	mu          sync.Mutex
	served      int
	refused     int // or interrupted, after the client had connected
	failed      int // in a way that does not show that the member was loaded
	lockedOut   int
	lastRefusal error
	lastFailure error
}

func (t *tally) add(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		t.served++
	case hasMessage(err, "too many failed logins"):
		t.lockedOut++
	case isRefusal(err):
		t.refused++
		t.lastRefusal = err
	default:
		t.failed++
		t.lastFailure = err
	}
}

// reached returns the number of operations that loaded a member.
func (t *tally) reached() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.served + t.refused
}

func (t *tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := fmt.Sprint(t.served, " served")
	if t.refused > 0 {
		text += fmt.Sprintf(", %d refused or interrupted (%.160q)", t.refused, t.lastRefusal)
	}
	if t.failed > 0 {
		text += fmt.Sprintf(", %d failed (%.160q)", t.failed, t.lastFailure)
	}
	return text
}

// hasMessage looks for one of the API's error strings, which are all that identifies an error on the wire.
func hasMessage(err error, text string) bool {
	return strings.Contains(status.Convert(err).Message(), text)
}

// isRefusal tells the effects of overload from a mistake in a load, such as a missing permission.
func isRefusal(err error) bool {
	result, responded := status.FromError(err)
	if !responded {
		byClient := errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled)
		return !byClient && !errors.Is(err, errNotConnected) && !errors.Is(err, proto.Error)
	}
	overloaded := result.Code() == codes.ResourceExhausted || result.Code() == codes.Unavailable
	return hasMessage(err, "too many requests") || (overloaded && !hasMessage(err, "database space exceeded"))
}
