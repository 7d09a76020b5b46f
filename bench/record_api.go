package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
)

// apiClient speaks JSON to an API server.
type apiClient struct {
	address string
	token   string
	http    *http.Client
}

func newAPIClient(address string) *apiClient {
	return &apiClient{address: address, token: rand.Text()}
}

// trust reads the certificate that the API server has made for itself.
func (c *apiClient) trust(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	c.http = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: pool}, ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 100,
	}}
	return nil
}

// The types of bodies that the API server knows.
const (
	plainJSON      = "application/json"
	strategicPatch = "application/strategic-merge-patch+json"
)

// do sends one request. It reads the answer into out, unless that is nil.
func (c *apiClient) do(ctx context.Context, method, path, body string, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+c.address+path, bytes.NewReader([]byte(body)))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", plainJSON)
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", strategicPatch)
	}

	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}

	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text[:min(len(text), 500)])
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(text, out)
}
