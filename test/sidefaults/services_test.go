package sidefaults

import (
	"bytes"
	"context"
	"crypto"
	"crypto/md5"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// An identity is a self-signed certificate for loopback, which serves as CA, server and client.
type identity struct {
	leaf           *x509.Certificate
	signer         crypto.Signer
	cert, key, crl []byte
	config         *tls.Config
}

func (c *cell) newIdentity() identity {
	id := identity{signer: pkitest.NewKey(c.t)}
	now := time.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "m1"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{domain},
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, id.signer.Public(), id.signer)
	c.must(err)
	id.leaf, err = x509.ParseCertificate(der)
	c.must(err)

	id.cert = certificate.EncodeCertificates(id.leaf)
	id.key, err = certificate.EncodeKey(id.signer)
	c.must(err)
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: template.NotAfter}
	id.crl, err = x509.CreateRevocationList(rand.Reader, list, id.leaf, id.signer)
	c.must(err)

	pair := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: id.signer}
	id.config = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	id.config.RootCAs.AddCert(id.leaf)
	return id
}

// acmeServer needs no challenges. Its certificates are so short-lived that a member keeps renewing them.
type acmeServer struct {
	identity
	last      atomic.Pointer[x509.Certificate]
	downloads atomic.Int64
}

func (s *acmeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const order = `{"status": %q, "finalize": "%s/finalize", "certificate": "%[2]s/certificate"}`
	base := "https://" + r.Host
	w.Header().Set("Replay-Nonce", "n")
	w.Header().Set("Location", base+"/order")

	switch r.URL.Path {
	case "/":
		fmt.Fprintf(w, `{"newNonce": "%s/nonce", "newAccount": "%[1]s/new", "newOrder": "%[1]s/new"}`, base)
	case "/new":
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, order, "ready", base)
	case "/order":
		fmt.Fprintf(w, order, "ready", base)
	case "/finalize":
		if err := s.issue(r.Body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		fmt.Fprintf(w, order, "valid", base)
	case "/certificate":
		fmt.Fprintf(w, "%s", certificate.EncodeCertificates(s.last.Load()))
		s.downloads.Add(1)
	}
}

func (s *acmeServer) issue(body io.Reader) error {
	var message struct{ Payload, CSR string }
	if err := json.NewDecoder(body).Decode(&message); err != nil {
		return err
	}
	payload := base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(message.Payload))
	if err := json.NewDecoder(payload).Decode(&message); err != nil {
		return err
	}
	der, _ := base64.RawURLEncoding.DecodeString(message.CSR) // parsing fails too
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return err
	}

	template := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Second), DNSNames: csr.DNSNames}
	der, err = x509.CreateCertificate(rand.Reader, template, s.leaf, csr.PublicKey, s.signer)
	s.last.Store(&x509.Certificate{Raw: der})
	return err
}

// accessKey is the only one that a bucket accepts.
const accessKey = "WRITER"

// bucket is an S3 server with the bucket "backups" in memory.
type bucket struct {
	mu             sync.Mutex
	objects, parts map[string][]byte
}

func newBucket() *bucket { return &bucket{objects: map[string][]byte{}, parts: map[string][]byte{}} }

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	key := strings.TrimPrefix(r.URL.Path, "/backups/")
	query := r.URL.Query()
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))

	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case err != nil || !strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/"):
		w.WriteHeader(http.StatusForbidden)
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case query.Has("list-type"):
		b.list(w, query.Get("prefix"))
	case key == "":
		w.WriteHeader(http.StatusNotImplemented)
	case query.Has("uploads"):
		delete(b.parts, key)
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case query.Has("partNumber"):
		b.parts[key] = append(b.parts[key], body...)
	case r.Method == http.MethodPost:
		b.objects[key] = b.parts[key]
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		b.objects[key] = body
	case r.Method == http.MethodDelete:
		if !query.Has("uploadId") {
			delete(b.objects, key)
		}
		w.WriteHeader(http.StatusNoContent)
	case b.objects[key] == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		http.ServeContent(w, r, key, time.Now(), bytes.NewReader(b.objects[key]))
	}
}

func (b *bucket) list(w io.Writer, prefix string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(b.objects)) {
		if strings.HasPrefix(key, prefix) {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(b.objects[key]))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// agentToken authorizes a request to credentialsAgent.
const agentToken = "agent-token"

// credentialsAgent provides the credentials of a container.
func credentialsAgent(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != agentToken {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "secret", "Token": "session", "Expiration": "2100-01-01T00:00:00Z"}`, accessKey)
}

// tunnelTo returns a proxy that connects every client to addr.
func tunnelTo(addr string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		context.AfterFunc(r.Context(), func() { client.Close() })
		server, err := net.Dial("tcp", addr)
		if err != nil {
			return
		}

		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		var responses sync.WaitGroup
		responses.Go(func() { _, _ = io.Copy(client, server) })
		_, _ = io.Copy(server, client) // an error ends the tunnel
		server.Close()
		responses.Wait()
	}
}
