package cluster_test

import (
	"crypto/tls"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-kv/conclave/auth/effect"
	oidclogin "github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/test/testissuer"
)

// effectRun changes a member at random, and keeps the certificates that no preview has announced as invalid.
type effectRun struct {
	t      *testing.T
	url    string
	tls    *tls.Config
	root   *grpc.ClientConn
	issuer *testissuer.Issuer
	login  oidclogin.Cluster
	certs  []*trackedCertificate
	counts map[string]int // how many certificates each method has invalidated, and how many were "suspended"
}

type trackedCertificate struct {
	pair      tls.Certificate
	rule      string // "" unless it is from a login
	suspended bool
}

func (h *trackedCertificate) serial() string { return h.pair.Leaf.SerialNumber.Text(16) }

func (r *effectRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *effectRun) file(text string) string {
	path := filepath.Join(r.t.TempDir(), "file")
	r.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (r *effectRun) trackCertificate(certPEM, keyPEM []byte, rule string) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	r.must(err)
	r.certs = append(r.certs, &trackedCertificate{pair: pair, rule: rule})
}

func (r *effectRun) issue(user string) {
	key, err := certificate.NewKey()
	r.must(err)
	csr, err := certificate.NewRequest(key)
	r.must(err)
	keyPEM, err := certificate.EncodeKey(key)
	r.must(err)
	resp, err := conclavepb.NewPKIClient(r.root).Issue(testContext(r.t), &conclavepb.IssueRequest{Profile: "client", Cn: user, Csr: csr})
	r.must(err)
	r.trackCertificate(resp.GetCertificatePem(), keyPEM, "")
}

// authenticates reports whether the member authenticates a new connection as the certificate's user.
func (r *effectRun) authenticates(h *trackedCertificate) bool {
	config := r.tls.Clone()
	config.Certificates = []tls.Certificate{h.pair}
	config.GetClientCertificate = nil
	req, err := http.NewRequestWithContext(testContext(r.t), http.MethodPost, r.url+"/v3/conclave/access/check", strings.NewReader("{}"))
	r.must(err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := testcluster.HTTPClient(r.t, config).Transport.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	var caller struct{ User string }
	return json.NewDecoder(resp.Body).Decode(&caller) == nil && caller.User != ""
}

// change previews a request, sends it, and compares each certificate with the preview. It reports whether the
// member accepted the request.
func (r *effectRun) change(method string, request proto.Message) bool {
	previewed := request
	switch request := request.(type) {
	case *conclavepb.SetLoginRuleRequest:
		previewed = &conclavepb.LoginRuleChange{Set: request.GetRule()}
	case *conclavepb.RemoveLoginRuleRequest:
		previewed = &conclavepb.LoginRuleChange{Remove: request.GetName()}
	}

	previewRequest := &conclavepb.AccessPreviewRequest{Changes: effect.Changes(previewed)}
	preview, previewErr := conclavepb.NewAccessClient(r.root).Preview(testContext(r.t), previewRequest)
	err := r.root.Invoke(testContext(r.t), method, request, &emptypb.Empty{})
	if (err == nil) != (previewErr == nil) {
		r.t.Fatalf("%s {%v}: error %v, but in the preview %v", method, request, err, previewErr)
	}

	hasFinding := func(kind, text string) bool {
		return slices.ContainsFunc(preview.GetFindings(), func(f *conclavepb.AccessFinding) bool {
			return f.GetKind() == kind && strings.Contains(f.GetText()+strings.Join(f.GetDetails(), ""), text)
		})
	}
	r.certs = slices.DeleteFunc(r.certs, func(h *trackedCertificate) bool {
		invalid := hasFinding(effect.KindCertificates, h.serial())
		switch {
		case invalid:
			r.counts[method]++
		case hasFinding(effect.KindRule, `"`+h.rule+`" and its certificates stop working`):
			h.suspended = true
			r.counts["suspended"]++
		case hasFinding(effect.KindRule, `"`+h.rule+`" starts working`):
			h.suspended = false
		}

		if works := r.authenticates(h); works != (!invalid && !h.suspended) {
			r.t.Fatalf("%s {%v}: certificate %s works: %t, despite the preview %v", method, request, h.serial(), works, preview)
		}
		return invalid
	})
	return err == nil
}

func (r *effectRun) step(random *rand.Rand) {
	user := []string{"app", "web"}[random.IntN(2)]
	rule := []string{"ci", "pods"}[random.IntN(2)]

	switch random.IntN(14) {
	case 0, 1, 2:
		r.change(pb.Auth_UserAdd_FullMethodName, &pb.AuthUserAddRequest{Name: user, Options: &authpb.UserAddOptions{NoPassword: true}})
		r.issue(user)
	case 3, 4, 5, 6:
		set := &conclavepb.SetLoginRuleRequest{Rule: &conclavepb.LoginRule{
			Name: rule, User: user, Issuer: r.issuer.URL, Ca: r.issuer.CA, Audience: "conclave",
			Claims: map[string]string{"sub": rule}, MaxCertificates: 100 + random.Uint32N(2),
		}}
		if r.change(conclavepb.PKI_SetLoginRule_FullMethodName, set) {
			got, err := r.login.Login(testContext(r.t), oidclogin.Source{File: r.file(r.issuer.Token(map[string]any{"sub": rule}))})
			r.must(err)
			r.trackCertificate(got.CertPEM, got.KeyPEM, rule)
		}
	case 7:
		r.change(conclavepb.PKI_RemoveLoginRule_FullMethodName, &conclavepb.RemoveLoginRuleRequest{Name: rule})
	case 8:
		r.change(pb.Auth_UserDelete_FullMethodName, &pb.AuthUserDeleteRequest{Name: user})
	case 9:
		r.change(pb.Auth_UserGrantRole_FullMethodName, &pb.AuthUserGrantRoleRequest{User: user, Role: "root"})
	case 10, 11:
		r.change(pb.Auth_UserRevokeRole_FullMethodName, &pb.AuthUserRevokeRoleRequest{Name: user, Role: "root"})
	case 12:
		r.change(conclavepb.PKI_Revoke_FullMethodName, &conclavepb.RevokeRequest{User: user})
	case 13:
		if len(r.certs) > 0 {
			r.change(conclavepb.PKI_Revoke_FullMethodName, &conclavepb.RevokeRequest{Serial: r.certs[random.IntN(len(r.certs))].serial()})
		}
	}
}

// A certificate stops working exactly when the preview of a change says so.
func TestPreview_agreesWithMemberOnCertificates(t *testing.T) {
	testcluster.RealTime(t, "needs an OIDC issuer")
	t.Parallel()
	testkit.SkipSlowUnderRace(t, "tries every certificate after each change")

	c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
	root := secureClient(t, c, "root")
	setUpUsers(t, root)

	r := &effectRun{
		t: t, url: c.Members[0].ClientURL, tls: c.ClientTLS("root"), root: root.ActiveConnection(),
		issuer: testissuer.New(t), counts: map[string]int{},
	}
	_, ca := c.Authorities()
	r.login.Endpoints = []string{r.url}
	r.login.CommandTimeout = time.Minute
	r.login.TLS.Cacert = r.file(string(certificate.EncodeCertificates(ca.Certificate())))

	random := rand.New(rand.NewPCG(1, 2))
	for range 120 {
		r.step(random)
	}

	t.Log(r.counts)
	if len(r.counts) != 5 {
		t.Errorf("not every way in which a certificate stops working has occurred: %v", r.counts)
	}
}
