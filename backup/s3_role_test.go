package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// issuer is a loopback server that acts as STS, container agent and instance metadata service.
type issuer struct {
	*httptest.Server
	tokenFile string

	mu       sync.Mutex
	requests int
	issued   int
	lifetime time.Duration
	fault    string
}

func (s *issuer) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++

	identity, _ := os.ReadFile(s.tokenFile) // without it nobody is authenticated
	const roles = "/latest/meta-data/iam/security-credentials/"
	session := r.Header.Get("X-Aws-Ec2-Metadata-Token") == "session"
	format := `{"Code":"Success","AccessKeyId":"id","SecretAccessKey":%q,"Token":"token%d","Expiration":%q}`

	switch {
	case s.fault == "redirect":
		w.Header().Set("Location", "/moved")
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	case s.fault == "hang up":
		panic(http.ErrAbortHandler)
	case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token":
		fmt.Fprint(w, "session")
		return
	case session && r.URL.Path == roles:
		fmt.Fprint(w, "backups")
		return
	case session && r.URL.Path == roles+"backups": // the instance metadata service
	case r.URL.Path == "/hidden" && r.Header.Get("Authorization") == string(identity): // the container agent
	case r.PostFormValue("WebIdentityToken") == string(identity) && r.PostFormValue("RoleArn") == "role":
		// STS responds in XML.
		format = `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>` +
			`<AccessKeyId>id</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken>token%d</SessionToken><Expiration>%s</Expiration>` +
			`</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`
	default:
		w.WriteHeader(http.StatusForbidden)
		return
	}

	s.issued++
	secret := "hidden"
	if s.fault == "no keys" {
		secret = ""
	}
	fmt.Fprintf(w, format, secret, s.issued, time.Now().Add(s.lifetime).UTC().Format(time.RFC3339))
}

// startIssuer sets the environment of a platform that offers a source. Every endpoint is the
// issuer, and the returned Access can connect to nothing else.
func startIssuer(t *testing.T, source string) (*issuer, Access) {
	t.Helper()
	s := &issuer{tokenFile: filepath.Join(t.TempDir(), "token"), lifetime: time.Hour}
	s.rotate(t, "hidden1")
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)

	staticKeys(t)
	t.Setenv("AWS_ENDPOINT_URL_STS", s.URL)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", s.URL+"/")
	switch source {
	case sourceWebIdentity:
		t.Setenv(envIdentityToken, s.tokenFile)
		t.Setenv("AWS_ROLE_ARN", "role")
	case sourceContainer:
		t.Setenv(envContainerFull, s.URL+"/hidden")
		t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", s.tokenFile)
	}
	return s, Access{CredentialsSource: source, dial: dialOnly(t, s.Listener.Addr().String())}
}

func (s *issuer) rotate(t *testing.T, token string) {
	t.Helper()
	if err := os.WriteFile(s.tokenFile, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
}

var roleSources = []string{sourceWebIdentity, sourceContainer, sourceInstance}

func TestRole_issuedAndRenewed(t *testing.T) {
	for _, source := range roleSources {
		t.Run(source, func(t *testing.T) {
			s, access := startIssuer(t, source)
			if source != sourceWebIdentity {
				access.Proxy = "http://proxy.invalid" // not for local services; the dialer refuses it
			}
			b, m := openMock(t, dialects["S3"], access)
			list := func(step, token string) {
				t.Helper()
				if _, err := b.List(t.Context()); err != nil || m.token != token {
					t.Errorf("%s: used %q, want %q: %v", step, m.token, token, err)
				}
			}

			list("first use", "token1")
			list("still valid", "token1")

			s.rotate(t, "hidden2")
			s.change(func() { s.lifetime = -time.Hour })
			m.rejectToken = "token1"
			if _, err := b.List(t.Context()); err == nil {
				t.Error("an invalid token was accepted")
			}
			list("after a rejection", "token2")
			s.change(func() { s.lifetime = time.Hour })
			list("after the expiry", "token3")
		})
	}
}

// A failure names the source, has no secret, and does not fall back to other credentials.
func TestRole_failures(t *testing.T) {
	for _, source := range roleSources {
		t.Run(source, func(t *testing.T) {
			s, access := startIssuer(t, source)
			b, _ := openMock(t, dialects["S3"], access)

			for _, fault := range []string{"redirect", "hang up", "no keys"} {
				s.change(func() { s.fault, s.requests = fault, 0 })
				_, err := b.List(t.Context())
				if err == nil || !strings.Contains(err.Error(), "get "+source+" credentials from 127.0.0.1") || strings.Contains(err.Error(), "hidden") {
					t.Errorf("%s: %v", fault, err)
				}
				s.change(func() {
					if s.fault = ""; fault == "redirect" && s.requests != 1 {
						t.Errorf("a redirect was followed: %d requests", s.requests)
					}
				})
			}

			if _, err := b.List(t.Context()); err != nil {
				t.Errorf("after the faults: %v", err)
			}
		})
	}
}

// Whatever the platform offers, only the source in the flag is used.
func TestRole_optIn(t *testing.T) {
	for _, offered := range roleSources {
		t.Run(offered, func(t *testing.T) {
			s, access := startIssuer(t, offered)
			access.CredentialsFile = s.tokenFile
			if _, _, err := access.OpenStore("s3://backups"); err == nil || !strings.Contains(err.Error(), "cannot be combined") {
				t.Errorf("with a file: %v", err)
			}

			access.CredentialsFile = ""
			access.CredentialsSource = ""
			b, m := openMock(t, dialects["S3"], access)
			if _, err := b.List(t.Context()); err != nil || m.token != "" {
				t.Errorf("by default: token %q, %v", m.token, err)
			}

			t.Setenv("AWS_ACCESS_KEY_ID", "")
			for _, source := range append([]string{"", "static", "auto"}, roleSources...) {
				access.CredentialsSource = source
				if _, _, err := access.OpenStore("s3://backups"); (err == nil) != (source == offered) {
					t.Errorf("source %q: %v", source, err)
				}
			}

			s.change(func() {
				if s.requests > 0 {
					t.Errorf("the issuer got %d requests", s.requests)
				}
			})
		})
	}
}

// roleEndpoint only computes a URL: this test has no client.
func TestRoleEndpoint(t *testing.T) {
	const identity = envIdentityToken + "=f AWS_ROLE_ARN=r"
	for _, tt := range []struct {
		source, env, region string
		elsewhere           bool
		want                string
	}{
		{source: sourceWebIdentity, env: identity, region: "eu-west-1", want: "https://sts.eu-west-1.amazonaws.com"},
		{source: sourceWebIdentity, env: identity, region: "cn-north-1", want: "https://sts.cn-north-1.amazonaws.com.cn"},
		{source: sourceWebIdentity, env: identity, elsewhere: true, want: "set AWS_ENDPOINT_URL_STS"},
		{source: sourceWebIdentity, env: envIdentityToken + "=f", want: "AWS_ROLE_ARN is not set"},
		{source: sourceContainer, env: envContainerRelative + "=@agent.invalid", want: "/@agent.invalid"},
		{source: sourceContainer, env: envContainerFull + "=https://agent.invalid/v1", want: "https://agent.invalid/v1"},
		{source: sourceContainer, env: envContainerFull + "=http://agent.invalid/v1", want: "must use https"},
		{source: sourceInstance, env: "AWS_EC2_METADATA_DISABLED=true", want: "forbids"},
		{source: sourceInstance, env: "AWS_EC2_METADATA_SERVICE_ENDPOINT=host", want: "must be https://HOST:PORT"},
	} {
		env := map[string]string{}
		for pair := range strings.FieldsSeq(tt.env) {
			name, value, _ := strings.Cut(pair, "=")
			env[name] = value
		}

		u, err := roleEndpoint(tt.source, func(name string) string { return env[name] }, tt.region, !tt.elsewhere)
		if got := fmt.Sprint(u, err); !strings.Contains(got, tt.want) {
			t.Errorf("%s with %s: %s, want %s", tt.source, tt.env, got, tt.want)
		}
	}
}
