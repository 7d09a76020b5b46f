package pki_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/health"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

func (h *host) notices() []*notice.Notice {
	c, _ := h.member.Calendar()
	return notice.CAs{Calendar: c, DataDir: "DATA", KeyFlag: "--cluster-secret-file", KeyFile: "SECRET"}.Notices(h.now())
}

// readStatus shows the notices of a working cluster to the operator.
func (w *world) readStatus() {
	h := w.anyHost()
	if slices.ContainsFunc(h.notices(), (*notice.Notice).GetFault) {
		w.fail("a working cluster is degraded: %v", h.notices())
	}

	if w.attentive && len(h.notices()) > 0 {
		w.followNotices(h)
		w.checkEverything()
		if left := h.notices(); len(left) > 0 {
			w.fail("after the remedies, a notice remains: %s", left[0].GetMessage())
		}
	}
	w.warned = slices.ContainsFunc(h.notices(), func(n *notice.Notice) bool { return strings.HasSuffix(n.GetCode(), "ca-expiring") })
}

// repair ends an outage of the whole cluster. The operator tries a restart, and reads what the member has reported.
func (w *world) repair() {
	if time.Now().After(w.calendar().PeerExpiry) {
		w.repairPeerCA()
		return
	}

	w.settle()
	for _, h := range w.running() {
		w.must("restart without a valid client CA", w.start(h))
	}
	w.settle()
	w.checkPeers()

	h := w.anyHost()
	if !slices.ContainsFunc(h.notices(), (*notice.Notice).GetFault) {
		w.fail("member %d does not say why it serves no clients", h.id)
	}
	w.followNotices(h)
	w.checkEverything()
}

// repairPeerCA follows the advice of a member that was running when its peer CA expired.
func (w *world) repairPeerCA() {
	h := w.anyHost()
	stopped := *h
	if w.start(&stopped) == nil { // package host turns the error into the advice to recover
		w.fail("a member has started with an expired peer CA")
	}

	w.followNotices(h)
	if w.casExpired() {
		w.fail("the advice has not replaced the expired peer CA")
	}
}

// recoverWithNewCAs is the procedure "Every CA has expired".
func (w *world) recoverWithNewCAs() {
	w.end("left behind by a recovery", func(*credential) bool { return true })
	w.form(0)
}

// followNotices runs the commands that a member prints, in their order.
func (w *world) followNotices(h *host) {
	for _, n := range h.notices() {
		condition := health.FromNotice(n)
		w.note("notice: %s", condition.Message)
		for _, remedy := range condition.Remedies {
			if strings.Contains(remedy.Text, "Every CA has expired") {
				w.recoverWithNewCAs()
				continue
			}
			if !remedy.OnHost && w.casExpired() {
				w.fail("nobody can connect to follow the advice %q", remedy)
			}
			w.run(h, strings.TrimPrefix(strings.Join(remedy.Command, " "), "conclave "))
		}
	}
}

// run does what a command of conclave does.
func (w *world) run(h *host, command string) {
	w.note("$ conclave %s", command)
	var err error
	switch command {
	case "cert ca status": // changes nothing
	case "cert ca rotate":
		_, err = h.member.Issuer().RotateCA(w.t.Context(), nil)
	case "cert ca rotate --ca-dir DIR":
		_, err = h.member.Issuer().RotateCA(w.t.Context(), w.newIntermediate())
	case "cert ca rotate --data-dir DATA --cluster-secret-file SECRET":
		err = w.rotateOnHost(h, pick(w, nil, w.newIntermediate()))
	case "cert issue root --data-dir DATA --cluster-secret-file SECRET":
		w.issueOnHost(h, w.clients[0])
		w.issueAll()
	case "cert renew --force FILE":
		for _, c := range w.clients {
			w.checkCredential(h, c.credential)
			w.renew(c)
		}
	case "cert ca retire":
		w.retire(h)
	case "cluster-secret rotate --out cluster.secret.new":
		w.rotateSecret(h)
	default:
		w.fail("the model does not know this command")
	}
	w.must(command, err)
	w.settle()
}

func (w *world) rotateOnHost(h *host, req *pb.RotateCARequest) error {
	ctx, stop := context.WithCancel(w.t.Context())
	stopped := make(chan error)
	go func() { stopped <- h.member.Run(ctx, w.log.Leader()) }()
	synctest.Wait()

	_, err := pki.RotateOnHost(ctx, h.dataDir, vault.Keychain{Secret: w.secret}, req)
	stop()
	<-stopped
	return err
}

func (w *world) retire(h *host) {
	_, err := h.member.Issuer().RetireCA(w.t.Context(), &pb.RetireCARequest{Confirmed: true})
	w.must("retire", err)

	newest, _ := w.log.View().Generation()
	ca, err := x509.ParseCertificate(newest.GetClientCa())
	w.must("read the newest CA", err)
	w.end("retired", func(c *credential) bool { return c.Leaf.CheckSignatureFrom(ca) != nil })
}

func (w *world) rotateSecret(h *host) {
	resp, err := h.member.Issuer().RotateSecret(w.t.Context(), nil)
	w.must("rotate the secret", err)
	w.secret, err = vault.ParseSecret(resp.GetSecret())
	w.must("read the secret", err)
}

// newIntermediate returns a company's CA. Either it or its root is short-lived.
func (w *world) newIntermediate() *pb.RotateCARequest {
	short := w.between(100*day, 500*day)
	lifetimes := pick(w, [2]time.Duration{20 * year, short}, [2]time.Duration{short, 5 * year})
	validFor := func(name string, lifetime time.Duration) func(*x509.Certificate) {
		return func(c *x509.Certificate) {
			c.Subject.CommonName = fmt.Sprint(name, " of ", time.Now().Year())
			c.NotBefore = time.Now().Add(-time.Hour)
			c.NotAfter = time.Now().Add(lifetime)
		}
	}

	company := pkitest.Company{Key: pkitest.NewKey(w.t)}
	company.Cert = company.Sign(w.t, company.Key.Public(), validFor("root", lifetimes[0]))
	key := pkitest.NewKey(w.t)
	cert := company.Sign(w.t, key.Public(), validFor("intermediate", lifetimes[1]))

	ca, err := certificate.JoinAuthority(cert, key, "", company.Cert)
	w.must("import an intermediate", err)
	own, err := pki.OwnCA(ca)
	w.must("encode an intermediate", err)
	return &pb.RotateCARequest{ClientCa: own}
}
