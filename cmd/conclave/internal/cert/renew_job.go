package cert

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// setUpJob turns the flags and the context into the job.
func (r *certRenewal) setUpJob(key string) error {
	c := r.c
	local := keyFlag(c) != "" || c.String("data-dir") != "" || c.String("ca-dir") != ""
	r.job = renewal.Job{
		Paths:       renewal.Paths{Cert: r.file, Key: key},
		Policy:      renewal.Policy{Force: c.Bool("force"), NewKey: c.Bool("new-key"), OtherCredentials: local},
		LockTimeout: renewal.LockTimeout,
	}
	if local {
		r.job.Passphrases = session.Passphrases(c)
		r.job.Signer = r.localSigner()
		return nil
	}

	if err := cmdline.ApplyEnvironment(c); err != nil {
		return err
	}
	settings, err := session.EffectiveSettings(c)
	if err != nil {
		return err
	}
	saved, _ := session.SelectedContext(c) // EffectiveSettings has read it

	r.job.Passphrases = certificate.Passphrases(settings.KeyPassphraseFile)
	r.job.Policy.OtherCredentials = c.String("cert") != "" && !sameFile(c.String("cert"), r.file)
	if c.String("cacert") != "" || sameFile(saved.Cert, r.file) { // and not that of another certificate's context
		r.job.Paths.CACert = settings.CACert
	}
	r.job.Signer = renewal.Cluster{Connect: r.connect, AcceptForeign: r.acceptsForeign()}
	return nil
}

func (r *certRenewal) acceptsForeign() bool { return r.c.Bool("force") && !r.c.Bool("daemon") }

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// localSigner returns the signer for --ca-dir or --data-dir.
func (r *certRenewal) localSigner() renewal.Signer {
	c := r.c
	dataDir := c.String("data-dir")
	if dataDir == "" {
		return renewal.Standalone(r.openCA)
	}

	member := &certJob{c: c}
	return renewal.DataDir{
		Path: dataDir, Open: r.openCA, KeyFlag: keyFlag(c),
		AsRoot:      func(call renewal.Call) error { return member.callMemberAsRoot(dataDir, call) },
		As:          func(o client.Options, call renewal.Call) error { return member.callMember(dataDir, o, call) },
		Passphrases: r.job.Passphrases, AcceptForeign: r.acceptsForeign(),
	}
}

// openCA opens a CA on this host, as cert issue does.
func (r *certRenewal) openCA(p renewal.Plan) (ca renewal.Authority, err error) {
	job := &certJob{c: r.c, request: p.Request, renews: p.Holding.Leaf}
	sign, err := job.signer()
	if job.offlineCA != nil {
		ca.Certificate = job.offlineCA.Certificate()
	}
	ca.Issue = func(request certificate.Request) (renewal.Issued, error) {
		signed, err := sign(request)
		return renewal.Issued{CertPEM: signed.certPEM, CAPEM: signed.caPEM, Unrecorded: signed.unrecorded}, err
	}
	return ca, err
}

// connect implements renewal.Cluster.Connect.
func (r *certRenewal) connect(p renewal.Plan, call renewal.Call) error {
	onlyChecks := p.Request.CSR == nil
	switch {
	case p.Request.Profile == certificate.ProfilePeer:
		return errPeerOnline
	case p.Request.Member != 0:
		return errMemberOnline
	case onlyChecks && r.wouldPrompt():
		return errors.New("it requires a password: set CONCLAVE_PASSWORD")
	}

	s, err := session.New(r.c)
	if err != nil {
		return err
	}
	if err := r.useCredentials(s, p); err != nil {
		return err
	}
	return s.WithClient(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error { return call(ctx, cl) })
}

// useCredentials makes a session connect as the plan's asker.
func (r *certRenewal) useCredentials(s *session.Session, p renewal.Plan) error {
	h := p.Holding
	if r.c.String("cert") == "" {
		s.TLS.Cacert = cmp.Or(s.TLS.Cacert, h.CACert())
	}

	switch {
	case p.Asker == renewal.Caller && s.TLS.Cert == "" && s.Auth == nil:
		return errors.New("a server certificate cannot request its own renewal: select a context, or pass --cert and --key of a user who may issue it")
	case p.Asker == renewal.Caller:
		return s.RefreshCertificate(false) // a timer may be all that uses the context
	case r.c.String("cert") == "":
		s.UseCertificate(h.CertFile.Path, h.KeyFile.Path)
	}

	saved, _ := session.SelectedContext(r.c) // New has read it
	expiry := &renewal.ExpiryError{Context: saved, Cert: h.Leaf}
	if saved.Cert == s.TLS.Cert && expiry.Expired() {
		session.WarnNotRefreshed(r.c, expiry)
	}
	return nil
}

// wouldPrompt reports whether connecting asks for a password.
func (r *certRenewal) wouldPrompt() bool {
	saved, _ := session.SelectedContext(r.c) // connect reports an error
	user := cmp.Or(cmdline.Global(r.c, "user"), saved.User)
	return user != "" && !strings.Contains(user, ":") && !session.AnySet(r.c, "password", "auth-jwt-token")
}
