package consoleproxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
)

// revertPath is below the gateway's path, so that the page calls these routes like any other. No member serves them.
const revertPath = "/v3/console/revert/"

// maxRevertRequestBytes leaves room for the longest key that a member accepts by default.
const maxRevertRequestBytes = 4 << 20

var errInvalidRequest = errors.New("invalid request")

// revertID names a preview, and the run that it becomes.
type revertID struct {
	ID string `json:"id"`
}

// revertCaller is the user who is signed in at the page.
type revertCaller struct {
	user    string // according to the cluster
	options client.Options
}

// connect returns the cluster as the caller sees it. Its client must be closed.
func (c revertCaller) connect() (*revert.Cluster, error) {
	cl, err := c.options.Connect()
	if err != nil {
		return nil, err
	}
	return &revert.Cluster{Client: cl, Timeout: cmp.Or(c.options.CommandTimeout, responseTimeout)}, nil
}

func (p *Proxy) addRevertRoutes(mux *http.ServeMux) {
	for name, handler := range map[string]http.HandlerFunc{
		"preview": revertRoute(p, p.reverts.preview),
		"undo":    revertRoute(p, p.reverts.previewUndo),
		"apply":   revertRoute(p, p.reverts.apply),
		"status":  revertRoute(p, p.reverts.status),
		"discard": revertRoute(p, p.reverts.discard),
	} {
		mux.Handle("POST "+revertPath+name, p.requireSession(handler))
	}
}

// revertRoute decodes a request, identifies its caller, and encodes the response.
func revertRoute[Request, Response any](p *Proxy, serve func(context.Context, revertCaller, Request) (Response, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := decodeStrictly(http.MaxBytesReader(w, r.Body, maxRevertRequestBytes), &request); err != nil {
			writeRevertError(w, fmt.Errorf("%w: %w", errInvalidRequest, err))
			return
		}
		caller, err := p.identify(r)
		if err != nil {
			writeRevertError(w, err)
			return
		}

		response, err := serve(r.Context(), caller, request)
		if err != nil {
			writeRevertError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, response)
	}
}

// decodeStrictly reads exactly one JSON value, without unknown fields.
func decodeStrictly(body io.Reader, into any) error {
	decoder := json.NewDecoder(body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}

// identify asks the cluster who has sent a request. As for forwarded requests, a login at the page replaces
// the proxy's, and takes precedence over its certificate.
func (p *Proxy) identify(r *http.Request) (revertCaller, error) {
	check, err := http.NewRequestWithContext(r.Context(), http.MethodPost, "/v3/conclave/access/check", http.NoBody)
	if err != nil {
		return revertCaller{}, err
	}
	options := p.o.Cluster
	if token := r.Header.Get("Authorization"); token != "" {
		check.Header.Set("Authorization", token)
		options.Auth = &clientv3.AuthConfig{Token: token}
	}

	resp, err := p.members.RoundTrip(check)
	if err != nil {
		return revertCaller{}, &gatewayError{Code: codeUnavailable, Message: err.Error()}
	}
	defer resp.Body.Close() //nolint:errcheck // read-only

	var result struct {
		gatewayError
		User string `json:"user"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxErrorBytes)).Decode(&result); err != nil {
		return revertCaller{}, fmt.Errorf("identify the user: %s: %w", resp.Status, err)
	}
	if resp.StatusCode != http.StatusOK {
		return revertCaller{}, &result.gatewayError
	}
	return revertCaller{user: result.User, options: options}, nil
}

// writeRevertError keeps the cluster's code, by which the page recognizes an expired login or a missing permission.
func writeRevertError(w http.ResponseWriter, err error) {
	code := codeFailedPrecondition
	if fromGateway, ok := errors.AsType[*gatewayError](err); ok {
		code = fromGateway.Code
	} else if fromClient, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = int(fromClient.Code())
	} else if errors.Is(err, errInvalidRequest) {
		code = codeInvalidArgument
	}
	writeError(w, http.StatusBadRequest, code, err.Error())
}
