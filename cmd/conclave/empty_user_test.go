package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// cmdEmptyUser is "emptyuser ENDPOINT NAME [DIR]". It adds a user with an empty password through the API, as no command
// does. It acts as CONCLAVE_USER, or with root's certificate from DIR.
func cmdEmptyUser(ts *testscript.TestScript, _ bool, args []string) {
	config := clientv3.Config{Endpoints: args[:1], DialTimeout: time.Minute}
	config.Username, config.Password, _ = strings.Cut(ts.Getenv("CONCLAVE_USER"), ":")
	if len(args) > 2 {
		pair, err := tls.LoadX509KeyPair(ts.MkAbs(args[2]+"/root.pem"), ts.MkAbs(args[2]+"/root-key.pem"))
		ts.Check(err)
		config.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM([]byte(ts.ReadFile(args[2] + "/ca.pem")))
	}

	cl, err := clientv3.New(config)
	ts.Check(err)
	defer cl.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err = cl.UserAdd(ctx, args[1], "")
	ts.Check(err)
}
