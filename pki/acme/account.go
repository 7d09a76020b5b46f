package acme

import (
	"context"
	"crypto"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"time"

	rfc8555 "golang.org/x/crypto/acme"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// client speaks to an ACME server.
type client struct {
	http    http.RoundTripper
	key     crypto.Signer // of the account
	binding *rfc8555.ExternalAccountBinding
}

const requestTimeout = 30 * time.Second

// newClient reads the files of the options. key is that of the account.
func newClient(o Options, key crypto.Signer) (*client, error) {
	c := &client{key: key}
	config, err := filetls.ClientFiles{CACert: o.CAFile}.Config()
	if err != nil {
		return nil, errors.New(strings.Replace(err.Error(), "--cacert", "--acme-ca-file", 1))
	}
	// As elsewhere, proxy variables are not followed.
	c.http = &http.Transport{TLSClientConfig: config, TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute}

	if o.EABFile != "" {
		if c.binding, err = readBinding(o.EABFile); err != nil {
			return nil, fmt.Errorf("--acme-eab-file %s: %w", o.EABFile, err)
		}
	}
	return c, nil
}

// fileRetry is both how long the files of the options may take to load, and the pause before the next try.
const fileRetry = 5 * time.Second

// awaitClient reads the files of the options until they are usable. It returns false if ctx ends first.
func (c *Certificate) awaitClient(ctx context.Context) bool {
	const resource = "--acme-ca-file or --acme-eab-file"
	for c.client == nil {
		loaded, err := outage.Within(ctx, fileRetry, resource, func() (*client, error) { return newClient(c.o, c.key) })
		if ctx.Err() != nil {
			return false
		}

		c.client = loaded
		c.o.OnFiles(err)
		if err != nil && !c.wait(ctx, fileRetry) {
			return false
		}
	}
	return true
}

// accountKey returns the key in a file, which it creates if it is missing.
func accountKey(path string) (crypto.Signer, error) {
	text, err := durable.ReadChecked(path)
	if errors.Is(err, fs.ErrNotExist) {
		key, err := certificate.NewKey()
		if err == nil {
			text, err = certificate.EncodeKey(key)
		}
		if err != nil {
			return nil, err
		}
		return key, durable.WriteChecked(path, text, 0o600)
	}
	if err != nil {
		return nil, err
	}

	key, err := certificate.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; remove the file to generate a new key", path, err)
	}
	return key, nil
}

// readBinding reads the key id and the HMAC key of an external account binding.
func readBinding(path string) (*rfc8555.ExternalAccountBinding, error) {
	content, err := certificate.ReadPrivate(path)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Text(content)
	if err != nil {
		return nil, err
	}

	fields := strings.Fields(textfile.Tidy(text))
	if len(fields) != 2 {
		return nil, errors.New("expected two words: the key ID and the HMAC key from the operator of the ACME server")
	}
	if odd, found := textfile.TypographicEdge(fields[0]); found {
		return nil, errors.New("the key ID has " + textfile.Advice(odd))
	}

	key, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(fields[1], "="))
	if err != nil || len(key) == 0 {
		return nil, textfile.Explain(content, errors.New("the HMAC key, the second word, is not base64url: copy it again"))
	}
	return &rfc8555.ExternalAccountBinding{KID: fields[0], Key: key}, nil
}

// login opens the account, or finds the one that exists.
func (c *client) login(ctx context.Context, o Options, t *transport) (*rfc8555.Client, error) {
	server := &rfc8555.Client{
		Key: c.key, HTTPClient: &http.Client{Timeout: requestTimeout, Transport: t}, DirectoryURL: o.Directory,
		UserAgent: "conclave/" + version.Conclave, RetryBackoff: t.backoff,
	}
	if _, err := server.Discover(ctx); err != nil {
		return nil, err
	}

	account := &rfc8555.Account{ExternalAccountBinding: c.binding}
	if o.Email != "" {
		account.Contact = []string{"mailto:" + o.Email}
	}
	if _, err := server.Register(ctx, account, rfc8555.AcceptTOS); err != nil && !errors.Is(err, rfc8555.ErrAccountAlreadyExists) {
		if problem, ok := errors.AsType[*rfc8555.Error](err); ok && problem.ProblemType == "urn:ietf:params:acme:error:externalAccountRequired" {
			return nil, fmt.Errorf("register an ACME account: %w; set --acme-eab-file", err)
		}
		return nil, fmt.Errorf("register an ACME account: %w", err)
	}
	return server, nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
