package main

import (
	"crypto/rand"
	"crypto/x509"
	"os"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// cmdAged creates a CA, a server certificate and a client certificate in a directory, each at 80% of its
// lifetime.
func cmdAged(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: aged DIR")
	}

	const life = 1000 * time.Hour
	dir := ts.MkAbs(args[0])
	issued := time.Now().Add(-life / 5 * 4)
	ca, err := certificate.CADir{Path: dir}.Init("old CA", life, issued)
	ts.Check(err)

	for name, request := range map[string]certificate.Request{
		"server": {Profile: certificate.ProfileServer, CN: "server", Hosts: []string{"127.0.0.1"}},
		"client": {Profile: certificate.ProfileClient, CN: "client"},
	} {
		key, err := certificate.NewKey()
		ts.Check(err)

		request.Now = issued
		request.Lifetime = life
		request.CSR, err = certificate.NewRequest(key)
		ts.Check(err)
		cert, err := ca.Issue(request)
		ts.Check(err)

		keyPEM, err := certificate.EncodeKey(key)
		ts.Check(err)
		ts.Check(certificate.OutputPaths(dir, name).Write(certificate.EncodeCertificates(cert), keyPEM, certificate.EncodeCertificates(ca.Certificate()), true))
	}
}

// cmdExpiredCA creates a CA that expired an hour ago.
func cmdExpiredCA(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: expiredca DIR")
	}

	_, err := certificate.CADir{Path: ts.MkAbs(args[0])}.Init("expired CA", time.Hour, time.Now().Add(-2*time.Hour))
	ts.Check(err)
}

// cmdAgedSecret creates a cluster secret that expires in 30 days.
func cmdAgedSecret(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: agedsecret FILE")
	}

	secret, err := vault.NewSecret(time.Now().Add(30*24*time.Hour - certificate.CALifetime))
	ts.Check(err)
	ts.Check(secret.Write(ts.MkAbs(args[0])))
}

// cmdExpiresIn moves the validity period of a certificate, so that it expires after a duration. It signs with the
// newest CA of the member in m1, whose secret is in cluster.secret.
func cmdExpiresIn(ts *testscript.TestScript, neg bool, args []string) {
	remaining, cert := durationAndCertificate(ts, neg, args)

	secret, err := vault.LoadSecret(ts.MkAbs("cluster.secret"))
	ts.Check(err)
	ca, err := pki.ClientAuthority(ts.MkAbs("m1"), vault.Keychain{Secret: secret})
	ts.Check(err)
	der, err := ca.KeyDER()
	ts.Check(err)
	key, err := x509.ParsePKCS8PrivateKey(der)
	ts.Check(err)

	shift := remaining - time.Until(cert.NotAfter)
	cert.NotBefore, cert.NotAfter = cert.NotBefore.Add(shift), cert.NotAfter.Add(shift)
	cert.Raw, err = x509.CreateCertificate(rand.Reader, cert, ca.Certificate(), cert.PublicKey, key)
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[1]), certificate.EncodeCertificates(cert), 0o600))
}

// cmdLifetime checks the lifetime with which a certificate was issued.
func cmdLifetime(ts *testscript.TestScript, neg bool, args []string) {
	want, cert := durationAndCertificate(ts, neg, args)
	if got := cert.NotAfter.Sub(cert.NotBefore) - certificate.Backdate; got != want {
		ts.Fatalf("the lifetime is %v, want %v", got, want)
	}
}

func durationAndCertificate(ts *testscript.TestScript, neg bool, args []string) (time.Duration, *x509.Certificate) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: COMMAND DURATION FILE")
	}
	d, err := time.ParseDuration(args[0])
	ts.Check(err)
	cert, err := certificate.FirstCertificate([]byte(ts.ReadFile(args[1])))
	ts.Check(err)
	return d, cert
}
