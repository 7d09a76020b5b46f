//go:build linux

package lifecycle_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	keyPrefix      = testproc.KeyPrefix
	requestTimeout = 2 * time.Second
	writeInterval  = 250 * time.Millisecond
)

func (c *cert) file() string    { return c.dir + "/" + c.user + ".pem" }
func (c *cert) keyFile() string { return c.dir + "/" + c.user + "-key.pem" }
func (c *cert) caFile() string  { return c.dir + "/ca.pem" }

// client uses the JSON gateway. Unlike etcd's client it neither retries nor fails over, so each
// response is that of one member.
type client struct{ http.Client }

// newClient returns a client with certificate c. Unless verify is set it accepts any server, so
// that a failure is the server's decision.
func (w *world) newClient(c *cert, verify bool) *client {
	pair, err := tls.LoadX509KeyPair(w.path(c.file()), w.path(c.keyFile()))
	must(err)
	ca, err := os.ReadFile(w.path(c.caFile()))
	must(err)

	config := &tls.Config{
		RootCAs: x509.NewCertPool(), InsecureSkipVerify: !verify, CurvePreferences: []tls.CurveID{tls.X25519},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
	config.RootCAs.AppendCertsFromPEM(ca)
	return &client{http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: config}}}
}

var errDenied = errors.New("permission denied")

// rejected reports whether a server rejected the certificate in the TLS handshake.
func rejected(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

func (c *client) call(h *host, route string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}

	resp, err := c.Post(h.ClientURL+"/v3/"+route, "application/json", bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%s: %w", h.name, err)
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return fmt.Errorf("%s: %w", h.name, err)
	}

	switch {
	case resp.StatusCode == http.StatusOK:
		return json.Unmarshal(body, response)
	case resp.StatusCode == http.StatusForbidden, bytes.Contains(body, []byte("etcdserver: user name is empty")):
		return fmt.Errorf("%s: %s: %w", h.name, route, errDenied)
	}
	return fmt.Errorf("%s: %s: %s", h.name, route, body)
}

// keys returns the written keys, by a linearizable read.
func (c *client) keys(h *host) (map[string]bool, error) {
	var response struct{ Kvs []struct{ Key []byte } }
	err := c.call(h, "kv/range", map[string]any{"key": []byte(keyPrefix), "range_end": []byte(clientv3.GetPrefixRangeEnd(keyPrefix)), "keys_only": true}, &response)
	keys := map[string]bool{}
	for _, kv := range response.Kvs {
		keys[string(kv.Key)] = true
	}
	return keys, err
}

// read makes the smallest linearizable request that needs a permission.
func (c *client) read(h *host) error {
	return c.call(h, "kv/range", map[string]any{"key": []byte(keyPrefix)}, &struct{}{})
}

// watch returns the stream of a watch once it is created. Reading fails after the timeout. It overwrites the
// client's timeout, so the client should not be reused.
func (c *client) watch(h *host, key string, timeout time.Duration) (io.ReadCloser, error) {
	c.Timeout = timeout
	request := fmt.Sprintf(`{"create_request": {"key": %q}}`, base64.StdEncoding.EncodeToString([]byte(key)))
	resp, err := c.Post(h.ClientURL+"/v3/watch", "application/json", strings.NewReader(request))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.name, err)
	}

	var first struct {
		Result struct{ Created, Canceled bool }
	}
	if err := json.NewDecoder(resp.Body).Decode(&first); err != nil || !first.Result.Created || first.Result.Canceled {
		return nil, errors.Join(fmt.Errorf("%s refuses the watch: %s", h.name, resp.Status), err, resp.Body.Close())
	}
	return resp.Body, nil
}

// ready reports whether /readyz of h succeeds within the timeout.
func ready(h *host, timeout time.Duration) bool {
	_, _, err := h.Get("/readyz", timeout)
	return err == nil
}

// writers write to every host all the time, whatever its state, with the operator's certificate.
type writers struct {
	*testproc.Load
	hosts  []*host // one for each writer
	client atomic.Pointer[client]
}

func (ws *writers) start(hosts []*host) {
	var all []testproc.Writer
	for _, h := range hosts {
		all = append(all, func(_ context.Context, key string) (int64, error) { return ws.client.Load().put(h, key) })
	}
	ws.hosts = hosts
	ws.Load = testproc.StartLoad(writeInterval, all...)
}

func (ws *writers) stop() {
	if ws.Load != nil {
		ws.Stop()
	}
	ws.use(nil)
}

func (ws *writers) use(c *client) {
	if old := ws.client.Swap(c); old != nil {
		old.CloseIdleConnections()
	}
}

func (ws *writers) put(h *host) error {
	return ws.Write(context.Background(), slices.Index(ws.hosts, h))
}

func (c *client) put(h *host, key string) (revision int64, err error) {
	if c == nil {
		return 0, errors.New("there is no client certificate yet")
	}
	var response struct {
		Header struct {
			Revision int64 `json:",string"`
		}
	}
	err = c.call(h, "kv/put", map[string]any{"key": []byte(key)}, &response)
	return response.Header.Revision, err
}
