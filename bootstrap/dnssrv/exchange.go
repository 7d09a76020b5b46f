package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	// udpSize is the advertised EDNS0 buffer size. It avoids IP fragmentation (DNS flag day 2020).
	udpSize = 1232
	// maxMalformed bounds the unusable packets read while waiting for one
	// server's answer; a server that sends more is given up.
	maxMalformed = 32
)

var errMalformed = errors.New("sent a malformed response")

type exchangeFunc func(ctx context.Context, server, name string, qtype uint16, p policy) (*dns.Msg, error)

// exchange sends one query to one server. It uses UDP, or TCP if the response is truncated or the policy requires
// it. It retries without EDNS0 if the server does not support that.
func exchange(ctx context.Context, server, name string, qtype uint16, p policy) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	network := "udp"
	if p.conf.tcp {
		network = "tcp"
	}

	query := new(dns.Msg).SetQuestion(dns.Fqdn(name), qtype)
	query.SetEdns0(udpSize, false)
	reply, err := roundTrip(ctx, network, server, query)
	if err == nil && (reply.Rcode == dns.RcodeFormatError || reply.Rcode == dns.RcodeNotImplemented) {
		query = new(dns.Msg).SetQuestion(dns.Fqdn(name), qtype)
		reply, err = roundTrip(ctx, network, server, query)
	}

	if err == nil && reply.Truncated {
		reply, err = roundTrip(ctx, "tcp", server, query)
		if err == nil && reply.Truncated {
			err = errors.New("the response is truncated over TCP too")
		}
		if err != nil {
			err = errors.New("over TCP: " + shortError(err))
		}
	}
	return reply, err
}

// roundTrip sends query and returns the first matching response. Each query has its own random source port and
// ID, which makes responses hard to spoof.
func roundTrip(ctx context.Context, network, server string, query *dns.Msg) (*dns.Msg, error) {
	var dialer net.Dialer
	raw, err := dialer.DialContext(ctx, network, server)
	if err != nil {
		return nil, err
	}
	conn := &dns.Conn{Conn: raw, UDPSize: dns.MaxMsgSize}
	defer conn.Close()

	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(deadline)
	}
	// A deadline in the past interrupts a blocked read when ctx is canceled.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if err := conn.WriteMsg(query); err != nil {
		return nil, err
	}

	for range maxMalformed {
		packet, err := conn.ReadMsgHeader(nil)
		if err != nil && !errors.Is(err, dns.ErrShortRead) {
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				err = errors.New("closed the connection")
			}
			return nil, err
		}

		reply := new(dns.Msg)
		// A truncated response may end in the middle of a record.
		if err == nil && (reply.Unpack(packet) == nil || reply.Truncated) && matchesQuery(reply, query) {
			return reply, nil
		}
		if network != "udp" {
			break // unlike UDP, a TCP connection receives no stray packets to skip
		}
	}
	return nil, errMalformed
}

// matchesQuery reports whether reply matches query: the same ID, and the same single question. An error response may
// omit the question. It is never taken as final, so spoofing one achieves little.
func matchesQuery(reply, query *dns.Msg) bool {
	if !reply.Response || reply.Id != query.Id || reply.Opcode != query.Opcode {
		return false
	}
	if len(reply.Question) == 0 {
		return reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError
	}
	if len(reply.Question) != 1 {
		return false
	}
	got, want := reply.Question[0], query.Question[0]
	return got.Qtype == want.Qtype && got.Qclass == want.Qclass && strings.EqualFold(got.Name, want.Name)
}

// usable reports whether reply is final, and otherwise why not. After a referral, a refusal or a server
// failure, the next server is asked.
func usable(reply *dns.Msg) (bool, string) {
	switch reply.Rcode {
	case dns.RcodeNameError:
		return true, ""
	case dns.RcodeSuccess:
		// An empty reply denies the records only if the server could know. An SOA record without a referral says so too.
		has := func(rrtype uint16) bool {
			return slices.ContainsFunc(reply.Ns, func(rr dns.RR) bool { return rr.Header().Rrtype == rrtype })
		}
		denies := has(dns.TypeSOA) && !has(dns.TypeNS)
		if !denies && len(reply.Answer) == 0 && !reply.Authoritative && !reply.RecursionAvailable {
			return false, "is not authoritative for the name and does not offer recursion"
		}
		return true, ""
	}
	if text, ok := dns.RcodeToString[reply.Rcode]; ok {
		return false, "returned " + text
	}
	return false, fmt.Sprintf("returned code %d", reply.Rcode)
}
