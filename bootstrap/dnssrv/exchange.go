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
	// udpSize is the largest UDP answer asked for: what passes every path
	// unfragmented (DNS flag day 2020).
	udpSize = 1232
	// maxGarbage bounds the unusable packets read while waiting for one
	// server's answer; a server that sends more is given up.
	maxGarbage = 32
)

var errGarbage = errors.New("sent a malformed response")

// exchange asks one server one question: over UDP, over TCP when the answer
// was cut off or the policy says so, and without EDNS0 when the server does not know
// that.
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
			err = errors.New("over TCP: " + brief(err))
		}
	}
	return reply, err
}

// roundTrip sends query and returns the first packet that answers it. Each
// query has a socket, hence a port, and an id of its own, all random: that is
// what an outsider would have to guess.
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
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if err := conn.WriteMsg(query); err != nil {
		return nil, err
	}

	for range maxGarbage {
		packet, err := conn.ReadMsgHeader(nil)
		if err != nil && !errors.Is(err, dns.ErrShortRead) {
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				err = errors.New("closed the connection")
			}
			return nil, err
		}

		reply := new(dns.Msg)
		// A truncated response may end in the middle of a record.
		if err == nil && (reply.Unpack(packet) == nil || reply.Truncated) && answers(reply, query) {
			return reply, nil
		}
		if network != "udp" {
			break // a stream has no strangers' packets to wait out
		}
	}
	return nil, errGarbage
}

// answers reports whether reply belongs to query: same id, and the same single
// question. A server that could not or would not read the question may leave it out;
// such a reply settles nothing, so that one that is forged does little.
func answers(reply, query *dns.Msg) bool {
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
		referral := slices.ContainsFunc(reply.Ns, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeNS })
		if referral && len(reply.Answer) == 0 && !reply.Authoritative && !reply.RecursionAvailable {
			return false, "is not authoritative for the name and does not offer recursion"
		}
		return true, ""
	}
	if text, ok := dns.RcodeToString[reply.Rcode]; ok {
		return false, "returned " + text
	}
	return false, fmt.Sprintf("returned code %d", reply.Rcode)
}
