package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The DNS error is constructed, so that the test needs no resolver.
func TestHints_unknownName(t *testing.T) {
	err := &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "no such host", Name: "m1.example.com", IsNotFound: true}}
	c := hints{}.dialFailed("m1.example.com:2379", err)
	if !strings.Contains(c.reason, "m1.example.com: no such host") || c.hint != "correct the name in --endpoints or in DNS" || c.permanent {
		t.Errorf("got %+v", c)
	}
}

// rejectingConn is a connection to a TLS server that has rejected the client and disconnected. Writes
// fail immediately, and the server's alert is read a little later.
type rejectingConn struct{ net.Conn }

type tlsAlert uint8

func (tlsAlert) Error() string { return "tls: certificate required" }

func (rejectingConn) Write([]byte) (int, error) { return 0, syscall.ECONNRESET }

func (rejectingConn) Read([]byte) (int, error) {
	time.Sleep(time.Millisecond) // in fake time: the alert comes after the write has failed
	return 0, &net.OpError{Op: "remote error", Err: tlsAlert(116)}
}

// gRPC closes the connection when a write fails, which would lose the server's TLS alert.
func TestMonitoredConn_readsTheAlertFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		monitor := newMonitor([]string{"m1:2379"}, hints{tls: true, secure: clientv3.SecureConfig{}})
		to := &endpointState{}
		conn := &monitoredConn{Conn: rejectingConn{}, monitor: monitor, endpoint: to, classified: make(chan struct{})}
		go func() { _, _ = conn.Read(make([]byte, 9)) }()
		if _, err := conn.Write([]byte("PRI")); !errors.Is(err, syscall.ECONNRESET) {
			t.Error(err)
		}

		monitor.mu.Lock()
		defer monitor.mu.Unlock()
		if to.cause == nil || !strings.Contains(to.cause.hint, "requires a client certificate") {
			t.Errorf("got %+v", to.cause)
		}
	})
}

// etcd's client returns the context's error if the deadline passes between two attempts.
func TestMonitor_explainRetries(t *testing.T) {
	c := newMonitor([]string{"m1:2379"}, hints{})
	c.byAddress["m1:2379"] = &endpointState{up: true}
	if err := c.explainRetries(context.DeadlineExceeded); err.Error() != "context deadline exceeded" {
		t.Errorf("without a failed attempt: %v", err)
	}

	authErr := c.explain(t.Context(), status.Error(codes.Unavailable, NoRelay))
	for _, last := range []error{context.DeadlineExceeded, authErr} {
		err := c.explainRetries(last)
		if !errors.Is(err, last) || !strings.Contains(err.Error(), noRelayHint) {
			t.Errorf("after %v: %v", last, err)
		}
		if reexplained := c.explainRetries(err); reexplained.Error() != err.Error() {
			t.Errorf("explained twice: %v", reexplained)
		}
	}

	if err := c.explainRetries(nil); err != nil {
		t.Errorf("after success: %v", err)
	}
}

// A client that is refused after it was connected warns once, although other endpoints are only down.
func TestMonitor_warnWhenRefusedLater(t *testing.T) {
	c := newMonitor([]string{"m1:2379", "m2:2379"}, hints{})
	var warnings []error
	c.warn = func(err error) { warnings = append(warnings, err) }
	m1, m2 := &endpointState{}, &endpointState{}
	c.byAddress["m1:2379"] = m1
	c.byAddress["m2:2379"] = m2

	refusal := &cause{reason: "bad certificate", permanent: true}
	for i, step := range []struct {
		to   *endpointState
		why  *cause
		want int
	}{
		{m1, nil, 0}, {m2, nil, 0}, {m1, refusal, 0}, {m2, &cause{reason: "connection refused"}, 1}, {m1, refusal, 1},
		{m1, nil, 1}, {m1, disconnected, 1}, {m1, refusal, 2},
	} {
		if c.recordResult(step.to, step.why); len(warnings) != step.want || c.viable.Err() != nil {
			t.Fatalf("step %d: warnings %v, want %d; given up: %v", i, warnings, step.want, c.viable.Err())
		}
	}
}

// An endpoint that is still being dialed says nothing about why the client is rejected.
func TestMonitor_warningHasOnlyPermanentCauses(t *testing.T) {
	m := newMonitor([]string{"m1:2379", "m2:2379"}, hints{})
	var warning string
	m.warn = func(err error) { warning = err.Error() }
	m1, m2 := &endpointState{}, &endpointState{}
	m.byAddress["m1:2379"] = m1
	m.byAddress["m2:2379"] = m2

	m.recordResult(m1, nil)
	m.recordResult(m2, dialing)
	m.recordResult(m1, &cause{reason: "bad certificate", hint: "renew it", permanent: true})
	if want := "cannot reconnect to m1:2379 (bad certificate); renew it"; warning != want {
		t.Errorf("got %q, want %q", warning, want)
	}
}

func TestMonitor_lockedOutByAMajority(t *testing.T) {
	causes := map[rune]*cause{
		'r': {caRejected: true, permanent: true},
		'o': {otherCA: true, permanent: true},
		'd': {reason: "connection refused"},
		'u': nil, // up
	}
	// A question mark is an endpoint that has not been dialed yet.
	for states, want := range map[string]bool{
		"r": true, "rrr": true, "rrd": true, "rod": true, "rru": true, "rrrdd": true,
		"d": false, "rd": false, "rdd": false, "ruu": false, "r??": false, "rrdd": false, "rrddd": false,
	} {
		endpoints := []string{"m1", "m2", "m3", "m4", "m5"}[:len(states)]
		m := newMonitor(endpoints, hints{})
		for i, state := range states {
			if failure, dialed := causes[state]; dialed {
				m.byAddress[endpoints[i]] = &endpointState{up: failure == nil, cause: failure}
			}
		}

		var u UnreachableError
		m.classify(&u)
		if got := u.LockedOutByCA(); got != want {
			t.Errorf("%s: got %t, want %t", states, got, want)
		}
	}
}
