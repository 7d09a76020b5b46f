package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/youmark/pkcs8"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/client/transfer"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/acme"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/vault"
)

// inputFile is one kind of file that people pass to conclave.
type inputFile struct {
	name     string
	text     string // a valid file; empty if the kind is not text
	quotable string // a part of text that must not be in curly quotes
	own      string // which of the wrong kinds is right here
	// read returns what conclave understood, or "accepted" if only the right content is accepted.
	read func(t *testing.T, path string) (string, error)
}

const (
	accepted = "accepted"
	ownPEM   = "a PEM certificate"
	agePart  = "AGE-SECRET-KEY-"
)

func imported(format, text, quotable, own string) inputFile {
	return inputFile{name: "import " + format, text: text, quotable: quotable, own: own, read: func(_ *testing.T, path string) (string, error) {
		set, err := transfer.Location{Path: path, Format: format}.Read(nil, transfer.Options{})
		return fmt.Sprint(set.Values), err
	}}
}

func inputFiles(t *testing.T) []inputFile {
	const users = "version: 1\nauthentication: OFF\nusers:\n  - name: zoë\n    certificate: TRUE\n    roles: [app]\n" +
		"roles:\n  - name: app\n    rights: [Backup, ISSUE Client App-* MAX 2]\n    permissions:\n      - access: READ\n        prefix: /App/\n"
	files := []inputFile{
		{name: "configuration", text: "name: möwe\ndata-dir: /d\n", quotable: "/d", read: func(_ *testing.T, path string) (string, error) {
			s, err := settings.New([]settings.Given{{Name: "config-file", Value: path}}, nil)
			if err != nil {
				return "", err
			}
			return s.Config.Name + s.Config.DataDir, nil
		}},
		{name: "users", text: users, quotable: "/App/", read: func(t *testing.T, path string) (string, error) {
			s, err := wanted.Parse(must(os.ReadFile(path))(t))
			if err != nil {
				return "", err
			}
			role := s.Roles[0]
			text := fmt.Sprint(s.Users[0].Name, role.Rights, role.Permissions[0].GetPermType(), string(role.Permissions[0].GetKey()))
			if text != "zoë[backup issue client App-* max 2] READ/App/" {
				t.Errorf("read as %s", text)
			}
			return text, nil
		}},
		imported("json", "{\n\"a\": \"möwe\"\n}\n", "", ""),
		imported("yaml", "a: möwe\nb:\n  c: no\n", "möwe", ""),
		imported("env", "A=möwe\nB='b'\n", "möwe", "an environment file"),
		{name: "hosts", text: "m1 192.0.2.1\nm2 192.0.2.2 # two\n", quotable: "m2", read: func(t *testing.T, path string) (string, error) {
			members, err := dnssrv.ParseHostList(bytes.NewReader(must(os.ReadFile(path))(t)), "example.com", "https")
			return fmt.Sprint(members), err
		}},
		{name: "ACME binding", text: "id-1 c2VjcmV0\n", quotable: "id-1", read: func(t *testing.T, path string) (string, error) {
			_, err := acme.New(acme.Options{Dir: t.TempDir(), EABFile: path, Now: time.Now})
			return accepted, err
		}},
		{name: "snapshot", own: "a snapshot", read: func(_ *testing.T, path string) (string, error) {
			_, err := offline.InspectSnapshot(path)
			return accepted, err
		}},
		passwordFile(),
	}

	return append(append(append(files, ageFiles(t)...), pemFiles(t)...), s3Files(t)...)
}

func ageFiles(t *testing.T) []inputFile {
	key, public, err := backup.NewKey(time.Now())
	testkit.Must(t, err)
	var encrypted bytes.Buffer
	testkit.Must(t, must(backup.Encrypt(&encrypted, must(backup.ParseRecipients([]string{public}))(t)))(t).Close())

	return []inputFile{
		{name: "backup key", text: key, quotable: agePart, read: func(_ *testing.T, path string) (string, error) {
			_, err := backup.Decrypt(bufio.NewReader(bytes.NewReader(encrypted.Bytes())), path)
			return accepted, err
		}},
		{name: "backup recipients", text: "# ours\n" + public + "\n", quotable: public, read: func(_ *testing.T, path string) (string, error) {
			list, err := backup.ParseRecipients([]string{path})
			return fmt.Sprint(list), err
		}},
		{name: "host key", text: key + "#distrusted domain 3\n", quotable: agePart, read: func(_ *testing.T, path string) (string, error) {
			k, err := vault.LoadHostKey(path)
			if err != nil {
				return "", err
			}
			return fmt.Sprint(k, k.Distrusted("domain")), nil
		}},
		{name: "recovery key", text: key, quotable: agePart, read: func(_ *testing.T, path string) (string, error) {
			k, err := vault.LoadRecoveryKey(path)
			return fmt.Sprint(k), err
		}},
	}
}

func pemFiles(t *testing.T) []inputFile {
	now := time.Now()
	key := must(certificate.NewKey())(t)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca"}, NotAfter: now.Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCRLSign | x509.KeyUsageCertSign,
	}
	cert := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)))(t)
	list := &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(1), RevocationTime: now}}}
	crl := pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: must(x509.CreateRevocationList(rand.Reader, list, cert, key))(t)})

	certPEM := string(certificate.EncodeCertificates(cert))
	keyPEM := string(must(certificate.EncodeKey(key))(t))
	certFile := writeTempFile(t, certPEM)
	keyFile := writeTempFile(t, keyPEM)
	encryptedKeyFile := writeTempFile(t, string(encryptKey(t, key, "sésame ouvre")))

	join := pki.NewJoinToken(must(pki.NewJoinKey())(t), &conclavepb.CreateJoinTokenResponse{Urls: []string{"https://m1:2380"}})
	caDir := filepath.Join(t.TempDir(), "ca")
	must(program(t.Context(), "cert", "ca", "init", "--dir", caDir))(t)
	client := func(files func(path string) filetls.ClientFiles) func(*testing.T, string) (string, error) {
		return func(_ *testing.T, path string) (string, error) {
			_, err := files(path).Config()
			return accepted, err
		}
	}

	return []inputFile{
		{name: "certificate", text: certPEM, own: ownPEM, read: client(func(p string) filetls.ClientFiles { return filetls.ClientFiles{Cert: p, Key: keyFile} })},
		{name: "key", text: keyPEM, own: ownPEM, read: client(func(p string) filetls.ClientFiles { return filetls.ClientFiles{Cert: certFile, Key: p} })},
		{name: "CA bundle", text: certPEM, own: ownPEM, read: client(func(p string) filetls.ClientFiles { return filetls.ClientFiles{CACert: p} })},
		{name: "passphrases", text: "another\nsésame ouvre\n", read: client(func(p string) filetls.ClientFiles {
			return filetls.ClientFiles{Cert: certFile, Key: encryptedKeyFile, Passphrases: certificate.Passphrases(p)}
		})},
		{name: "discovery certificate, key and CA", text: certPEM + keyPEM, own: ownPEM, read: discoverWith},
		{name: "revocation list", text: string(crl), own: ownPEM, read: func(t *testing.T, path string) (string, error) {
			r, err := certificate.ParseRevocations(must(os.ReadFile(path))(t))
			return fmt.Sprint(err == nil && r.Has(cert)), err
		}},
		{name: "JWT key", text: keyPEM, own: ownPEM, read: func(_ *testing.T, path string) (string, error) {
			_, err := token.Parse("jwt,sign-method=ES256,priv-key=" + path)
			return accepted, err
		}},
		{name: "certificate request", text: string(must(certificate.NewRequest(key))(t)), own: ownPEM, read: func(t *testing.T, path string) (string, error) {
			_, err := program(t.Context(), "cert", "issue", "--profile", "client", "--cn", "a", "--ca-dir", caDir, "--csr", path, "--out", t.TempDir())
			return accepted, err
		}},
		{name: "cluster secret", text: string(must(must(vault.NewSecret(now))(t).Encode())(t)), quotable: "Version", read: func(_ *testing.T, path string) (string, error) {
			s, err := vault.LoadSecret(path)
			return fmt.Sprint(s), err
		}},
		{name: "join token", text: string(must(join.Encode(now))(t)), quotable: "-----BEGIN", read: func(_ *testing.T, path string) (string, error) {
			j, err := pki.LoadJoinToken(path)
			return fmt.Sprint(j), err
		}},
	}
}

// discoverWith looks for peers with the certificates in a file, and stops at the TLS handshake.
func discoverWith(t *testing.T, path string) (string, error) {
	var reached atomic.Bool
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	l := must(new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0"))(t)
	defer l.Close()

	go func() {
		if conn, err := l.Accept(); err == nil {
			first := make([]byte, 1)
			_, _ = conn.Read(first)
			reached.Store(first[0] == 22) // a TLS handshake
			stop()
			_ = conn.Close()
		}
	}()

	o := discovery.NewClusterOptions()
	o.Token = "token"
	o.Endpoints = []string{l.Addr().String()}
	o.CertFile = path
	o.KeyFile = path
	o.CAFile = path

	registry := must(discovery.NewCluster(o))(t)
	defer registry.Close()
	if _, err := registry.Lookup(ctx, bootstrap.Self{Name: "m1", PeerURLs: []string{"https://192.0.2.1:2380"}}); !reached.Load() {
		return "", err
	}
	return accepted, nil
}

// s3Files are read for a store that denies everything, and records the key ID of each request.
func s3Files(t *testing.T) []inputFile {
	var id atomic.Value
	store := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		credential, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
		id.Store(credential)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(store.Close)

	const keys = "[default]\naws_access_key_id = KEYID\naws_secret_access_key = s3cret\n"
	bundle := string(certificate.EncodeCertificates(store.Certificate()))
	list := func(t *testing.T, keyFile, caFile string) (string, error) {
		t.Setenv("AWS_PROFILE", "")
		t.Setenv("AWS_CA_BUNDLE", caFile)
		id.Store("")
		s, _, err := backup.Find("s3://bucket?region=r&endpoint="+store.URL, keyFile)
		if err == nil {
			_, err = s.List(t.Context())
		}
		if seen := fmt.Sprint(id.Load()); seen != "" {
			return seen, nil
		}
		return "", err
	}

	return []inputFile{
		{name: "S3 credentials", text: keys, quotable: "s3cret", read: func(t *testing.T, path string) (string, error) { return list(t, path, writeTempFile(t, bundle)) }},
		{name: "S3 CA bundle", text: bundle, own: ownPEM, read: func(t *testing.T, path string) (string, error) { return list(t, writeTempFile(t, keys), path) }},
	}
}

// fakeAuthServer is a source that accepts one password.
type fakeAuthServer struct {
	pb.UnimplementedAuthServer
}

func (s *fakeAuthServer) Authenticate(_ context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if r.GetPassword() != "mot de passé" {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Token: "token"}, nil
}

// passwordFile is read by follow, which is stopped at its first call after the login.
func passwordFile() inputFile {
	return inputFile{name: "password", text: "mot de passé\n", read: func(t *testing.T, path string) (string, error) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()

		server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			stop()
			return io.ErrClosedPipe
		}))
		defer server.Stop()
		pb.RegisterAuthServer(server, &fakeAuthServer{})
		l := must(new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0"))(t)
		go func() { _ = server.Serve(l) }()

		addr := l.Addr().String()
		_, err := program(ctx, "--endpoints", "http://"+addr, "follow", "--source-user", "root", "--source-password-file", path, addr)
		if ctx.Err() != nil {
			return accepted, nil
		}
		return "", err
	}}
}

// program runs conclave. Its error has the output.
func program(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "conclave", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

// encryptKey encrypts a key with exactly these bytes, and few iterations.
func encryptKey(t *testing.T, key crypto.Signer, phrase string) []byte {
	options := &pkcs8.Opts{Cipher: pkcs8.AES256CBC, KDFOpts: pkcs8.PBKDF2Opts{SaltSize: 8, IterationCount: 1, HMACHash: crypto.SHA256}}
	return pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: must(pkcs8.MarshalPrivateKey(key, []byte(phrase), options))(t)})
}

func decryptsWith(block *pem.Block, phrase string) bool {
	_, _, err := pkcs8.ParsePrivateKey(block.Bytes, []byte(phrase))
	return err == nil
}
