package mesh

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var errProtocol = errors.New("the other side does not speak " + alpn + "; if it is etcd, see docs/replace-etcd.md")

const (
	peerProtocol = 1
	// peerMagic opens both directions. No text protocol begins with a zero.
	peerMagic = "\x00cncl-1\n"
	// maxHello bounds a hello and its answer, in bytes.
	maxHello = 4 << 10
	// maxPlan bounds the human-readable texts in a hello, in bytes.
	maxPlan = 1 << 10
)

// handshake has the facts about the other side from its hello, or from its answer to one.
type handshake struct {
	from        uint64
	instance    string
	nonce       uint64              // of the other side's process
	renews      bool                // the connection replaces one that is still open
	skew        time.Duration       // how far the other side's clock is ahead
	peerExpiry  time.Time           // expiry of the other side's certificate; zero for none
	peerCerts   []*x509.Certificate // the certificates that the other side presented
	localExpiry time.Time           // expiry of this side's certificate, as the other side sees it; zero for none

	incarnation string // of the other side; empty if it knew none
	starts      string // of the other side
	level       peerLevel

	pair uint64 // see session.pair
	bulk bool   // it is the bulk connection of that pair
}

func writeHello(w io.Writer, msg proto.Message) error {
	body, err := proto.Marshal(msg)
	if err != nil {
		return err
	}
	if len(body) > maxHello {
		return fmt.Errorf("hello of %d bytes exceeds %d", len(body), maxHello)
	}

	out := binary.BigEndian.AppendUint16([]byte(peerMagic), uint16(len(body)))
	_, err = w.Write(append(out, body...))
	return err
}

func readHello(r *bufio.Reader, msg proto.Message) error {
	var head [len(peerMagic) + 2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	if string(head[:len(peerMagic)]) != peerMagic {
		return errProtocol
	}

	size := int(binary.BigEndian.Uint16(head[len(peerMagic):]))
	if size > maxHello {
		return fmt.Errorf("hello of %d bytes exceeds %d", size, maxHello)
	}

	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return noEOF(err)
	}
	return proto.Unmarshal(body, msg)
}

// sendHello sends the hello on a connection dialed to p, and checks the response.
func (m *Mesh) sendHello(s *session, state *tls.ConnectionState, p *Peer) (handshake, error) {
	peer := p.id
	if state != nil {
		if err := m.verifyCertificate(*state, peer); err != nil {
			return handshake{}, err
		}
	}

	pair := randomID()
	renews := p.hasOutbound()
	if s.isBulk() {
		pair = s.control.pair
		renews = false
	}

	sentAt := time.Now()
	err := writeHello(s.conn, &conclavepb.PeerHello{
		Protocol: peerProtocol, ClusterId: m.cfg.ClusterID, From: m.cfg.Self, To: peer,
		Instance: m.cfg.Instance, UnixNanos: sentAt.UnixNano(), Plan: sanitize(m.cfg.Plan),
		Nonce: m.nonce, Renews: renews, Incarnation: m.incarnationFor(peer), Starts: m.cfg.Starts,
		Pair: pair, Bulk: s.isBulk(), Level: feature.NewestLevel,
	})
	if err != nil {
		return handshake{}, err
	}

	var reply conclavepb.PeerHelloReply
	if err := readHello(s.br, &reply); err != nil {
		return handshake{}, err
	}
	halfRTT := time.Since(sentAt) / 2

	remote := Hello{From: reply.MemberId, Instance: reply.Instance, Incarnation: reply.Incarnation, Starts: reply.Starts}
	if err := m.checkRejected(remote); err != nil { // first, so that nothing in a copy's reply counts
		return handshake{}, err
	}
	if reply.ClusterId != m.cfg.ClusterID {
		return handshake{}, m.otherClusterError(fmt.Sprintf("the address of member %x leads", peer), reply.ClusterId, reply.Plan)
	}
	if err := m.checkIncarnation(reply.MemberId, reply.Incarnation); err != nil {
		return handshake{}, err
	}

	if refusal := reply.Refusal; refusal != nil {
		refused := refuse(refusal.Code, "%s", sanitize(refusal.Text))
		refused.ByPeer = true
		refused.Peer = Hello{From: reply.MemberId, Instance: reply.Instance, Starts: reply.Starts}
		if refusal.Code == conclavepb.PeerRefusal_REVOKED && m.cfg.Renew != nil {
			m.cfg.Renew()
		}
		return handshake{}, refused
	}
	if reply.MemberId != peer {
		return handshake{}, refuse(conclavepb.PeerRefusal_OTHER_MEMBER,
			"the address of member %x leads to member %x", peer, reply.MemberId)
	}
	level := levelOf(reply.Level, reply.Pair)
	if err := m.checkLevel(peer, level); err != nil {
		return handshake{}, err
	}
	if err := m.authorize(remote); err != nil {
		return handshake{}, err
	}

	h := handshake{
		from: peer, instance: reply.Instance, nonce: reply.Nonce, renews: renews, pair: reply.Pair, bulk: s.isBulk(),
		skew: time.Unix(0, reply.UnixNanos).Sub(sentAt.Add(halfRTT)), incarnation: reply.Incarnation, starts: reply.Starts, level: level,
	}
	if reply.Expires != 0 { // by the other side's clock
		h.localExpiry = time.Now().Add(time.Duration(reply.Expires - reply.UnixNanos))
	}
	return h, nil
}

// receiveHello reads and checks the hello on an accepted connection. Only a RefusedError
// can be answered.
func (m *Mesh) receiveHello(br *bufio.Reader, state *tls.ConnectionState) (handshake, error) {
	var hello conclavepb.PeerHello
	if err := readHello(br, &hello); err != nil {
		return handshake{}, closeReason(err)
	}
	h := handshake{
		from: hello.From, instance: hello.Instance, nonce: hello.Nonce, renews: hello.Renews, incarnation: hello.Incarnation,
		skew: time.Until(time.Unix(0, hello.UnixNanos)), starts: hello.Starts, pair: hello.Pair, bulk: hello.Bulk,
		level: levelOf(hello.Level, hello.Pair),
	}

	if hello.From == m.cfg.Self && hello.ClusterId == m.cfg.ClusterID {
		m.reportOwnCopy(h, state)
	}
	switch {
	case hello.Protocol != peerProtocol:
		return h, refuse(conclavepb.PeerRefusal_PROTOCOL, "peer protocol %d is not spoken here, but %d", hello.Protocol, peerProtocol)
	case hello.ClusterId != m.cfg.ClusterID:
		return h, m.otherClusterError(fmt.Sprintf("member %x belongs", hello.From), hello.ClusterId, hello.Plan)
	case hello.To != m.cfg.Self:
		return h, refuse(conclavepb.PeerRefusal_OTHER_MEMBER, "this is member %x, not %x", m.cfg.Self, hello.To)
	case hello.From == m.cfg.Self:
		return h, refuse(conclavepb.PeerRefusal_DUPLICATE, "%x is this member's own id", hello.From)
	}

	if err := m.checkIncarnation(hello.From, hello.Incarnation); err != nil {
		return h, err
	}
	if err := m.refuseRemoved(hello.From); err != nil {
		return h, err
	}
	if state != nil {
		if err := m.verifyCertificate(*state, hello.From); err != nil {
			return h, err
		}
	}
	if err := m.checkRejected(h.hello()); err != nil {
		return h, err
	}
	if err := m.checkLevel(hello.From, h.level); err != nil {
		return h, err
	}
	return h, m.authorize(h.hello())
}

// replyToHello answers a hello; refused is nil when the session is open.
func (m *Mesh) replyToHello(w io.Writer, h handshake, refused *RefusedError) error {
	msg := &conclavepb.PeerHelloReply{
		Protocol: peerProtocol, ClusterId: m.cfg.ClusterID, MemberId: m.cfg.Self,
		Instance: m.cfg.Instance, UnixNanos: time.Now().UnixNano(), Plan: sanitize(m.cfg.Plan),
		Nonce: m.nonce, Incarnation: m.incarnationFor(h.from), Starts: m.cfg.Starts, Pair: h.pair, Level: feature.NewestLevel,
	}
	if !h.peerExpiry.IsZero() {
		msg.Expires = h.peerExpiry.UnixNano()
	}
	if refused != nil {
		msg.Refusal = &conclavepb.PeerRefusal{Code: refused.code, Text: sanitize(refused.Text)}
	}
	return writeHello(w, msg)
}

// verifyCertificate checks that the other side's certificate is that of the claimed member.
func (m *Mesh) verifyCertificate(state tls.ConnectionState, claimed uint64) error {
	if m.cfg.Refusal != nil {
		err := m.cfg.Refusal(state)
		if errors.Is(err, ErrNotMember) {
			return refuse(conclavepb.PeerRefusal_NOT_MEMBER, "%v", err)
		}
		if errors.Is(err, ErrRevoked) {
			return refuse(conclavepb.PeerRefusal_REVOKED, "%v", err)
		}
		if err != nil {
			return refuse(conclavepb.PeerRefusal_CERTIFICATE, "%v", err)
		}
	}

	if m.cfg.PeerID == nil {
		return nil
	}
	id, err := m.cfg.PeerID(state)
	if err != nil {
		return refuse(conclavepb.PeerRefusal_CERTIFICATE, "%v", err)
	}
	if id != claimed {
		return refuse(conclavepb.PeerRefusal_CERTIFICATE, "the certificate is member %x's, not %x's", id, claimed)
	}
	return nil
}

func (m *Mesh) authorize(h Hello) error {
	if m.cfg.Admit == nil {
		return nil
	}
	err := m.cfg.Admit(h)
	switch {
	case errors.Is(err, ErrNotMember):
		return refuse(conclavepb.PeerRefusal_NOT_MEMBER, "%v", err)
	case err != nil:
		return refuse(conclavepb.PeerRefusal_NOT_ADMITTED, "%v", err)
	}
	return nil
}

func (m *Mesh) incarnation() string {
	if m.cfg.Incarnation == nil {
		return ""
	}
	return m.cfg.Incarnation()
}

// incarnationFor returns the incarnation ID that a hello shows to a peer.
func (m *Mesh) incarnationFor(peer uint64) string {
	if m.cfg.Awaits != nil && m.cfg.Awaits(peer) {
		return ""
	}
	return m.incarnation()
}

// checkIncarnation refuses a member of another cluster that has the same cluster ID.
func (m *Mesh) checkIncarnation(peer uint64, theirs string) error {
	ours := m.incarnation()
	if ours == "" || theirs == "" || ours == theirs {
		return nil
	}
	return refuse(conclavepb.PeerRefusal_OTHER_CLUSTER,
		"member %x belongs to incarnation %s of cluster %x, and member %x to incarnation %s: one of them was restored or formed again",
		peer, sanitize(theirs), m.cfg.ClusterID, m.cfg.Self, ours)
}

func (m *Mesh) otherClusterError(subject string, cluster uint64, plan string) *RefusedError {
	return refuse(conclavepb.PeerRefusal_OTHER_CLUSTER, "%s to cluster %x%s; this is member %x of cluster %x%s",
		subject, cluster, inBrackets(plan), m.cfg.Self, m.cfg.ClusterID, inBrackets(m.cfg.Plan))
}

func inBrackets(plan string) string {
	if plan == "" {
		return ""
	}
	return " (" + sanitize(plan) + ")"
}

// sanitize sanitizes a peer's text for a log line or a terminal.
func sanitize(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
	if len(text) > maxPlan {
		text = strings.ToValidUTF8(text[:maxPlan], "")
	}
	return text
}

// expiry returns when the peer's certificate expires, zero if it has none.
func expiry(state *tls.ConnectionState) time.Time {
	if state == nil || len(state.PeerCertificates) == 0 {
		return time.Time{}
	}
	return state.PeerCertificates[0].NotAfter
}

// peerCertificates are the certificates that the other side presented.
func peerCertificates(state *tls.ConnectionState) []*x509.Certificate {
	if state == nil {
		return nil
	}
	return state.PeerCertificates
}
